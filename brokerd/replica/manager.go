package replica

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/disk"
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
		{&c.LagMax, DefaultLagMax}, {&c.FetchWaitMax, DefaultFetchWaitMax},
		{&c.CheckpointInterval, DefaultCheckpointInterval},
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
		c.Space = disk.Space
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

// Manager owns the replicas of this broker, like Kafka's ReplicaManager. It applies metadata and takes requests. The
// rest is the work of its parts, and none of them can reach the Manager. Its fields do not change after Open.
type Manager struct {
	cfg    Config
	logger hclog.Logger

	// The state that the other parts share.
	images     *images
	partitions *partitionSet
	dirs       *directories
	counters   *counters
	// transacting has the led partitions that may have open transactions as its keys.
	transacting *sync.Map

	// Replication.
	contacts    *contacts
	throttles   *throttles
	proposer    *proposer
	fetchServer *fetchServer
	fetchers    *fetchers

	// Logs and disks.
	strays    *strayKeeper
	repairs   *repairs
	misplaced *misplacedSet
	opener    *opener
	inventory *inventory
	restore   *restore
	watcher   *directoryWatcher
	upkeep    *upkeep
	cleaner   *cleaner

	stop    context.CancelFunc
	running sync.WaitGroup
}

// Open prepares the log directories and starts the manager's goroutines. Logs are opened by the first Apply. Open
// returns ErrStorage if the only directory fails, and a *DoubleReplicaError if a replica exists in two directories.
func Open(cfg Config) (*Manager, error) {
	cfg = cfg.withDefaults()
	counters := &counters{}
	dirs, err := openDirectories(cfg, counters)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	m := &Manager{
		cfg: cfg, logger: cfg.Logger, stop: stop, dirs: dirs, counters: counters, transacting: &sync.Map{},
		images: &images{trusted: cfg.Trusted, static: cfg.Static, lagMax: cfg.LagMax}, partitions: newPartitionSet(),
	}
	m.strays = &strayKeeper{
		self: cfg.NodeID, age: cfg.StrayAge, freeBytesMin: cfg.StrayFreeBytesMin,
		images: m.images, partitions: m.partitions, dirs: dirs, logger: m.logger,
		inventoryChanged: cfg.InventoryChanged, wake: make(chan struct{}, 1),
	}
	m.assembleReplication(ctx)
	m.assembleStorage()
	largeTails := make(chan func(context.Context))
	for _, d := range dirs.all {
		d.host = m.newHost(d, largeTails)
	}
	for _, run := range []func(context.Context){
		m.proposer.run, m.upkeep.run, m.repairs.run, m.cleaner.run, m.contacts.watchIsolation, m.watcher.run,
	} {
		m.running.Go(func() { run(ctx) })
	}
	m.running.Go(func() { copyLargeTails(ctx, largeTails) })
	for _, d := range dirs.online() {
		m.running.Go(func() { d.watchSpace(ctx) })
		m.running.Go(func() { d.runJournal(ctx) })
	}
	return m, nil
}

// assembleReplication creates the parts that move records between brokers. The fetchers run until ctx ends.
func (m *Manager) assembleReplication(ctx context.Context) {
	cfg := &m.cfg
	m.contacts = &contacts{
		self: cfg.NodeID, fetchWaitMax: cfg.FetchWaitMax, images: m.images, partitions: m.partitions, logger: m.logger,
	}
	m.proposer = newProposer(controllerLink{cfg.NodeID, cfg.BrokerEpoch, cfg.Alter}, m.images, m.counters, m.logger)
	m.throttles = &throttles{self: cfg.NodeID, images: m.images, copiesOut: newPacer(), copiesIn: newPacer()}
	m.fetchServer = &fetchServer{
		lagMax: cfg.LagMax, fetchWaitMax: cfg.FetchWaitMax, sessions: map[int32][]*Session{},
		images: m.images, partitions: m.partitions, contacts: m.contacts, throttles: m.throttles, proposer: m.proposer,
	}
	m.fetchers = newFetchers(ctx, &fetcherConfig{
		self: cfg.NodeID, brokerEpoch: cfg.BrokerEpoch, listener: cfg.Listener, dial: cfg.Dial, security: cfg.Security,
		waitMax: cfg.FetchWaitMax, memory: cfg.FetchMemory, fetchWait: m.contacts.fetchWait,
		oneDirectory: len(m.dirs.all) == 1, spaceChanges: &m.dirs.spaceChanges, purgeSoon: m.strays.purgeSoon,
		images: m.images, partitions: m.partitions, throttles: m.throttles, counters: m.counters, logger: m.logger,
	})
}

