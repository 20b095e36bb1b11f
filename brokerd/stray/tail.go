package stray

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// A tail file is a sealed JSON header, followed by record batches as in a segment (docs/internals/formats/stray.md).
const (
	tailMagic  = "SBST"
	tailFormat = 1
	// tailHeaderBytes is the size of the header, which is padded with spaces. A topic name has at most 249 bytes.
	tailHeaderBytes = 1024

	tailSuffix    = ".tail"
	givenUpSuffix = ".given-up" + tailSuffix
	// unfinishedSuffix marks a tail that is being written.
	unfinishedSuffix = tailSuffix + ".tmp"
)

// CutByRecovery is the LeaderEpoch of a tail with the valid batches that recovery has found behind damage.
const CutByRecovery int32 = -1

// Tail describes records that a replica has cut off its log to follow a leader.
type Tail struct {
	ID    fsm.PartitionID
	Topic string
	// First and Last are the offsets of the first and the last record. Last is First-1 if it is unknown whether any
	// records from First on were lost.
	First, Last int64
	// LeaderEpoch is the epoch of the election whose leader lacked the records.
	LeaderEpoch int32
	// GivenUp is true if the records may have been acknowledged with acks=all. Otherwise they were never committed,
	// or recovery has cut them from one of several replicas.
	GivenUp bool
	// Since is when the records were cut off.
	Since time.Time

	// The following fields describe the file, and SaveTail ignores them.
	Path string
	// Bytes is the size of the batches. It is 0 if the records were already lost, and the file only reports that.
	Bytes int64
	// Counted is the start of its age for Policy.Age: Since, or the time of the last ResetAges.
	Counted time.Time
	// Err is set if the header is unreadable. Only GivenUp, Since, Path and Counted are then known.
	Err error
}

type tailJSON struct {
	TopicID     string `json:"topic_id"`
	Partition   int32  `json:"partition"`
	Topic       string `json:"topic_name"`
	First       int64  `json:"first_offset"`
	Last        int64  `json:"last_offset"`
	LeaderEpoch int32  `json:"leader_epoch"`
	GivenUp     bool   `json:"given_up"`
	SinceMs     int64  `json:"since_ms"`
}

func (t Tail) header() ([]byte, error) {
	payload, err := json.Marshal(tailJSON{
		TopicID: t.ID.Topic.String(), Partition: t.ID.Partition, Topic: t.Topic, First: t.First, Last: t.Last,
		LeaderEpoch: t.LeaderEpoch, GivenUp: t.GivenUp, SinceMs: t.Since.UnixMilli(),
	})
	padding := tailHeaderBytes - disk.SealBytes - len(payload)
	if err != nil || padding < 0 {
		return nil, errors.Join(fmt.Errorf("cannot encode the header in %d bytes", tailHeaderBytes), err)
	}
	return disk.Seal(tailMagic, tailFormat, append(payload, bytes.Repeat([]byte{' '}, padding)...))
}

func decodeTail(header []byte) (Tail, error) {
	version, payload, err := disk.Unseal(tailMagic, header)
	if err != nil {
		return Tail{}, err
	}
	if version != tailFormat {
		return Tail{}, fmt.Errorf("format %d is not supported; this build supports %d", version, tailFormat)
	}
	var j tailJSON
	if err := json.Unmarshal(payload, &j); err != nil {
		return Tail{}, fmt.Errorf("decode: %w", err)
	}
	topic, err := fsm.ParseUUID(j.TopicID)
	if err != nil {
		return Tail{}, fmt.Errorf("topic id: %w", err)
	}
	return Tail{
		ID: fsm.PartitionID{Topic: topic, Partition: j.Partition}, Topic: j.Topic, First: j.First, Last: j.Last,
		LeaderEpoch: j.LeaderEpoch, GivenUp: j.GivenUp, Since: time.UnixMilli(j.SinceMs),
	}, nil
}

// SaveTail durably writes a tail to dir, and returns the file's path. records writes the batches.
//
// recordEpoch is the leader epoch of the last record. Together with the offsets it identifies the records. So a
// truncation that is repeated after a crash replaces its own file, but never a file with other records.
func SaveTail(fsys vfs.FS, dir string, t Tail, recordEpoch int32, records func(io.Writer) error) (string, error) {
	name := filepath.Join(dir, fmt.Sprintf("%s@%d-%d.%d", PartitionName(t.ID), t.First, t.Last, recordEpoch))
	// The fetchers of two leader epochs can overlap, and must not share a file.
	path, unfinished := name+tailSuffix, fmt.Sprintf("%s.%d%s", name, t.LeaderEpoch, unfinishedSuffix)
	if t.GivenUp {
		path = name + givenUpSuffix
	}
	err := writeTail(fsys, unfinished, t, records)
	if err == nil {
		err = fsys.Rename(unfinished, path)
	}
	if err != nil {
		_ = fsys.Remove(unfinished) // frees the space at once; Purge removes the file if this fails
	} else {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		return "", fmt.Errorf("write %s: %w", path, err)
	}
	return path, nil
}

func writeTail(fsys vfs.FS, path string, t Tail, records func(io.Writer) error) (err error) {
	header, err := t.header()
	if err != nil {
		return err
	}
	file, err := fsys.Open(path, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := file.Truncate(0); err != nil {
		return err
	}
	w := io.NewOffsetWriter(file, 0)
	if _, err := w.Write(header); err != nil {
		return err
	}
	if err := records(w); err != nil {
		return err
	}
	if err := file.SetModTime(t.Since); err != nil {
		return err
	}
	return file.Sync()
}

// ListTails describes the tails in dir, oldest first.
func ListTails(fsys vfs.FS, dir string) ([]Tail, error) { return listTails(fsys, dir, tailSuffix) }

func listTails(fsys vfs.FS, dir, suffix string) ([]Tail, error) {
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list tails: %w", err)
	}
	var list []Tail
	for _, name := range slices.Sorted(slices.Values(names)) {
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		t, err := ReadTail(fsys, filepath.Join(dir, name), nil)
		if isNotExist(err) {
			continue // purged meanwhile
		}
		t.Err = err
		list = append(list, t)
	}
	slices.SortStableFunc(list, func(a, b Tail) int { return a.Since.Compare(b.Since) })
	return list, nil
}

