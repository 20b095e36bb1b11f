package main

import (
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/invariants"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// Options configure a run. Equal options give equal runs.
type Options struct {
	// Seed initializes all random generators.
	Seed uint64
	// Steps is the number of events before all faults end. If it is 0, Duration applies.
	Steps int
	// Duration is the virtual time before all faults end.
	Duration time.Duration
	// Controllers, Brokers and DataTopics give the size of the cluster.
	Controllers, Brokers, DataTopics int
	// Depth is the number of entries that may be in flight.
	Depth int
	// Session is the brokers' session timeout. Lag is replica.lag.time.max.ms.
	Session, Lag time.Duration
	// LagCheck is the time between a leader's checks of its followers.
	LagCheck time.Duration
	// LongSession applies while many brokers are silent.
	LongSession time.Duration
	// ProposeTimeout bounds the wait for one entry.
	ProposeTimeout time.Duration
	// Think is the mean pause of a client.
	Think time.Duration
	// Admins are clients that create, delete and describe topics.
	Admins int
	// Moves and Configs are the mean pauses between reassignments and between config changes; 0 disables them.
	Moves, Configs time.Duration
	// Deletes is the mean pause between DeleteRecords requests for a topic; 0 disables them.
	Deletes time.Duration
	// Elections is the mean pause between requests and disk reports that move leaders; 0 disables them. Leaders are
	// then also balanced after ten such pauses, and not after 5 minutes.
	Elections time.Duration
	// Outages makes half of all faults power failures of several brokers, or wiped followers.
	Outages bool
	// Restore ends the faults with the loss of the quorum, and a restore of an old snapshot. Set it with withRestore.
	Restore bool
	// Transactions replaces the plain producers and consumers with those of transactions and of a KIP-848 group.
	Transactions bool
	// Unclean allows unclean elections in topics with producers. After one, the partition is not checked for lost
	// records.
	Unclean bool
	// Durable sets log.flush.interval.messages=1 on all brokers.
	Durable bool
	// Directories is how many log directories a broker has.
	Directories int
	// Disk is the longest duration of one Raft replication round.
	Disk time.Duration
	// FaultMean is the mean time between faults; 0 disables faults.
	FaultMean time.Duration
	// SegmentBytes at which a log rolls.
	SegmentBytes int64
	// FetchBytes bounds what a follower copies in one fetch of a partition.
	FetchBytes int
	// Lossy drops one in this many messages; 0 drops nothing.
	Lossy int
	// BatchRecords bounds a metadata batch; 0 is the product's limit.
	BatchRecords int
	// Without lists the faults and activities to skip; see withoutMoves.
	Without map[int]bool
	// Plant is the deliberate bug of this run, if any.
	Plant Plant
}

// firstProductionSeed is above the seeds in which tests look for planted bugs and mutants.
const firstProductionSeed = 1000

// DefaultOptions derives the cluster size, workload and fault rate from a seed.
//
// From firstProductionSeed on, every fourth seed has the timers and the pipeline depth of production. The others may
// have a deeper pipeline. More faults outlast their timeouts, so more runs shrink an ISR or lose all of it.
func DefaultOptions(seed uint64) Options {
	rnd := rand.New(rand.NewPCG(seed, 0x0f))
	o := Options{
		Seed: seed, Duration: 90 * time.Second, Controllers: 3 + 2*rnd.IntN(2),
		Brokers: 3 + rnd.IntN(3), DataTopics: 1 + rnd.IntN(3),
		Session: 3 * time.Second, LongSession: 4 * time.Second, LagCheck: 2 * time.Second,
		Depth: 1, Lag: 4 * time.Second, ProposeTimeout: 5 * time.Second, Think: 100 * time.Millisecond,
		FaultMean: 1500 * time.Millisecond, SegmentBytes: 4096, FetchBytes: 1 << 20, Admins: 3, Disk: 3 * time.Millisecond,
	}
	if rnd.IntN(2) == 0 {
		o.Depth = 1 + rnd.IntN(4)
	}
	if rnd.IntN(4) == 0 {
		o.Lossy = 300
	}
	if rnd.IntN(4) == 0 { // a busy quorum on slow disks: several entries are in flight, and many requests share one
		o.Depth, o.Admins, o.Disk, o.Think, o.Duration = 4, 12, 60*time.Millisecond, 50*time.Millisecond, 45*time.Second
	}
	if rnd.IntN(3) == 0 {
		o.BatchRecords = 8
	}
	if rnd.IntN(2) == 0 { // a follower that is behind stays behind for a while
		o.FetchBytes = 300
	}
	if rnd.IntN(4) > 0 {
		o.Moves = time.Duration(1+rnd.IntN(4)) * time.Second
	}
	if rnd.IntN(4) > 0 {
		o.Configs, o.Unclean = time.Duration(1+rnd.IntN(4))*time.Second, rnd.IntN(8) == 0
	}
	o.Directories = 1 + rnd.IntN(3)
	if rnd.IntN(2) == 0 {
		o.Deletes = time.Duration(2+rnd.IntN(10)) * time.Second
	}
	o.Outages, o.Durable = rnd.IntN(4) == 0, rnd.IntN(3) == 0
	if seed >= firstProductionSeed && seed%4 == 0 {
		return o.asInProduction()
	}
	return o
}

// asInProduction returns the options with the product's default timers and limits.
func (o Options) asInProduction() Options {
	o.Session, o.LongSession = controller.DefaultSessionTimeout, controller.LongSessionTimeout
	o.Lag, o.LagCheck = replica.DefaultLagMax, replica.DefaultLagMax/replica.LagChecks
	o.Depth, o.ProposeTimeout, o.BatchRecords = raftstore.EntriesInFlight, active.DefaultProposeTimeout, 0
	return o
}

// withOutages returns the options of a run that spends its time on I24. It has no clients that create topics.
func (o Options) withOutages() Options {
	o.Outages, o.Unclean, o.FaultMean, o.Duration = true, false, 3*time.Second, 90*time.Second
	o.Controllers, o.Admins, o.Depth, o.Disk, o.Think = 3, 0, 1, 3*time.Millisecond, 200*time.Millisecond
	return o
}

// Sim is one run.
type Sim struct {
	opt     Options
	plant   Plant
	rnd     *rand.Rand
	agenda  agenda
	net     *network
	raft    *raft
	nodes   []*node
	brokers []*broker
	check   *checker
	// txns is nil in a run without transactions.
	txns     *txnChecker
	files    *vfs.FileBudget
	empty    *fsm.Image
	limits   controller.Limits
	defaults controller.Defaults

	// values counts the written records. moment is the logical clock of client histories.
	values uint64
	moment int64
	// names holds the topic names that admin clients use. A name is retired when its history is full.
	names, retired []*history
	named          int
	// operators reassign partitions and change configs. visitor sends the requests of targeted faults.
	operators []*operator
	visitor   *adminClient
	// quiet tells clients to stop.
	quiet bool
	// healed ends the faults.
	healed bool
	// interrupt is the reason code of the next decision that a failover cuts short, or empty.
	interrupt string

	step      int
	violation *Violation
	trace     trace
	stats     Stats
}

// Stats count the activity of a run, so that tests can reject a run that exercised too little.
type Stats struct {
	Steps                                int
	entries, faults                      int
	directories, twins                   int
	produced, acked, consumed            int
	followerReads                        int
	historiesChecked, undecided, excused int
	truncations, probes                  int
	deletions, wiped, recoveries         int
	// givenUp counts the acknowledged records that were lost, and strayed the last copies that were moved to stray/.
	givenUp, strayed int
	// commits counts the confirmed commits, and interrupted the faults between markers. fetched counts the checked
	// offsets, and assignments the partitions that members received.
	commits, interrupted, fetched, assignments int
	fencings                                   map[string]int
	adminOps                                   map[result]int
	// elections counts the new leaders by the kind of their election.
	elections map[string]int
	// petitions counts the operators' requests, by whether they got a response.
	petitions map[bool]int
	dropped   map[string]int
}

// New builds a cluster and plans its start, its clients and its faults.
func New(opt Options) *Sim {
	opt.leaveOut()
	s := &Sim{
		opt: opt, plant: opt.Plant, rnd: rand.New(rand.NewPCG(opt.Seed, 0x51)), files: vfs.NewFileBudget(1 << 16),
		limits: controller.DefaultLimits(), defaults: controller.KafkaDefaults(),
		stats: Stats{
			elections: map[string]int{}, petitions: map[bool]int{},
			adminOps: map[result]int{}, dropped: map[string]int{}, fencings: map[string]int{},
		},
	}
	s.agenda.now = epochStart
	s.trace.hash = fnv.New64a()
	if opt.BatchRecords > 0 {
		s.limits.MaxRecordsPerBatch = opt.BatchRecords
	}
	s.defaults.Topics = topicconfig.Static{"min.insync.replicas": "2", "unclean.leader.election.enable": s.plant.unclean()}
	if opt.Durable && s.plant != SkipFlush {
		s.defaults.Topics["log.flush.interval.messages"] = "1"
	}
	s.defaults.ReplicationFactor = int32(min(3, opt.Brokers))
	s.empty = genesis()
	s.check = newChecker(s, s.empty)
	s.net = newNetwork(s)
	s.net.lossy = opt.Lossy
	s.raft = &raft{s: s, unruly: opt.FaultMean > 0}
	s.populate()
	s.raft.watch()
	s.watchSessions()
	if opt.FaultMean > 0 {
		for i, f := range planFaults(opt.Seed, opt.Duration, opt.FaultMean) {
			if !opt.Without[i] {
				s.agenda.after(f.at, nil, func() { s.tracef("fault %d", i); s.inject(f) })
			}
		}
	}
	return s
}

func genesis() *fsm.Image {
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{0xc1}.String(),
		Lineage:   fsm.LineageID{Number: 1, UUID: fsm.UUID{0x11}}.Proto(), NextMetadataOffset: 1,
		Level: fsm.NewestLevel,
	})
	if err != nil {
		panic(err) // the arguments are constants
	}
	return img
}

