package replica

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/sleep"
)

// The checkpoint file is described in docs/internals/formats/broker-meta.md. It may be out of date after a crash. That
// is safe, because followers truncate by leader epoch and not to the high watermark (KIP-101), and the first fetches
// raise it again.
const (
	highWatermarksFile  = "high-watermarks"
	highWatermarksMagic = "skiff-high-watermarks 1"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkpoint writes the high watermarks to each online directory. As in Kafka, a write error takes the directory
// offline. Without space or a file descriptor, the old file stays.
// It also stays until the first Apply has opened all logs.
func (u *upkeep) checkpoint() error {
	if u.images.applied.Load() == nil {
		return nil
	}
	held := u.partitions.all()
	var failed error
	for _, d := range u.dirs.online() {
		if err := d.checkpoint(held); disk.IsFull(err) {
			d.writeRejected()
		} else if disk.IsOutOfFiles(err) {
			d.warnings.Warn("cannot write the high watermark checkpoint", "dir", d.Path, "error", hintFiles(err))
		} else if err != nil {
			d.fail(err)
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// checkpoint replaces the file only if a value changed, so an idle broker does not write to disk.
func (d *directory) checkpoint(held []*Partition) error {
	d.encoded = appendHighWatermarks(d.encoded[:0], func(yield func(fsm.PartitionID, int64) bool) {
		for p := range sleep.Spread(held) {
			if p.dir != d {
				continue
			}
			p.mu.Lock()
			high := p.highWatermark()
			p.mu.Unlock()
			if high > 0 && !yield(p.id, high) {
				return
			}
		}
	})
	if bytes.Equal(d.encoded, d.written) {
		return nil
	}
	defer d.writes.End(d.writes.Begin())
	if err := disk.WriteFileAtomic(filepath.Join(d.Path, highWatermarksFile), d.encoded, 0o600); err != nil {
		return fmt.Errorf("write high watermarks: %w", err)
	}
	d.written, d.encoded = d.encoded, d.written
	return nil
}

// appendHighWatermarks appends a whole file to an empty buffer. It allocates nothing for a line, because a broker
// encodes all of them every few seconds.
func appendHighWatermarks(b []byte, highs iter.Seq2[fsm.PartitionID, int64]) []byte {
	b = append(b, highWatermarksMagic+"\n"...)
	for id, high := range highs {
		b = append(stray.AppendPartitionName(b, id), ' ')
		b = append(strconv.AppendInt(b, high, 10), '\n')
	}
	return fmt.Appendf(b, "crc32c %08x\n", crc32.Checksum(b, castagnoli))
}

// HasCheckpoint reports whether a log directory has a valid checkpoint of its high watermarks.
func HasCheckpoint(dir string) bool {
	data, err := os.ReadFile(filepath.Join(dir, highWatermarksFile))
	if err == nil {
		_, err = decodeHighWatermarks(data)
	}
	return err == nil
}

// readHighWatermarks reads the checkpoint. It returns an empty map if the file does not exist.
func readHighWatermarks(dir string) (map[fsm.PartitionID]int64, error) {
	highs := map[fsm.PartitionID]int64{}
	data, err := os.ReadFile(filepath.Join(dir, highWatermarksFile))
	if errors.Is(err, fs.ErrNotExist) {
		return highs, nil
	}
	if err != nil {
		return highs, fmt.Errorf("read high watermarks: %w", err)
	}
	return decodeHighWatermarks(data)
}

func decodeHighWatermarks(data []byte) (map[fsm.PartitionID]int64, error) {
	empty := map[fsm.PartitionID]int64{}
	body, sum, ok := cutLast(data)
	if !ok || string(sum) != fmt.Sprintf("crc32c %08x", crc32.Checksum(body, castagnoli)) {
		return empty, errors.New("high watermarks: checksum does not match")
	}
	lines := strings.Split(strings.TrimSuffix(string(body), "\n"), "\n")
	if lines[0] != highWatermarksMagic {
		return empty, fmt.Errorf("high watermarks: file begins with %q, want %q", lines[0], highWatermarksMagic)
	}
	highs := map[fsm.PartitionID]int64{}
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, " ")
		id, err := stray.ParsePartitionName(name)
		if err != nil {
			return empty, fmt.Errorf("high watermarks: %w", err)
		}
		if highs[id], err = strconv.ParseInt(value, 10, 64); err != nil {
			return empty, fmt.Errorf("high watermarks: %s: %w", name, err)
		}
	}
	return highs, nil
}

// cutLast splits off the last line, which must end with a newline.
func cutLast(data []byte) (body, last []byte, ok bool) {
	data, ok = bytes.CutSuffix(data, []byte("\n"))
	i := bytes.LastIndexByte(data, '\n')
	if !ok || i < 0 {
		return nil, nil, false
	}
	return data[:i+1], data[i+1:], true
}
