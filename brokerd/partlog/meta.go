package partlog

import (
	"encoding/binary"
	"fmt"
	"path/filepath"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	metaName      = "partition.meta"
	metaMagic     = "SKPM"
	metaBodyBytes = 62
)

// meta is the content of partition.meta. It combines what Kafka keeps in partition.metadata, two checkpoint files and
// the clean shutdown file. The directory is therefore self-contained and can be moved with one rename.
//
// The clean mark relies on one more rule: a truncation clears it before it shortens a segment. Otherwise new appends
// could bring the segment back to the marked size with different batches.
type meta struct {
	topicID   [16]byte
	partition int32
	// start is the first offset that may be read.
	start int64
	// recoveryPoint is the offset from which recovery verifies checksums. Everything below it was flushed.
	recoveryPoint int64
	// clean is true if the log was closed with the given end offset, active segment and size. Open does not reset it,
	// which saves an fsync for each partition. Any append changes the size or adds a segment, and that invalidates the
	// mark.
	clean                       bool
	end, activeBase, activeSize int64
}

// cutPending is meta.activeSize from a truncation until the next write of the file. A process that is killed between
// ftruncate(2) and the fsync leaves a log that only looks truncated, so recovery repeats both.
const cutPending int64 = -1

func (m meta) encode() []byte {
	be := binary.BigEndian
	out := make([]byte, 0, metaBodyBytes)
	out = append(out, m.topicID[:]...)
	out = be.AppendUint32(out, uint32(m.partition))
	out = be.AppendUint64(out, uint64(m.start))
	out = be.AppendUint64(out, uint64(m.recoveryPoint))
	clean := uint16(0)
	if m.clean {
		clean = 1
	}
	out = be.AppendUint16(out, clean)
	out = be.AppendUint64(out, uint64(m.end))
	out = be.AppendUint64(out, uint64(m.activeBase))
	return be.AppendUint64(out, uint64(m.activeSize))
}

func decodeMeta(b []byte) (meta, error) {
	if len(b) != metaBodyBytes {
		return meta{}, fmt.Errorf("%w: %d bytes, want %d", disk.ErrDamaged, len(b), metaBodyBytes)
	}
	be := binary.BigEndian
	m := meta{
		topicID:       [16]byte(b[:16]),
		partition:     int32(be.Uint32(b[16:])),
		start:         int64(be.Uint64(b[20:])),
		recoveryPoint: int64(be.Uint64(b[28:])),
		clean:         be.Uint16(b[36:]) == 1,
		end:           int64(be.Uint64(b[38:])),
		activeBase:    int64(be.Uint64(b[46:])),
		activeSize:    int64(be.Uint64(b[54:])),
	}
	if m.start < 0 || m.recoveryPoint < 0 ||
		(m.clean && (m.end < max(m.start, m.recoveryPoint) || m.activeBase > m.end || m.activeSize < 0)) {
		return meta{}, fmt.Errorf("%w: invalid offsets %+v", disk.ErrDamaged, m)
	}
	return m, nil
}

func readMeta(fsys vfs.FS, dir string) (meta, error) {
	body, err := readSmallFile(fsys, filepath.Join(dir, metaName), metaMagic)
	if err != nil {
		return meta{}, err
	}
	return decodeMeta(body)
}

func writeMeta(fsys vfs.FS, dir string, m meta, durable bool) error {
	if durable {
		return writeFixedFile(fsys, filepath.Join(dir, metaName), metaMagic, m.encode())
	}
	return writeSmallFile(fsys, filepath.Join(dir, metaName), metaMagic, m.encode(), false)
}
