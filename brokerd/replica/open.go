package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// opener opens the logs of the replicas that are assigned to this broker. Only Manager.Apply and Manager.Reopen use it.
type opener struct {
	self int32
	// log is the template of each log's options.
	log        partlog.Options
	images     *images
	partitions *partitionSet
	dirs       *directories
	misplaced  *misplacedSet
	// purgeSoon has a saved tail listed.
	purgeSoon func()
	logger    hclog.Logger

	// The following fields are owned by the goroutine that calls Apply. The goroutines of openAll only read them.
	//
	// checkpointed holds the high watermarks read at startup, until the logs are open.
	checkpointed map[fsm.PartitionID]int64
	// firstDelta is true while the first delta of a lineage is applied.
	firstDelta bool
	// continuesPast is false if the logs may have leader epochs of other metadata, for example after a restore.
	continuesPast bool
	// retries lists the replicas that Reopen retries, and retried is when it last did.
	retries []fsm.PartitionID
	retried time.Time
}

// openersMax is how many logs are opened at the same time.
const openersMax = 8

// openAll opens logs in parallel. After a crash, every log must be scanned, and that dominates the startup time.
func (o *opener) openAll(lists ...[]fsm.LocalPartition) {
	forEachParallel(openersMax, lists, func(c fsm.LocalPartition) {
		_, _ = o.getOrOpen(c) // lead and follow retry and log the error
	})
}

// getOrOpen returns a partition and opens its log if necessary.
func (o *opener) getOrOpen(c fsm.LocalPartition) (*Partition, error) {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	if p, err := o.partitions.get(id); err == nil {
		return p, nil
	}
	p, err := o.openPartition(o.placementOf(c), c.Name)
	if err != nil {
		err = fmt.Errorf("open %s-%d: %w", c.Name, c.Partition, err)
		o.partitions.addUnopened(id, err)
		return nil, err
	}
	o.partitions.add(p)
	return p, nil
}

// placementOf collects the facts that determine a replica's log directory.
//
// A replica is not fresh in the first delta of a lineage, because that delta lists old replicas as new. Nor is it fresh
// if it is added and marked for removal at once: a restore does that to recover a reassigned replica.
func (o *opener) placementOf(c fsm.LocalPartition) placement {
	was := c.Old != nil && slices.Contains(c.Old.Replicas, o.self) || slices.Contains(c.New.Removing, o.self)
	return placement{
		id:       fsm.PartitionID{Topic: c.Topic, Partition: c.Partition},
		assigned: c.New.DirectoryOf(o.self), fresh: !o.firstDelta && !was, dataExpected: expectsData(c.New, o.self),
		awaitingInventory: c.New.AwaitingInventory, adding: slices.Contains(c.New.Adding, o.self),
	}
}

// openPartition finds or chooses a replica's directory and opens its log there.
func (o *opener) openPartition(n placement, topic string) (*Partition, error) {
	d, err := o.dirs.acquire(n)
	if err != nil {
		return nil, err
	}
	p, err := o.openIn(d, n.id, topic)
	if err != nil {
		o.dirs.release(d)
		return nil, notOpened(d, n.id, err)
	}
	return p, nil
}

// openIn opens or creates a log in d. After a crash, this includes recovering the log.
func (o *opener) openIn(d *directory, id fsm.PartitionID, topic string) (*Partition, error) {
	if err := o.checkUnsavedTail(d, id); err != nil {
		return nil, err
	}
	dir := d.strays.PartitionDir(id)
	opts := o.recoveryOptions(d, id, topic)
	s := o.images.settingsOf(o.images.latest.Load(), topic)
	opts.SegmentBytes, opts.SegmentAge = d.segmentBytes(s.SegmentBytes), segmentAge(s)
	log, err := partlog.Open(dir, opts)
	if err != nil {
		return nil, fmt.Errorf("open log in %s: %w", dir, err)
	}
	if err := o.markLoss(id, log); err != nil {
		return nil, errors.Join(err, log.Abandon())
	}
	if log.Recovered().JournalMissing {
		d.journalDamaged(fmt.Sprintf("%s-%d has missed the replay of its journal: the journal or the log was damaged, moved or deleted", topic, id.Partition))
	}
	p := newPartition(id, topic, log, o.checkpointed[id])
	p.host, p.dir = d.host, d
	p.settings = s
	if damage := log.Recovered().Damage; damage != nil {
		p.noteDamage(damage)
	}
	if r := log.Recovered(); r.CutAt >= 0 {
		o.logger.Warn("log truncated during recovery", "partition", p.name(), "reason", r.String())
	}
	return p, nil
}

func (o *opener) logOptions(d *directory, id fsm.PartitionID) partlog.Options {
	opts := o.log
	opts.TopicID, opts.Partition, opts.Journal = id.Topic, id.Partition, d.journal.Journal
	return opts
}

// forgetCheckpointed keeps the high watermarks of the start only for the logs that are not open yet.
func (o *opener) forgetCheckpointed() {
	kept := map[fsm.PartitionID]int64{}
	for _, id := range o.partitions.unopenedIDs() {
		kept[id] = o.checkpointed[id]
	}
	o.checkpointed = kept
}

// recoverUnassigned prepares the logs in d that img does not assign to this broker for stray/, and returns them.
// None of them may be open.
func (o *opener) recoverUnassigned(d *directory, img *fsm.Image) []fsm.PartitionID {
	ids, err := d.strays.Partitions()
	if err != nil {
		o.logger.Error("cannot list log directory", "error", openFailed(d, err))
		return nil
	}
	ids = slices.DeleteFunc(ids, func(id fsm.PartitionID) bool { return isReplica(img, id, o.self) })
	forEachParallel(openersMax, [][]fsm.PartitionID{ids}, func(id fsm.PartitionID) { o.recoverLog(d, id) })
	return ids
}

