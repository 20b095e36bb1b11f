package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Default values for Config. They match Kafka's, unless noted or Kafka has no such setting.
const (
	DefaultLagMax             = 30 * time.Second // replica.lag.time.max.ms
	DefaultFetchWaitMax       = 500 * time.Millisecond
	DefaultCheckpointInterval = 5 * time.Second
	DefaultRetentionInterval  = 5 * time.Minute
	DefaultCleanInterval      = 15 * time.Second // log.cleaner.backoff.ms
	DefaultCleanMemory        = 128 << 20        // log.cleaner.dedupe.buffer.size
	DefaultStrayAge           = 24 * time.Hour
	// DefaultCleanBytesPerSecond leaves most of the disk's bandwidth to clients. Kafka's
	// log.cleaner.io.max.bytes.per.second is unlimited by default.
	DefaultCleanBytesPerSecond = 32 << 20
	// DefaultStrayFreeBytesMin keeps deleted replicas from filling the disk.
	DefaultStrayFreeBytesMin = 1 << 30
)

// Config configures a Manager.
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
	// Security holds the credentials for connections to leaders.
	Security wire.Security
	// Alter sends ISR proposals to the active controller.
	Alter func(context.Context, *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error)
	// Trusted reports whether the metadata passed validation. While it returns false, no replica is moved to stray/ and
	// no stray is deleted (I22). If it is nil, the metadata is always trusted.
	Trusted func() bool
	// LagMax is how long a follower may lag before the leader proposes to remove it from the ISR.
	LagMax time.Duration
	// FetchWaitMax is how long the leader may wait for new records before it responds to this broker's fetch.
	FetchWaitMax time.Duration
	// FetchMemory limits the bytes that all fetchers together request at a time. Zero means 10 MiB for each fetcher.
	FetchMemory int64
	// PlainBytesMax limits the size to which Append decompresses a batch. Zero means 128 MiB.
	PlainBytesMax int
	// CheckpointInterval is how often high watermarks are written to disk.
	CheckpointInterval time.Duration
	// RetentionInterval is how often expired segments are deleted.
	RetentionInterval time.Duration
	// CleanInterval is how often logs are checked for compaction. CleanMemory limits the size of the cleaner's key map,
	// and CleanBytesPerSecond its disk I/O.
	CleanInterval       time.Duration
	CleanMemory         int64
	CleanBytesPerSecond int64
	// StrayAge is how long a stray is kept.
	StrayAge time.Duration
	// StrayFreeBytesMin is the free space below which the oldest strays are deleted early. A negative value disables
	// that.
	StrayFreeBytesMin int64
	// Past returns the metadata that the previous process stored, or nil. The first Apply calls it once, for example to
	// find the names of topics that no longer exist.
	Past func() *fsm.Image
	// Misplaced, if not nil, is called when the result of Manager.Misplaced may have changed. It must not block.
	Misplaced func()
	// InventoryChanged, if not nil, is called when a new inventory report may be needed. It must not block.
	InventoryChanged func()
	// Static holds this broker's defaults for topic configs that are set neither on the topic nor on the cluster.
	Static topicconfig.Static
	// Space returns the free and total bytes of a directory's disk. If it is nil, the operating system is queried.
	Space   func(dir string) (free, total int64, err error)
	Journal JournalConfig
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

// Manager owns the replicas of this broker, like Kafka's ReplicaManager.
type Manager struct {
	cfg    Config
	logger hclog.Logger
	image  atomic.Pointer[fsm.Image]
	// applied is the image that all roles reflect. During Apply, image is one delta ahead of it.
	applied atomic.Pointer[fsm.Image]
	// dirs lists the log directories. The slice does not change after Open.
	dirs      []*directory
	inventory inventoryTracker
	misplaced misplacedSet
	fetchers  *fetchers
	proposer  *proposer
	repairs   *repairs
	counters  counters
	contacts  contacts
	removals  removals
	// transacting has the led partitions that may have open transactions as its keys.
	transacting sync.Map
	// sending and receiving throttle replication as leader and as follower.
	sending, receiving throttle
	// copiesOut and copiesIn pace the new replicas of reassignments, as leader and as follower.
	copiesOut, copiesIn *pacer
	// broken queues failed directories for watchDirectories, which forwards them to failures once their replicas are
	// stopped. Both channels have one slot for each directory.
	broken   <-chan *directory
	failures chan DirectoryFailure
	// purgeWake signals runMaintenance to check the strays.
	purgeWake chan struct{}
	// spaceChanges is space.changes of all directories.
	spaceChanges atomic.Int64
	// lastSettings is the latest result of settingsOf.
	lastSettings atomic.Pointer[topicSettings]
	// givenUp is the result of GivenUp. runMaintenance replaces it.
	givenUp atomic.Pointer[[]stray.Tail]

	stop    context.CancelFunc
	running sync.WaitGroup
	// largeTails is tailStore.large.
	largeTails chan func(context.Context)

	// The following fields are owned by the goroutine that calls Apply.
	//
	// checkpointed holds the high watermarks read at startup, until the logs are open.
	checkpointed map[fsm.PartitionID]int64
	// firstDelta is true while the first delta of a lineage is applied.
	firstDelta bool
	// continuesPast is false if the logs may have leader epochs of other metadata, for example after a restore.
	continuesPast bool
	// unconfirmed is true from a restore until its confirmation has been handled.
	unconfirmed bool
	// paused lists the followers that must not fetch until the restore is confirmed; see maybePause.
	paused []*Partition
	// notifiedGeneration is the inventory generation at the last call of notifyInventory.
	notifiedGeneration uint64
	openRetries        openRetries

	mu sync.RWMutex
	// mu guards the following.
	partitions map[fsm.PartitionID]*Partition
	// listed has the values of partitions in the order in which they were opened. If it is longer, it also has removed
	// ones. Its elements are never overwritten, so openPartitions can share it.
	listed []*Partition
	// unopened holds the error of each assigned replica that could not be opened.
	unopened map[fsm.PartitionID]error
	// sessions lists the open fetch sessions of each follower.
	sessions map[int32][]*FetchSession
	// losses waits for recordLosses. A partition adds at most one while its log is open.
	losses []loss
	closed bool
}