// populate makes the procs and starts them.
func (s *Sim) populate() {
	index := 0
	make := func(name string) proc {
		index++
		return proc{name: name, index: index}
	}
	for i := range s.opt.Controllers {
		s.nodes = append(s.nodes, &node{proc: make(fmt.Sprintf("c%d", i+1)), s: s, id: int32(101 + i), snapshot: s.empty})
	}
	for i := range s.opt.Brokers {
		s.brokers = append(s.brokers,
			&broker{proc: make(fmt.Sprintf("b%d", i+1)), s: s, id: int32(i + 1), static: s.defaults.Topics.On(int32(i +
				1)), previousEpoch: -1, intactSince: 0, dirs: newDirs(int32(i+1), s.opt.Directories)})
	}
	for _, n := range s.nodes {
		n.boot()
	}
	for _, b := range s.brokers {
		b.boot()
	}
	for range 4 + s.opt.Admins/2 {
		s.names = append(s.names, s.newName())
	}
	for i := range s.opt.Admins {
		c := &adminClient{proc: make(fmt.Sprintf("admin%d", i+1)), s: s}
		c.start()
		c.loop()
	}
	s.visitor = &adminClient{proc: make("visitor"), s: s}
	s.visitor.start()
	if s.opt.Elections > 0 {
		s.requestElections()
	}
	s.operators = []*operator{s.newMover(make("mover")), s.newTuner(make("tuner"))}
	for _, o := range s.operators {
		o.start()
		if o.think > 0 {
			o.loop()
		}
	}
	if s.opt.Transactions {
		s.txns = newTxnChecker(s)
		s.populateTransactions(make)
		return
	}
	for i := range s.opt.DataTopics {
		s.populateTopic(fmt.Sprintf("data%d", i+1), make)
	}
}

