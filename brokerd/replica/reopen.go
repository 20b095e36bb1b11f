package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// reopenInterval is how often the broker retries logs that it could not open for lack of file descriptors or space.
const reopenInterval = 5 * time.Second

// openRetries lists the replicas that Reopen retries. It is owned by the goroutine that calls Apply.
type openRetries struct {
	ids []fsm.PartitionID
	// tried is when the last attempt was made.
	tried time.Time
}

// outOfFiles reports whether the process or the system has run out of file descriptors. That is not a disk failure.
func outOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// hintFiles adds the current limit and the remedy to a "too many open files" error.
func hintFiles(err error) error {
	var limit syscall.Rlimit
	if !outOfFiles(err) || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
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
	if outOfFiles(err) {
		if _, missing := os.Stat(d.strays.PartitionDir(id)); errors.Is(missing, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", ErrUnreadable, hintFiles(err))
		}
	}
	return openFailed(d, err)
}

// Reopen retries the logs that could not be opened for lack of file descriptors or disk space. Call it
// periodically from the goroutine that calls Apply.
func (m *Manager) Reopen() {
	if len(m.openRetries.ids) == 0 || time.Since(m.openRetries.tried) < reopenInterval {
		return
	}
	img, ids := m.images.applied.Load(), m.openRetries.ids
	m.openRetries = openRetries{tried: time.Now()}
	for i, id := range ids {
		if len(m.openRetries.ids) > 0 { // the last attempt failed too, so postpone the others, and try them first
			m.openRetries.ids = slices.Concat(ids[i:], m.openRetries.ids)
			break
		}
		m.reopen(id, img)
	}
	m.fetchers.notify()
	m.notifyMisplaced()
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