// Open prepares the log directories and starts the manager's goroutines. Logs are opened by the first Apply. Open
// returns ErrStorage if the only directory fails, and a *DoubleReplicaError if a replica exists in two directories.
func Open(cfg Config) (*Manager, error) {
	cfg = cfg.withDefaults()
	m := &Manager{
		cfg: cfg, logger: cfg.Logger, failures: make(chan DirectoryFailure, len(cfg.Directories)), purgeWake: make(chan struct{}, 1),
		largeTails: make(chan func(context.Context)), copiesOut: newPacer(), copiesIn: newPacer(),
		partitions: map[fsm.PartitionID]*Partition{}, unopened: map[fsm.PartitionID]error{}, sessions: map[int32][]*FetchSession{},
		repairs: &repairs{
			wake: make(chan struct{}, 1), unchecked: make(chan uncheckedRegion, uncheckedMax),
			due: map[fsm.PartitionID]offsetRange{}, copying: map[fsm.PartitionID]int64{},
		},
	}
	m.cfg.Log.Suspect = m.repairs.suspect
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
	m.running.Go(func() { m.runRepairs(ctx) })
	m.running.Go(func() { m.cleanLogs(ctx) })
	m.running.Go(func() { m.copyLargeTails(ctx) })
	m.running.Go(func() { m.watchIsolation(ctx) })
	m.running.Go(func() { m.watchDirectories(ctx) })
	for _, d := range m.online() {
		m.running.Go(func() { d.watchSpace(ctx) })
		m.running.Go(func() { m.runJournal(ctx, d) })
	}
	return m, nil
}

// Close stops replication, writes the high watermarks and closes all logs. Logs in online directories are marked clean,
// so the next start need not scan them.
//
// The goroutines stop first, so that no fetcher writes to a closing log and the checkpoint has a single writer.
func (m *Manager) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	m.mu.Unlock()
	m.stopGoroutines()
	held := m.openPartitions()
	err := m.checkpoint()
	return errors.Join(err, closeAll(held), m.closeJournals())
}

// closersMax is the number of logs that are closed in parallel. Closing a log mostly waits for fsync, and the file
// system combines concurrent syncs.
const closersMax = 32

// bulkCloseMin is the number of changed logs from which a clean stop syncs the whole file system instead of each file.
const bulkCloseMin = 128

// closeAll closes all logs, even if some fail, and returns their errors.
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

// Abandon stops the manager's goroutines without writing anything. Tests use it to simulate a crash.
func (m *Manager) Abandon() {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.stopGoroutines()
}

func (m *Manager) stopGoroutines() {
	m.stop()
	m.fetchers.wait()
	m.running.Wait()
	for _, d := range m.dirs {
		d.committer.stop()
	}
}

// openPartitions returns the open partitions, so that callers can iterate without holding mu. They must not change the list.
func (m *Manager) openPartitions() []*Partition {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.listed) > len(m.partitions) {
		m.listed = slices.DeleteFunc(slices.Clone(m.listed), func(p *Partition) bool { return m.partitions[p.id] != p })
	}
	return slices.Clip(m.listed)
}

// partition returns an open partition, or the reason why this broker cannot serve it.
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

// newView captures the current time and metadata for the leader's decisions.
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

// logError only logs. A storage error has already taken its directory offline where it occurred.
func (m *Manager) logError(what string, err error) { m.logger.Error(what, "error", err) }