// assembleStorage creates the parts that open, repair, report and shrink the logs.
func (m *Manager) assembleStorage() {
	cfg := &m.cfg
	m.repairs = &repairs{
		controller: m.proposer.controller, images: m.images, partitions: m.partitions, purgeSoon: m.strays.purgeSoon,
		logger: m.logger, wake: make(chan struct{}, 1), unchecked: make(chan uncheckedRegion, uncheckedMax),
		due: map[fsm.PartitionID]offsetRange{}, copying: map[fsm.PartitionID]int64{},
	}
	m.misplaced = &misplacedSet{oneDirectory: len(m.dirs.all) == 1, onChange: cfg.Misplaced}
	m.opener = &opener{
		self: cfg.NodeID, log: cfg.Log, images: m.images, partitions: m.partitions, dirs: m.dirs, logger: m.logger,
		misplaced: m.misplaced, purgeSoon: m.strays.purgeSoon, checkpointed: m.dirs.checkpointedHighs(),
	}
	m.opener.log.Suspect = m.repairs.suspect
	m.inventory = &inventory{
		self: cfg.NodeID, images: m.images, partitions: m.partitions, dirs: m.dirs, onChange: cfg.InventoryChanged,
	}
	m.restore = &restore{self: cfg.NodeID, dirs: m.dirs, startFetching: m.fetchers.assign, logger: m.logger}
	m.watcher = &directoryWatcher{
		dirs: m.dirs, partitions: m.partitions, stopFetching: m.fetchers.release,
		failures: make(chan DirectoryFailure, len(m.dirs.all)),
	}
	m.upkeep = &upkeep{
		lagMax: cfg.LagMax, checkpointInterval: cfg.CheckpointInterval, retentionInterval: cfg.RetentionInterval,
		images: m.images, partitions: m.partitions, dirs: m.dirs, strays: m.strays, proposer: m.proposer,
		logger: m.logger,
	}
	m.cleaner = &cleaner{
		self: cfg.NodeID, interval: cfg.CleanInterval, memory: cfg.CleanMemory, bytesPerSecond: cfg.CleanBytesPerSecond,
		images: m.images, partitions: m.partitions, counters: m.counters, logger: m.logger,
	}
}

// Close stops replication, writes the high watermarks and closes all logs. Logs in online directories are marked clean,
// so the next start need not scan them.
//
// The goroutines stop first, so that no fetcher writes to a closing log and the checkpoint has a single writer.
func (m *Manager) Close() error {
	if !m.partitions.markClosed() {
		return nil
	}
	m.stopGoroutines()
	held := m.partitions.all()
	err := m.upkeep.checkpoint()
	return errors.Join(err, closeAll(held), m.dirs.closeJournals())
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
	m.partitions.markClosed()
	m.stopGoroutines()
}

func (m *Manager) stopGoroutines() {
	m.stop()
	m.fetchers.wait()
	m.running.Wait()
	for _, d := range m.dirs.all {
		d.committer.stop()
	}
}

// signal wakes the reader of a channel with one slot. It does not block.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// logIfError only logs. A storage error has already taken its directory offline where it occurred.
func logIfError(logger hclog.Logger, what string, err error) {
	if err != nil {
		logger.Error(what, "error", err)
	}
}