// ReadTail describes the tail at path. Unless visit is nil, it also calls visit for each batch, and stops at the first
// error, such as a damaged batch.
func ReadTail(fsys vfs.FS, path string, visit func(batch []byte) error) (t Tail, err error) {
	t = Tail{Path: path, GivenUp: strings.HasSuffix(path, givenUpSuffix)}
	file, err := fsys.Open(path, false)
	if err != nil {
		return t, fmt.Errorf("read tail: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err = t.describe(file); err == nil && visit != nil {
		err = readBatches(io.NewSectionReader(file, tailHeaderBytes, t.Bytes), visit)
	}
	if err != nil {
		return t, fmt.Errorf("read %s: %w", path, err)
	}
	return t, nil
}

// describe fills in t from its file.
func (t *Tail) describe(file vfs.File) error {
	size, err := file.Size()
	if err != nil {
		return err
	}
	if t.Counted, err = file.ModTime(); err != nil {
		return err
	}
	t.Since = t.Counted
	header := make([]byte, tailHeaderBytes)
	if _, err := io.ReadFull(io.NewSectionReader(file, 0, size), header); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	found, err := decodeTail(header)
	if err != nil {
		return err
	}
	found.Path, found.Counted, found.Bytes = t.Path, t.Counted, size-tailHeaderBytes
	*t = found
	return nil
}

func readBatches(section *io.SectionReader, visit func(batch []byte) error) error {
	r := bufio.NewReader(section)
	for left := section.Size(); left > 0; {
		start, _ := r.Peek(recordbatch.HeaderBytes) // Parse rejects a short result
		h, err := recordbatch.Parse(start)
		if err == nil && h.Size() > left {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return fmt.Errorf("batch at byte %d: %w", tailHeaderBytes+section.Size()-left, err)
		}
		batch := make([]byte, h.Size())
		if _, err := io.ReadFull(r, batch); err != nil {
			return err
		}
		if crc32.Checksum(batch[recordbatch.ChecksumStart:], crc32.MakeTable(crc32.Castagnoli)) != h.CRC {
			return fmt.Errorf("batch at offset %d: %w: the checksum differs", h.BaseOffset, disk.ErrDamaged)
		}
		if err := visit(batch); err != nil {
			return err
		}
		left -= h.Size()
	}
	return nil
}

// unfinishedAge is the time without a write after which an unfinished tail counts as left behind by a crash.
const unfinishedAge = 5 * time.Minute

// Tails describes all tails, oldest first.
func (s *Store) Tails() ([]Tail, error) { return ListTails(vfs.OSFS{}, s.path("")) }

// GivenUp is like Tails, but reads only the tails that may hold acknowledged records.
func (s *Store) GivenUp() ([]Tail, error) {
	return listTails(vfs.OSFS{}, s.path(""), givenUpSuffix)
}

// RemoveTail deletes a tail permanently. It returns nil if the tail does not exist.
func (s *Store) RemoveTail(t Tail) error {
	if err := s.do.remove(t.Path); err != nil && !isNotExist(err) {
		return fmt.Errorf("purge tail: %w", err)
	}
	return nil
}

// purgeTails deletes the tails that p selects. Lack of space is no reason to delete records that were given up or cut
// by recovery, because the tail may be their only copy.
func (s *Store) purgeTails(p Policy) error {
	unfinished, err := listTails(vfs.OSFS{}, s.path(""), unfinishedSuffix)
	if err != nil {
		return err
	}
	for _, t := range unfinished {
		if p.Now.Sub(t.Counted) >= unfinishedAge {
			err = errors.Join(err, s.RemoveTail(t))
		}
	}
	tails, listErr := s.Tails()
	for _, t := range tails {
		err = errors.Join(err, s.purgeTail(p, t))
	}
	return errors.Join(err, listErr)
}

func (s *Store) purgeTail(p Policy, t Tail) error {
	if t.Counted.IsZero() {
		return t.Err // the file cannot be opened, so its age is unknown
	}
	if t.GivenUp || t.LeaderEpoch == CutByRecovery {
		p.FreeBytesMin = 0
	}
	why, err := p.due(Stray{Counted: t.Counted})
	if why == "" || err != nil {
		return err
	}
	if t.LeaderEpoch == CutByRecovery && p.AwaitsCopy != nil {
		if waits, err := p.AwaitsCopy(t.ID); waits || err != nil {
			return err
		}
	}
	if err := s.RemoveTail(t); err != nil {
		return err
	}
	s.logger.Info("truncated records deleted",
		"partition", logName(t.Topic, t.ID), "first_offset", t.First, "last_offset", t.Last,
		"rule", why, "path", t.Path, "given_up", t.GivenUp)
	return nil
}

// resetTailAges implements ResetAges for the tails that may hold acknowledged records.
func (s *Store) resetTailAges(now time.Time) error {
	tails, err := s.GivenUp()
	for _, t := range tails {
		if failed := errors.Join(s.do.chtimes(t.Path, now, now), syncFile(t.Path)); failed != nil && !isNotExist(failed) {
			err = errors.Join(err, fmt.Errorf("reset the age of a tail: %w", failed))
		}
	}
	return err
}

func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
