package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/disk"
)

// Directory is one of the broker's log directories (Kafka's JBOD, KIP-858).
type Directory struct {
	// ID is its uuid; zero if it could not be read.
	ID fsm.UUID
	// Path of it; partitions/, stray/ and high-watermarks are made in it.
	Path string
	// Cordoned directories get no new replicas (KIP-1066).
	Cordoned bool
	// Failed is why it is offline from the beginning; nil if it is not.
	Failed error
}

// directory is a log directory and how it fares. A failure is for good: whoever repairs the disk starts the broker again.
type directory struct {
	Directory
	// strays is the store of its replicas; nil if it was offline from the beginning.
	strays *stray.Store
	// pathWatch of the directory that has its partitions.
	pathWatch disk.PathWatch
	// failure, once set, is why the directory is offline.
	failure atomic.Pointer[error]
	// broken is told once, when the directory fails. It has room for every directory.
	broken chan<- *directory
	logger hclog.Logger
	// space is how much room there is; askSpace returns the free bytes and all bytes of the disk.
	space     space
	diskSpace func(dir string) (free, total int64, err error)

	// house: owned by keepHouse, and by Close after it. What the checkpoint on disk says.
	written map[string]int64
	// replicas is how many are held here or being opened. Guarded by Manager.mu.
	replicas int
}

// err is why the directory is offline, nil while it is not. A nil directory, of a partition driven by hand, never is.
func (d *directory) err() error {
	if d == nil {
		return nil
	}
	if e := d.failure.Load(); e != nil {
		return *e
	}
	return nil
}

// fail takes the directory offline; only the first failure counts. It does not wait, and may be called with any lock held.
func (d *directory) fail(err error) {
	if d == nil {
		return
	}
	err = fmt.Errorf("log directory %s is offline: %w", d.Path, err)
	if !errors.Is(err, ErrStorage) {
		err = fmt.Errorf("%w: %w", ErrStorage, err)
	}
	if d.failure.CompareAndSwap(nil, &err) {
		d.broken <- d
	}
}

// openDirectories opens what can be opened. The error is of a replica that is in two of them.
func (m *Manager) openDirectories() error {
	broken := make(chan *directory, len(m.cfg.Directories))
	m.broken = broken
	for _, c := range m.cfg.Directories {
		d := &directory{Directory: c, broken: broken, logger: m.logger, diskSpace: m.cfg.Space}
		m.dirs = append(m.dirs, d)
		if c.Failed != nil {
			err := fmt.Errorf("log directory %s is offline: %w: %w", c.Path, ErrStorage, c.Failed)
			d.failure.Store(&err)
			continue
		}
		strays, err := stray.Open(c.Path, m.logger)
		if err != nil {
			d.fail(err)
			continue
		}
		d.strays = strays
		if d.pathWatch, err = disk.WatchPath(filepath.Join(c.Path, stray.PartitionsDir)); err != nil {
			d.fail(err)
		}
	}
	if len(m.dirs) == 1 {
		return m.dirs[0].err() // nobody could do anything with it
	}
	return m.checkDuplicates()
}

// DoubleReplicaError is returned when one replica is in two directories: nobody can tell which of the logs counts.
type DoubleReplicaError struct {
	// ID of the partition.
	ID fsm.PartitionID
	// First and Second are the paths of the two logs.
	First, Second string
}

// Error names both.
func (e *DoubleReplicaError) Error() string {
	return fmt.Sprintf("one replica is in two log directories: %s and %s", e.First, e.Second)
}

// checkDuplicates refuses a replica that is in two directories, as Kafka's LogManager does.
func (m *Manager) checkDuplicates() error {
	found := map[fsm.PartitionID]*directory{}
	for _, d := range m.online() {
		ids, err := d.strays.Partitions()
		if err != nil {
			d.fail(err)
			continue
		}
		for _, id := range ids {
			if first := found[id]; first != nil {
				return &DoubleReplicaError{ID: id, First: first.strays.PartitionDir(id), Second: d.strays.PartitionDir(id)}
			}
			found[id] = d
		}
	}
	return nil
}

// online are the directories that have not failed.
func (m *Manager) online() []*directory {
	return slices.DeleteFunc(slices.Clone(m.dirs), func(d *directory) bool { return d.err() != nil })
}

// checkpointedHighs reads the checkpoint of every directory.
func (m *Manager) checkpointedHighs() map[fsm.PartitionID]int64 {
	all := map[fsm.PartitionID]int64{}
	for _, d := range m.online() {
		highs, err := readHighWatermarks(d.Path)
		if err != nil {
			m.logger.Warn("a high watermark checkpoint is unreadable; logs begin at their start", "directory", d.Path, "error", err)
		}
		maps.Copy(all, highs)
	}
	return all
}

// openFailed is the error of a replica that cannot be opened. A disk that fails takes its whole directory offline; a log
// that is not what it should be, or may not be read, concerns that replica alone, and so does one for which no file can be opened.
func openFailed(d *directory, err error) error {
	if unreadable(err) {
		return &openError{at: fsm.LostDirectory, err: fmt.Errorf("%w: %w", ErrUnreadable, hintFiles(err))}
	}
	err = fmt.Errorf("%w: %w", ErrStorage, err)
	d.fail(err)
	return &openError{at: d.ID, err: err}
}

// openError is why a replica could not be opened, with what the metadata has to be told of its place: a directory that is
// offline, or that it is lost though its directory is well. Either way others lead.
type openError struct {
	at  fsm.UUID
	err error
}

// Error is the error underneath.
func (e *openError) Error() string { return e.err.Error() }

// Unwrap returns it.
func (e *openError) Unwrap() error { return e.err }

// unreadable tells whether an error says something of one log and nothing of the disk.
func unreadable(err error) bool {
	for _, alone := range []error{
		partlog.ErrIdentity, partlog.ErrUnsupportedVersion, partlog.ErrCorruptBatch, fs.ErrPermission, syscall.EISDIR, syscall.ENOTDIR,
	} {
		if errors.Is(err, alone) {
			return true
		}
	}
	return outOfFiles(err)
}

// expectsData tells whether the metadata counts on what the replica of a broker holds.
func expectsData(p *fsm.Partition, broker int32) bool {
	return slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// directoryOnline tells whether a broker serves one of its log directories, as the metadata of this moment has it.
func (m *Manager) directoryOnline(broker int32, directory fsm.UUID) bool {
	return directoryOnline(m.image.Load(), broker, directory)
}

func directoryOnline(img *fsm.Image, broker int32, directory fsm.UUID) bool {
	b, ok := img.Broker(broker)
	return ok && b.Online(directory)
}
