package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Defaults of Config, Kafka's where Kafka has the key.
const (
	DefaultLagMax             = 30 * time.Second // replica.lag.time.max.ms
	DefaultFetchWaitMax       = 500 * time.Millisecond
	DefaultCheckpointInterval = 5 * time.Second
	DefaultRetentionInterval  = 5 * time.Minute
	DefaultCleanInterval      = 15 * time.Second // log.cleaner.backoff.ms
	DefaultCleanMemory        = 128 << 20        // log.cleaner.dedupe.buffer.size
	DefaultStrayAge           = 24 * time.Hour
	// DefaultCleanBytesPerSecond leaves most of a disk to those who wait for it; Kafka's log.cleaner.io.max.bytes.per.second
	// has no bound.
	DefaultCleanBytesPerSecond = 32 << 20
	// DefaultStrayFreeBytesMin leaves room to work in when a disk fills up with replicas that nobody asked to keep.
	DefaultStrayFreeBytesMin = 1 << 30
)

// Config of a Manager.
type Config struct {
	// NodeID is this broker's id.
	NodeID int32
	// Directories are the broker's log directories, at least one.
	Directories []Directory
	// BrokerEpoch returns the epoch of this broker's registration, -1 before it has one.
	BrokerEpoch func() int64
	// Listener names the listener on which brokers fetch from each other.
	Listener string
	// Dial connects to a broker; nil means TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Alter asks the active controller for other ISRs.
	Alter func(context.Context, *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error)
	// Trusted tells whether the metadata passed all its checks. While it did not, no replica is put away and no
	// stray is purged (I22). Nil means always.
	Trusted func() bool
	// LagMax is how long a follower may be behind before it is wished out of the ISR.
	LagMax time.Duration
	// FetchWaitMax is how long a leader may park a follower's fetch.
	FetchWaitMax time.Duration
	// FetchMemory limits the bytes that all fetchers together request at a time. Zero means 10 MiB for each fetcher.
	FetchMemory int64
	// CheckpointInterval is how often high watermarks are written to disk.
	CheckpointInterval time.Duration
	// RetentionInterval is how often old segments are looked for.
	RetentionInterval time.Duration
	// CleanInterval is how often compacted logs are looked at; CleanMemory bounds the bytes that the keys of one may take
	// while it is cleaned, CleanBytesPerSecond what is read and written for it.
	CleanInterval       time.Duration
	CleanMemory         int64
	CleanBytesPerSecond int64
	// StrayAge is how long a stray is kept.
	StrayAge time.Duration
	// StrayFreeBytesMin is the free space below which the oldest strays are purged before their time; negative for never.
	StrayFreeBytesMin int64
	// Past is the metadata that the last process left, for the names of replicas that the present one does not know; nil
	// if there is none. It is asked once, by the first Apply.
	Past func() *fsm.Image
	// Misplaced tells that Misplaced may have news; it does not block. Nil tells nobody.
	Misplaced func()
	// InventoryChanged tells that a report of the broker's inventory may be due; it does not block. Nil tells nobody.
	InventoryChanged func()
	// Static are the broker's own values for topic configs that are not set on the topic or the cluster.
	Static topicconfig.Static
	// Space returns the free bytes and all bytes of the disk under a directory; nil asks the operating system.
	Space func(dir string) (free, total int64, err error)
	// Log is the template of each log's options.
	Log    partlog.Options
	Logger hclog.Logger
}

func (c Config) withDefaults() Config {
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&c.LagMax, DefaultLagMax}, {&c.FetchWaitMax, DefaultFetchWaitMax}, {&c.CheckpointInterval, DefaultCheckpointInterval},
		{&c.RetentionInterval, DefaultRetentionInterval}, {&c.StrayAge, DefaultStrayAge},
		{&c.CleanInterval, DefaultCleanInterval},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
	if c.CleanMemory <= 0 {
		c.CleanMemory = DefaultCleanMemory
	}
	if c.CleanBytesPerSecond <= 0 {
		c.CleanBytesPerSecond = DefaultCleanBytesPerSecond
	}
	if c.StrayFreeBytesMin == 0 {
		c.StrayFreeBytesMin = DefaultStrayFreeBytesMin
	}
	if c.Space == nil {
		c.Space = stray.Space
	}
	if c.Past == nil {
		c.Past = func() *fsm.Image { return nil }
	}
	if c.Misplaced == nil {
		c.Misplaced = func() {}
	}
	if c.InventoryChanged == nil {
		c.InventoryChanged = func() {}
	}
	if c.Trusted == nil {
		c.Trusted = func() bool { return true }
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	return c
}

