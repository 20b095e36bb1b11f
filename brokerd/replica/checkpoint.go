package replica

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// The checkpoint file is described in docs/internals/formats/high-watermarks.md. It may be out of date after a crash. That is
// safe, because followers truncate by leader epoch and not to the high watermark (KIP-101), and the first fetches raise
// it again.
const (
	highWatermarksFile  = "high-watermarks"
	highWatermarksMagic = "skiff-high-watermarks 1"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checkpoint writes the high watermarks to each online directory. As in Kafka, a write error takes the directory
// offline. On a full disk the old file stays.
func (m *Manager) checkpoint() error {
	highs := map[*directory]map[fsm.PartitionID]int64{}
	for _, p := range m.openPartitions() {
		if highs[p.dir] == nil {
			highs[p.dir] = map[fsm.PartitionID]int64{}
		}
		p.mu.Lock()
		highs[p.dir][p.id] = p.highWatermark()
		p.mu.Unlock()
	}
	var failed error
	for _, d := range m.online() {
		if err := d.checkpoint(highs[d]); disk.IsFull(err) {
			d.writeRejected()
		} else if err != nil {
			d.fail(err)
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// checkpoint replaces the file only if a value changed, so an idle broker does not write to disk.
func (d *directory) checkpoint(highs map[fsm.PartitionID]int64) error {
	if maps.Equal(highs, d.written) {
		return nil
	}
	defer d.writes.End(d.writes.Begin())
	byName := make(map[string]int64, len(highs))
	for id, high := range highs {
		byName[stray.PartitionName(id)] = high
	}
	if err := disk.WriteFileAtomic(filepath.Join(d.Path, highWatermarksFile), encodeHighWatermarks(byName), 0o600); err != nil {
		return fmt.Errorf("write high watermarks: %w", err)
	}
	d.written = highs
	return nil
}

func encodeHighWatermarks(highs map[string]int64) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s\n", highWatermarksMagic)
	for _, name := range slices.Sorted(maps.Keys(highs)) {
		fmt.Fprintf(&b, "%s %d\n", name, highs[name])
	}
	fmt.Fprintf(&b, "crc32c %08x\n", crc32.Checksum(b.Bytes(), castagnoli))
	return b.Bytes()
}

// ShortenedLogs returns the names of the logs that lack records below their checkpointed high watermarks, for example
// because an operator or fsck has removed files. Call it before Open, with all log directories. It reads no records, so
// it finds only missing and truncated files. It skips the replicas for which assigned returns false: they were removed
// after the checkpoint.
func ShortenedLogs(fsys partlog.FS, dirs []string, assigned func(fsm.PartitionID) bool) (names []string) {
	for _, dir := range dirs {
		highs, _ := readHighWatermarks(dir) // Open logs the error
		ids := slices.DeleteFunc(slices.Collect(maps.Keys(highs)), func(id fsm.PartitionID) bool { return highs[id] == 0 || !assigned(id) })
		var mu sync.Mutex // guards names
		forEachParallel(openersMax, [][]fsm.PartitionID{ids}, func(id fsm.PartitionID) {
			if name := stray.PartitionName(id); isShortened(fsys, dirs, name, highs[id]) {
				mu.Lock()
				defer mu.Unlock()
				names = append(names, name)
			}
		})
	}
	slices.Sort(names)
	return names
}

// isShortened looks in every directory, because an operator may have moved the log.
func isShortened(fsys partlog.FS, dirs []string, name string, high int64) bool {
	for _, dir := range dirs {
		if s, err := partlog.Inspect(fsys, filepath.Join(dir, stray.PartitionsDir, name)); !errors.Is(err, fs.ErrNotExist) {
			// A log with another error cannot be opened, and so cannot lead.
			return err == nil && (s.Shortened || s.SizeBytes == 0 && s.EndOffset < high)
		}
	}
	return true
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
