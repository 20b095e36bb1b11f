package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// reopenInterval is how often logs are tried again for which no file could be opened.
const reopenInterval = 5 * time.Second

// openRetries are the replicas whose logs could not be opened because too many files were open. apply: owned by the goroutine that
// calls Apply.
type openRetries struct {
	ids []fsm.PartitionID
	// tried is when the last attempt was made.
	tried time.Time
}

// outOfFiles tells whether an error says that too many files are open, in this process or in the system. That says nothing of the
// disk, nor of the log.
func outOfFiles(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// hintFiles adds to such an error how many files there may be, and what to do.
func hintFiles(err error) error {
	var limit syscall.Rlimit
	if !outOfFiles(err) || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return err
	}
	return fmt.Errorf("%w: this process may have %d open; start it with a higher limit (`ulimit -n`, or LimitNOFILE= of its service); it is tried again every %s",
		err, limit.Cur, reopenInterval)
}

// notOpened is the error of a log that did not open. One that was never begun, for want of files, is not told as lost: what is lost
// is never begun anew.
func notOpened(d *directory, id fsm.PartitionID, err error) error {
	if outOfFiles(err) {
		if _, missing := os.Stat(d.strays.PartitionDir(id)); errors.Is(missing, fs.ErrNotExist) {
			return fmt.Errorf("%w: %w", ErrUnreadable, hintFiles(err))
		}
	}
	return openFailed(d, err)
}

// Reopen tries again to open logs for which no file could be opened. It is called again and again, on the goroutine that calls
// Apply.
func (m *Manager) Reopen() {
	if len(m.openRetries.ids) == 0 || time.Since(m.openRetries.tried) < reopenInterval {
		return
	}
	img, ids := m.applied.Load(), m.openRetries.ids
	m.openRetries = openRetries{tried: time.Now()}
	for i, id := range ids {
		if len(m.openRetries.ids) > 0 { // there is still none
			m.openRetries.ids = append(m.openRetries.ids, ids[i:]...)
			break
		}
		m.reopen(id, img)
	}
	m.fetchers.notify()
	m.notifyMisplaced()
	m.cfg.InventoryChanged()
}

// reopen gives a replica the role that it has by the metadata, unless it got one meanwhile or is ours no more.
func (m *Manager) reopen(id fsm.PartitionID, img *fsm.Image) {
	topic, known := img.Topic(id.Topic)
	p, exists := img.Partition(id)
	if _, err := m.partition(id); err == nil || !known || !exists || !slices.Contains(p.Replicas, m.cfg.NodeID) {
		return
	}
	c := fsm.LocalPartition{Topic: id.Topic, Name: topic.Name(), Partition: id.Partition, Old: &p, New: &p, NewLeaderEpoch: true}
	if p.Leader == m.cfg.NodeID {
		m.lead(c, img)
	} else {
		m.follow(c, img)
	}
}