func (s *Sim) populateTopic(topic string, make func(string) proc) {
	founder := &topicCreator{proc: make("founder of " + topic), s: s, topic: topic}
	founder.start()
	founder.loop()
	for j := range 2 {
		p := &producer{proc: make(fmt.Sprintf("producer%d of %s",
			j+1, topic)), s: s, topic: topic, last: map[fsm.PartitionID]int64{},
			sequence: map[fsm.PartitionID]int32{}, epoch: map[fsm.PartitionID]int32{}, left: map[fsm.UUID]bool{}}
		p.pid = int64(p.index)
		p.start()
		p.loop()
	}
	c := &consumer{proc: make("consumer of " + topic), s: s, topic: topic, offset: map[fsm.PartitionID]int64{}}
	c.start()
	c.loop()
	if s.opt.Deletes > 0 {
		s.deleteRecords(&c.proc, topic)
	}
}

// Run injects faults until Duration or Steps, ends them, waits for recovery and checks the final state. It returns the
// first violation, or nil.
func (s *Sim) Run() *Violation {
	end := int64(epochStart) + int64(s.opt.Duration)
	for s.violation == nil && (s.opt.Steps == 0 || s.step < s.opt.Steps) {
		if !s.runNext(end) {
			break
		}
	}
	if s.violation != nil {
		return s.violation
	}
	if s.opt.Restore {
		s.restore()
	}
	s.heal()
	s.recover()
	s.stats.Steps = s.step
	return s.violation
}