// Manager holds the replicas of this broker.
type Manager struct {
	cfg    Config
	logger hclog.Logger
	image  atomic.Pointer[fsm.Image]
	// applied is the image that every role stands by; image is one step ahead of it during Apply.
	applied atomic.Pointer[fsm.Image]
	// dirs are the log directories; which they are does not change.
	dirs      []*directory
	inventory inventoryTracker
	misplaced misplacedSet
	fetchers  *fetchers
	proposer  *proposer
	counters  counters
	// sending and receiving bound the replication of partitions that are being moved.
	sending, receiving throttle
	// broken has the directories that failed and are not yet taken offline, failures those that are. Both have room for all.
	broken   <-chan *directory
	failures chan DirectoryFailure
	// purgeWake has room for one: strays may have to be purged.
	purgeWake chan struct{}

	stop    context.CancelFunc
	running sync.WaitGroup

	// apply: owned by the goroutine that calls Apply. checkpointed are the high watermarks read at start, of partitions
	// not yet held. beginning tells that the first delta of a lineage is being applied. standsStill tells that the metadata is
	// not confirmed: no stray may be purged, and spared are the followers that would be cut. told is the generation of the
	// inventory that was last told of. starved waits for files.
	checkpointed       map[fsm.PartitionID]int64
	firstDelta         bool
	unconfirmed        bool
	paused             []*Partition
	notifiedGeneration uint64
	openRetries        openRetries

	mu sync.RWMutex
	// mu guards the following.
	partitions map[fsm.PartitionID]*Partition
	// unopened holds why a partition that the metadata gives us could not be opened. There may be a log of it.
	unopened map[fsm.PartitionID]error
	// sessions counts the open fetch sessions of each follower.
	sessions map[int32]int
	closed   bool
}

// Open prepares the log directories and starts the manager's goroutines. It holds no partition before Apply. The error is
// ErrStorage if the only directory fails, and a *DoubleReplicaError if a replica is in two of them.
func Open(cfg Config) (*Manager, error) {
	cfg = cfg.withDefaults()
	m := &Manager{
		cfg: cfg, logger: cfg.Logger, failures: make(chan DirectoryFailure, len(cfg.Directories)), purgeWake: make(chan struct{}, 1),
		partitions: map[fsm.PartitionID]*Partition{}, unopened: map[fsm.PartitionID]error{}, sessions: map[int32]int{},
	}
	if err := m.openDirectories(); err != nil {
		return nil, err
	}
	m.checkpointed = m.checkpointedHighs()
	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	m.fetchers = newFetchers(ctx, m)
	m.proposer = newProposer(m)
	m.running.Go(func() { m.proposer.run(ctx) })
	m.running.Go(func() { m.runMaintenance(ctx) })
	m.running.Go(func() { m.cleanLogs(ctx) })
	m.running.Go(func() { m.watchDirectories(ctx) })
	return m, nil
}

// Close stops fetching and closes every log cleanly, but those of directories that failed. The high watermarks are on
// disk when it returns.
func (m *Manager) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	m.mu.Unlock()
	m.stop()
	m.fetchers.wait()
	m.running.Wait()
	held := m.openPartitions()
	err := m.checkpoint()
	return errors.Join(err, closeAll(held))
}

// closersMax is how many logs are closed at the same time. Closing one waits for the disk several times and reads nothing,
// so that a disk takes many together in hardly more than the time of one.
const closersMax = 32

// bulkCloseMin is the number of changed logs from which a clean stop syncs the whole file system instead of each file.
const bulkCloseMin = 128

// closeAll closes logs side by side and waits for all; one that fails does not keep the others from it.
func closeAll(held []*Partition) error {
	var logs []*partlog.Log
	for _, p := range held {
		if p.dir.err() == nil {
			logs = append(logs, p.log)
		}
	}
	partlog.PrepareClose(logs, bulkCloseMin)
	errs := make(chan error, len(held))
	forEachParallel(closersMax, [][]*Partition{held}, func(p *Partition) { errs <- p.close() })
	close(errs)
	var all []error
	for err := range errs {
		all = append(all, err)
	}
	return errors.Join(all...)
}

// Abandon ends the manager's goroutines and writes nothing more, as a killed process does. Tests use it to see what a
// kill leaves behind.
func (m *Manager) Abandon() {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.stop()
	m.fetchers.wait()
	m.running.Wait()
}

// openPartitions lists the partitions of this moment.
func (m *Manager) openPartitions() []*Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	list := make([]*Partition, 0, len(m.partitions))
	for _, p := range m.partitions {
		list = append(list, p)
	}
	return list
}

// partition looks one up; its error is why this broker cannot serve it.
func (m *Manager) partition(id fsm.PartitionID) (*Partition, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	switch p, ok := m.partitions[id]; {
	case ok:
		return p, nil
	case m.closed:
		return nil, ErrClosed
	case m.unopened[id] != nil:
		return nil, m.unopened[id]
	default:
		return nil, fmt.Errorf("%s-%d: %w", id.Topic, id.Partition, ErrUnknownPartition)
	}
}

// newView gives partitions the view of this moment.
func (m *Manager) newView(s topicconfig.Settings) view {
	img := m.image.Load()
	return view{now: time.Now(), lag: m.cfg.LagMax, minISR: int(s.MinInSyncReplicas), member: func(id int32) (int64, bool) {
		b, ok := img.Broker(id)
		if !ok {
			return noEpoch, false
		}
		return b.Epoch, b.Active()
	}}
}

// logError logs a failure. That of a log has taken its directory offline by itself.
func (m *Manager) logError(what string, err error) { m.logger.Error(what, "error", err) }
