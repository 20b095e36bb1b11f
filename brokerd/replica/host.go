package replica

import (
	"cmp"
	"context"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// host is what a Partition needs from its broker. The partitions of a directory share one. Its fields never change.
type host struct {
	// newView supplies the time and the metadata for the leader's decisions.
	newView func(topicconfig.Settings) view
	// directoryState is view.directoryState.
	directoryState func(broker int32, directory fsm.UUID) (online, writable bool)
	// isolated is contacts.isolated. If it is nil, the leader never is.
	isolated func(*Partition) bool
	// requestFlush asks the directory's committer for a flush. It does not block. Partition.mu must be held.
	requestFlush func(*Partition)
	// flushLog gives a log its own fsync.
	flushLog func(*partlog.Log) error
	// positionChanged asks a follower's fetcher to check the partition before its next request. It does not block. It
	// is nil under a PartitionDriver.
	positionChanged func(fsm.PartitionID)
	// plainBytesMax is Config.PlainBytesMax.
	plainBytesMax int
	tails         tailStore
	// growth bounds the bytes that compression.type has added to record batches that wait for their write, because the
	// request budget does not cover them (I20). It is nil under a PartitionDriver.
	growth *semaphore.Weighted
	// transacting is Manager.transacting. It is nil under a PartitionDriver.
	transacting *sync.Map
	// logger and repairs are nil under a PartitionDriver.
	logger  hclog.Logger
	repairs *repairs
}

// newHost returns what the partitions in d share.
func (m *Manager) newHost(d *directory, largeTails chan<- func(context.Context)) *host {
	return &host{
		newView: m.images.newView, directoryState: m.images.directoryState, isolated: m.contacts.isolated,
		requestFlush:    d.committer.add,
		growth:          semaphore.NewWeighted(growthMax(m.cfg.PlainBytesMax)),
		flushLog:        func(l *partlog.Log) error { return d.journal.Flush(l) },
		positionChanged: m.fetchers.recheck,
		plainBytesMax:   m.cfg.PlainBytesMax, transacting: m.transacting, logger: m.logger, repairs: m.repairs,
		tails: tailStore{fs: cmp.Or[vfs.FS](m.cfg.Log.FS, vfs.OSFS{}), dir: filepath.Join(d.Path, stray.Dir), large: largeTails},
	}
}

// growthMax returns the size of host.growth for a value of host.plainBytesMax.
func growthMax(plainBytes int) int64 { return int64(cmp.Or(plainBytes, plainBytesMax) / 4) }