// runNext runs the next event. It returns false if no event is due before end.
func (s *Sim) runNext(end int64) bool {
	e, ok := s.agenda.next(end)
	if !ok {
		return false
	}
	s.step++
	if v := invariants.Catch(e.fn); v != nil {
		s.fail(v.Invariant, "%s", v.Detail)
	}
	return true
}

// recoveryTime is how long the cluster may take to recover after the last fault.
const recoveryTime = 90 * time.Second

// recover runs the clients briefly, stops them, and waits until the cluster is healthy.
func (s *Sim) recover() {
	s.runFor(5 * time.Second)
	s.quiet = true
	deadline := s.agenda.now + int64(recoveryTime)
	for s.violation == nil {
		s.runFor(time.Second)
		why := s.unhealthyReason()
		if why == "" {
			break
		}
		if s.agenda.now > deadline {
			s.fail(0, "the cluster did not recover in %s: %s", recoveryTime, why)
		}
	}
	s.runFor(30 * time.Second) // all requests have finished or timed out by then
	if s.violation == nil && s.txns != nil {
		s.txns.audit() // first, because a group that never settles also keeps its log growing
	}
	if s.violation == nil {
		s.audit()
	}
	if s.violation == nil {
		s.checkLinearizable()
	}
}

// runFor runs the simulation for d.
func (s *Sim) runFor(d time.Duration) {
	end := s.agenda.now + int64(d)
	for s.violation == nil && s.runNext(end) {
	}
}

// fail notes the first violation.
func (s *Sim) fail(invariant int, format string, args ...any) {
	if s.violation != nil {
		return
	}
	s.violation = &Violation{Invariant: invariant, Text: fmt.Sprintf(format, args...), Step: s.step, At: s.agenda.now}
	s.tracef("VIOLATION %s", s.violation)
}

func (s *Sim) between(lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(s.rnd.Int64N(int64(hi-lo)))
}

func (s *Sim) uuid() fsm.UUID {
	var u fsm.UUID
	for i := range u {
		u[i] = byte(s.rnd.Uint32())
	}
	return u
}

func (s *Sim) nodeByID(id int32) *node     { return s.nodes[id-101] }
func (s *Sim) brokerByID(id int32) *broker { return s.brokers[id-1] }

// trace keeps the most recent event lines, and a hash of all lines.
type trace struct {
	lines []string
	next  int
	hash  interface {
		io.Writer
		Sum64() uint64
	}
	// live, if set, gets every line at once.
	live io.Writer
}

// traceLines is how many trace lines are printed with a violation.
const traceLines = 300

func (s *Sim) tracef(format string, args ...any) {
	line := fmt.Sprintf("%9.4f #%d ", float64(s.agenda.now-epochStart)/1e9, s.step) + fmt.Sprintf(format, args...)
	_, _ = io.WriteString(s.trace.hash, line) // a hash cannot fail
	if s.trace.live != nil {
		_, _ = fmt.Fprintln(s.trace.live, line) // debug output only
	}
	if len(s.trace.lines) < traceLines {
		s.trace.lines = append(s.trace.lines, line)
		return
	}
	s.trace.lines[s.trace.next] = line
	s.trace.next = (s.trace.next + 1) % traceLines
}

// Trace returns the last lines, oldest first.
func (s *Sim) Trace() []string {
	return append(append([]string(nil), s.trace.lines[s.trace.next:]...), s.trace.lines[:s.trace.next]...)
}
