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

// reopenInterval is how often the broker retries logs that it could not open for lack of file descriptors or space.
const reopenInterval = 5 * time.Second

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

func (o *opener) retryLater(id fsm.PartitionID) {
	if !slices.Contains(o.retries, id) {
		o.retries = append(o.retries, id)
	}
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
