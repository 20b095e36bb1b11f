package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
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
	// place of the directory that has its partitions.
	place disk.PathWatch
	// failure, once set, is why the directory is offline.
	failure atomic.Pointer[error]
	// broken is told once, when the directory fails. It has room for every directory.
	broken chan<- *directory
	logger hclog.Logger
	// space is how much room there is; askSpace returns the free bytes and all bytes of the disk.
	space    space
	askSpace func(dir string) (free, total int64, err error)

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
		d := &directory{Directory: c, broken: broken, logger: m.logger, askSpace: m.cfg.Space}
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
		if d.place, err = disk.WatchPath(filepath.Join(c.Path, stray.PartitionsDir)); err != nil {
			d.fail(err)
		}
	}
	if len(m.dirs) == 1 {
		return m.dirs[0].err() // nobody could do anything with it
	}
	return m.checkDoubles()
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

// checkDoubles refuses a replica that is in two directories, as Kafka's LogManager does.
func (m *Manager) checkDoubles() error {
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

// need is what has to be known of a replica to find the directory of its log.
type need struct {
	id fsm.PartitionID
	// assigned is the directory that the metadata has for it.
	assigned fsm.UUID
	// fresh tells that the metadata gave the broker this replica just now, so that no log of it can be anywhere.
	fresh bool
	// counts tells that the metadata counts on what is in its log: it is in the ISR or among those that may lead without it.
	counts bool
	// awaits tells that the partition awaits inventories: what the broker had of it is wanted.
	awaits bool
}

// named tells whether the metadata names a directory.
func (n need) named() bool {
	return n.assigned != fsm.UnassignedDirectory && n.assigned != fsm.MigratingDirectory && n.assigned != fsm.LostDirectory
}

// in tells whether the metadata names this directory.
func (n need) in(d *directory) bool { return n.named() && d.ID == n.assigned }

// place finds the directory of a replica that is not held, and counts the replica there; give back with unplace. The rule
// is that of Kafka's LogManager and ReplicaManager: a log that is found wins over what the metadata says, and the
// metadata is told; a replica without a log goes where the metadata names an online directory, else to the one with
// the fewest replicas. No empty log is made while the real one may be in a directory that is offline, and no stray, which may be
// older, is taken back for one that the metadata has elsewhere. Who joins a partition that has a leader begins empty: a stray
// would be cut to the leader's log, and is kept instead.
func (m *Manager) place(n need) (*directory, error) {
	if d, err := m.find(n); d != nil || err != nil {
		return m.counted(d), err
	}
	if n.named() {
		if err := m.withheld(n); err != nil {
			return nil, err
		}
	}
	if n.awaits || n.counts {
		if d, err := m.takeBack(n.id); d != nil || err != nil {
			return m.counted(d), err
		}
	}
	if err := m.withheld(n); err != nil {
		return nil, err
	}
	return m.choose(n)
}

// find looks for the log of a replica, first where the metadata has it.
func (m *Manager) find(n need) (*directory, error) {
	online := m.online()
	slices.SortStableFunc(online, func(a, b *directory) int { return n.far(a) - n.far(b) })
	for _, d := range online {
		switch _, err := os.Stat(d.strays.PartitionDir(n.id)); {
		case err == nil:
			return d, nil
		case !errors.Is(err, fs.ErrNotExist):
			return nil, openFailed(d, err)
		}
	}
	return nil, nil
}

// far orders directories: the one that the metadata names is nearest.
func (n need) far(d *directory) int {
	if d.ID == n.assigned {
		return 0
	}
	return 1
}

// takeBack gives a replica its place again from the newest of its strays.
func (m *Manager) takeBack(id fsm.PartitionID) (*directory, error) {
	var best *directory
	var newest stray.Name
	for _, d := range m.online() {
		name, ok, err := d.strays.Newest(id)
		if err != nil {
			return nil, openFailed(d, err)
		}
		if ok && (best == nil || newest.Compare(name) < 0) {
			best, newest = d, name
		}
	}
	if best == nil {
		return nil, nil
	}
	taken, err := best.strays.TakeBack(id)
	if err != nil {
		return nil, openFailed(best, err)
	}
	if !taken { // somebody purged it meanwhile
		return nil, nil
	}
	return best, nil
}

// withheld is why nothing may stand for a log that was not found, nil if it may.
func (m *Manager) withheld(n need) error {
	online := m.online()
	switch {
	case slices.ContainsFunc(online, n.in):
		return nil
	case len(online) < len(m.dirs) && (n.named() || !n.fresh):
		return m.hidden(n)
	case n.counts && (n.named() || n.assigned == fsm.LostDirectory):
		return fmt.Errorf("its log was in directory %s, which is none of log.dirs, and the metadata counts on what it held; "+
			"bring that log back, or have other replicas lead: %w", n.assigned, ErrStorage)
	}
	return nil
}

// choose picks the directory of a replica that has no log yet.
func (m *Manager) choose(n need) (*directory, error) {
	online := m.online()
	if i := slices.IndexFunc(online, n.in); i >= 0 {
		return m.counted(online[i]), nil
	}
	if len(online) == 0 {
		return nil, fmt.Errorf("every log directory is offline: %w", ErrStorage)
	}
	return m.fewest(online), nil
}

// hidden is the error of a replica whose log may be in a directory that is offline. If the metadata does not know where it is,
// it is told, so that others lead: the one directory that it can be in, or of several that it is lost, which it then stays
// until it is found. After a guess it would be begun anew when that directory came back without it.
func (m *Manager) hidden(n need) error {
	err := fmt.Errorf("its log may be in a directory that is offline, so that none is begun elsewhere: %w", ErrStorage)
	if n.named() {
		return err
	}
	offline := slices.DeleteFunc(slices.Clone(m.dirs), func(d *directory) bool { return d.err() == nil })
	if len(offline) == 1 && !offline[0].ID.IsZero() && n.assigned != fsm.LostDirectory {
		return &openError{at: offline[0].ID, err: err}
	}
	return &openError{at: fsm.LostDirectory, err: err}
}

// fewest picks the directory with the fewest replicas, the first of several (Kafka's LogManager.nextLogDirs). A replica
// that is given to a broker although everything is cordoned has to be somewhere all the same.
func (m *Manager) fewest(online []*directory) *directory {
	open := slices.DeleteFunc(slices.Clone(online), func(d *directory) bool { return d.Cordoned })
	if len(open) == 0 {
		open = online
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	d := slices.MinFunc(open, func(a, b *directory) int { return a.replicas - b.replicas })
	d.replicas++
	return d
}

// counted counts a replica in a directory, which may be nil.
func (m *Manager) counted(d *directory) *directory {
	if d == nil {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	d.replicas++
	return d
}

func (m *Manager) unplace(d *directory) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d.replicas--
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

// countsOn tells whether the metadata counts on what the replica of a broker holds.
func countsOn(p *fsm.Partition, broker int32) bool {
	return slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// serves tells whether a broker serves one of its log directories, as the metadata of this moment has it.
func (m *Manager) serves(broker int32, directory fsm.UUID) bool {
	return serves(m.image.Load(), broker, directory)
}

func serves(img *fsm.Image, broker int32, directory fsm.UUID) bool {
	b, ok := img.Broker(broker)
	return ok && b.Online(directory)
}