// recoverLog opens and closes a log that was not closed cleanly, so that the stray's end offset can be read without a
// scan. A log that cannot be opened is left unchanged.
func (o *opener) recoverLog(d *directory, id fsm.PartitionID) {
	if s, err := partlog.Inspect(o.log.FS, d.strays.PartitionDir(id)); err == nil && s.Clean {
		return
	}
	log, err := partlog.Open(d.strays.PartitionDir(id), o.logOptions(d, id))
	if err == nil {
		err = log.Close()
	}
	logIfError(o.logger, "cannot recover an unassigned replica; moving it to stray/ unchanged", err)
}

// recordFailure arranges for an unopened replica to be reported as offline or lost. If the process ran out of file
// descriptors or disk space, it also schedules a retry.
func (o *opener) recordFailure(c fsm.LocalPartition, err error) {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	if disk.IsOutOfFiles(err) || errors.Is(err, ErrNoSpace) {
		o.retryLater(id)
	}
	if failed, ok := errors.AsType[*openError](err); ok && !failed.at.IsZero() {
		o.misplaced.note(id, failed.at, c.New.DirectoryOf(o.self))
	} else {
		o.misplaced.forget(id)
	}
}

func (o *opener) retryLater(id fsm.PartitionID) {
	if !slices.Contains(o.retries, id) {
		o.retries = append(o.retries, id)
	}
}

// openFailed classifies an error from opening a replica. A disk error takes the whole directory offline. A corrupt log,
// a permission error or a lack of file descriptors affects only that replica. So does a full disk, and then the replica
// is not reported as lost, because Reopen tries again.
func openFailed(d *directory, err error) error {
	if disk.IsFull(err) && !errors.Is(err, partlog.ErrStorage) {
		d.writeRejected()
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	if unreadable(err) {
		return &openError{at: fsm.LostDirectory, err: fmt.Errorf("%w: %w", ErrUnreadable, hintFiles(err))}
	}
	err = fmt.Errorf("%w: %w", ErrStorage, err)
	d.fail(err)
	return &openError{at: d.ID, err: err}
}

// openError is the error of a replica that could not be opened. at is the directory to report to the controller: an
// offline directory, or fsm.LostDirectory. In both cases the controller moves the leadership to another replica.
type openError struct {
	at  fsm.UUID
	err error
}

// Error implements error.
func (e *openError) Error() string { return e.err.Error() }

// Unwrap returns the underlying error.
func (e *openError) Unwrap() error { return e.err }

// unreadable reports whether err affects only one log and does not indicate a disk failure.
func unreadable(err error) bool {
	for _, alone := range []error{
		partlog.ErrIdentity, partlog.ErrUnsupportedVersion,
		partlog.ErrCorruptBatch, fs.ErrPermission, syscall.EISDIR, syscall.ENOTDIR,
		ErrNoSpace, // see unsavedTailError
	} {
		if errors.Is(err, alone) {
			return true
		}
	}
	return disk.IsOutOfFiles(err)
}

// reopenInterval is how often the broker retries logs that it could not open for lack of file descriptors or space.
const reopenInterval = 5 * time.Second

// hintFiles adds the current limit and the remedy to a "too many open files" error.
func hintFiles(err error) error {
	var limit syscall.Rlimit
	if !disk.IsOutOfFiles(err) || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return err
	}
	return fmt.Errorf("%w: the limit is %d; raise it with `ulimit -n` or systemd's LimitNOFILE= (retrying every %s)",
		err, limit.Cur, reopenInterval)
}

// notOpened classifies an error from partlog.Open. If a new log could not be created for lack of file descriptors, the
// replica is not reported as lost, because that would prevent a later attempt from creating it.
func notOpened(d *directory, id fsm.PartitionID, err error) error {
	if disk.IsFull(err) && !errors.Is(err, partlog.ErrNoSpace) {
		err = fmt.Errorf("%w: %w", partlog.ErrStorage, err) // an fsync has failed, and must not be retried
	}
	if disk.IsOutOfFiles(err) {
		if _, missing := os.Stat(d.strays.PartitionDir(id)); errors.Is(missing, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", ErrUnreadable, hintFiles(err))
		}
	}
	return openFailed(d, err)
}

// Reopen retries the logs that could not be opened for lack of file descriptors or disk space. Call it
// periodically from the goroutine that calls Apply.
func (m *Manager) Reopen() {
	o := m.opener
	if len(o.retries) == 0 || time.Since(o.retried) < reopenInterval {
		return
	}
	img, ids := m.images.applied.Load(), o.retries
	o.retries, o.retried = nil, time.Now()
	for i, id := range ids {
		if len(o.retries) > 0 { // the last attempt failed too, so postpone the others, and try them first
			o.retries = slices.Concat(ids[i:], o.retries)
			break
		}
		m.reopen(id, img)
	}
	m.fetchers.notify()
	m.misplaced.notify()
	m.cfg.InventoryChanged()
}

// reopen opens a replica and starts its role, unless it is already open or no longer assigned to this broker.
func (m *Manager) reopen(id fsm.PartitionID, img *fsm.Image) {
	topic, known := img.Topic(id.Topic)
	p, exists := img.Partition(id)
	if _, err := m.partitions.get(id); err == nil || !known || !exists || !slices.Contains(p.Replicas, m.cfg.NodeID) {
		return
	}
	c := fsm.LocalPartition{Topic: id.Topic, Name: topic.Name(), Partition: id.Partition, Old: &p, New: &p, NewLeaderEpoch: true}
	if p.Leader == m.cfg.NodeID {
		m.leadAll([]fsm.LocalPartition{c}, img)
	} else {
		m.follow(c, img)
	}
}
