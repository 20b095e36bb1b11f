package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

// Stalled: the cluster made no progress although it had a majority, or a node did not restart.
const Stalled records.Kind = "stalled"

// Sizes of a run.
const (
	topicName       = "tortured"
	partitions      = 6
	replicas        = 3
	perSecond       = 3000
	diskLeast       = 320 << 20 // XFS needs 300 MiB
	recordBytesMost = 256       // upper bound on the disk space of one record
	historyPatience = 30 * time.Second
)

// Options of a run.
type Options struct {
	// Seed of schedule and workload.
	Seed uint64
	// For is how long faults are injected.
	For time.Duration
	// AckedLeast is how many records must have been acknowledged before the run ends.
	AckedLeast int
	// Kinds lists the faults to inject. Empty means all that this machine supports.
	Kinds []Kind
	// StepsMax limits the number of steps; 0 means no limit.
	StepsMax int
	// Secure turns on TLS, SASL and ACLs, renews all certificates every 10 s, and replaces the CA once.
	Secure bool
	// Durable gives the topic flush.messages=1, so that it must also survive a Blackout.
	Durable bool
	// Transactions adds the workload, the proxy and the checker of package transactions. It excludes Secure,
	// Blackhole and CutLink, because the proxy reads all requests and hides their senders.
	Transactions bool
	// Required lists keys of Report.Faults. A run with Transactions fails unless all have happened.
	Required []string
	// Set is for the cluster, see harness.Options.
	Set []string

	// script, if not nil, injects the faults instead of a schedule. Its nodes have namespaces and disks of their own.
	script func(*stage)
	// defaultTransactionTopics keeps Durable from applying to the topics of Transactions and to __consumer_offsets.
	defaultTransactionTopics bool
	// slowdown, if not 0, divides the rates of records and topic changes, so that several runs fit on a small machine.
	slowdown int
	// These replace the defaults if they are set: three nodes of each role, and ext4.
	controllers, brokers int
	fileSystem           string
}

// run holds the cluster, clients and checkers of one run.
type run struct {
	stage
	options Options
	report  *Report
	churn   *churn
	watch   *observer
	nemesis *nemesis
}

// Run starts a cluster, injects faults and returns the violations in a report. It fails the test only if the run cannot
// be set up.
func Run(t testing.TB, o Options) *Report {
	t.Helper()
	if o.Transactions {
		o.slowdown = transactionSlowdown
	}
	r := &run{stage: stage{t: t}, options: o, report: newReport(o)}
	r.prepare()
	t.Cleanup(r.close)
	r.torture()
	r.report.finish()
	return r.report
}

// prepare starts the cluster and creates the clients.
func (r *run) prepare() {
	r.t.Helper()
	o := r.options
	r.startCluster()
	seeds, admin, log := r.cluster.BootstrapServers(), r.cluster.KafkaOptions(), r.report.note(r.t.Logf)
	login := r.workloadLogin(r.cluster)
	var txns *transactional
	if o.Transactions {
		txns = r.startTransactions()
		admin, login = append(admin, txns.bypass()), append(login, txns.bypass())
	}
	for _, topic := range probed {
		r.must(topic.create(r.t.Context(), seeds, o.Durable, admin...))
	}
	var err error
	r.work, err = newWorkload(seeds, topicName, partitions, perSecond/max(o.slowdown, 1), login...)
	r.must(err)
	r.churn, err = newChurn(r.cluster.Controllers(), r.cluster.AdminTLS())
	r.must(err)
	r.watch = newObserver(r.system)
	client := probeClient(append(admin, kgo.SeedBrokers(seeds...)))
	r.examiner = newExaminer(&prober{round: client.round}, r.doctor(harness.Binary(r.t), o.Secure), log)
	r.nemesis = newNemesis(r.system, r.work, r.examiner, log)
	r.transactions, r.nemesis.transactions = txns, txns
}

// startCluster gives the nodes disks and namespaces if a fault needs them.
func (r *run) startCluster() {
	r.t.Helper()
	o, fileSystem := r.options, cmp.Or(r.options.fileSystem, harness.Ext4)
	if o.script == nil {
		r.report.Kinds = r.possible()
	} else {
		harness.NeedNamespaces(r.t)
		harness.NeedDisks(r.t, fileSystem)
	}
	needs := func(kinds []Kind) bool {
		return o.script != nil || slices.ContainsFunc(r.report.Kinds, func(k Kind) bool { return slices.Contains(kinds, k) })
	}
	cluster := harness.Options{
		Dir: harness.NewDir(r.t), Controllers: cmp.Or(o.controllers, pickMax), Brokers: cmp.Or(o.brokers, pickMax),
		Set: o.Set, Namespaces: needs(networkKinds), Secure: o.Secure,
	}
	if o.Secure {
		cluster.Set = slices.Concat(secureSettings, o.Set)
	}
	if o.Transactions {
		cluster.Set = slices.Concat(transactionSettings, o.Set)
	}
	if o.script == nil { // scripts keep the default, in which consumers read from the leader
		cluster.Racks, cluster.Set = racks, append([]string{harness.RackAwareSelector}, cluster.Set...)
	}
	var disks map[string]*harness.Disk
	if needs(diskKinds) {
		size := diskLeast + int64(o.For.Seconds())*perSecond*recordBytesMost
		disks = harness.MountDisks(r.t, cluster.Dir, fileSystem, size, nodeNames(cluster.Controllers, cluster.Brokers)...)
	}
	var err error
	r.system, err = newSystem(r.t.Context(), harness.Start(r.t, cluster), topicName, disks)
	r.must(err)
}

// nodeNames returns the names that `skiff up` gives to its nodes.
func nodeNames(controllers, brokers int) (names []string) {
	for i := range controllers {
		names = append(names, fmt.Sprint("c", i+1))
	}
	for i := range brokers {
		names = append(names, fmt.Sprint("b", i+1))
	}
	return names
}

// possible returns the fault kinds that this machine supports. It logs skipped kinds. In CI a missing tool is an error,
// because it can be installed.
func (r *run) possible() []Kind {
	r.t.Helper()
	kinds := r.options.Kinds
	if len(kinds) == 0 {
		kinds = slices.DeleteFunc(slices.Clone(everyKind), func(k Kind) bool {
			return k == Blackout && !r.options.Durable || k == Starve && !r.options.Transactions
		})
	}
	for _, k := range kinds {
		if !slices.Contains(everyKind, k) {
			r.t.Fatalf("unknown fault kind %q; valid kinds are %q", k, everyKind)
		}
	}
	if slices.Contains(kinds, KillAtSyscall) {
		if err := straceWorks(); err != nil && strict() {
			r.t.Fatalf("cannot inject faults of kind %q: %v", KillAtSyscall, err)
		} else if err != nil {
			kinds = r.without(kinds, KillAtSyscall, err)
		}
	}
	for _, kind := range slices.Clone(kinds) {
		var err error
		if slices.Contains(networkKinds, kind) {
			err = netns.Possible()
		}
		if err == nil && slices.Contains(diskKinds, kind) {
			err = harness.DisksPossible(harness.Ext4)
		}
		if err != nil && strict() && os.Geteuid() == 0 {
			r.t.Fatalf("cannot inject faults of kind %q: %v", kind, err)
		} else if err != nil {
			kinds = r.without(kinds, kind, err)
		}
	}
	return kinds
}

// without disables a fault kind and logs that.
func (r *run) without(kinds []Kind, kind Kind, err error) []Kind {
	r.t.Helper()
	r.t.Logf("cannot inject faults of kind %q: %v", kind, err)
	r.report.LeftOut = append(r.report.LeftOut, fmt.Sprintf("%s: %v", kind, err))
	return slices.DeleteFunc(slices.Clone(kinds), func(k Kind) bool { return k == kind })
}

func (r *run) close() {
	r.work.close()
	r.system.close()
	if err := r.churn.close(); err != nil {
		r.t.Error(err)
	}
}

// torture runs the workload under faults, and then checks the result.
func (r *run) torture() {
	ctx := r.t.Context()
	working, endWork := context.WithCancel(ctx)
	defer endWork()
	sending, endSending := context.WithCancel(working)
	defer endSending()
	asking, endAsking := context.WithCancel(working)
	defer endAsking()
	r.work.start(sending, working)
	r.churn.start(asking, r.options.Seed, lull*time.Duration(max(r.options.slowdown, 1)))
	r.watch.start(asking)
	r.examiner.start(asking)
	rotated := make(chan error, 1)
	go func() { rotated <- r.rotateCertificates(ctx, asking.Done()) }()

	err := r.inject(ctx)
	endSending()
	endAsking()
	if err != nil {
		endWork() // a stalled cluster may never respond
		r.report.found(records.Violation{Kind: Stalled, Detail: err.Error()})
		r.stalled(r.nemesis.restore(ctx))
	}
	stop := time.AfterFunc(patience, endWork)
	defer stop.Stop()
	r.churn.finish()
	r.report.examined(r.examiner.failures())
	if told := r.work.drained(); told != nil && err == nil {
		r.report.found(records.Violation{Kind: records.Told, Detail: fmt.Sprintf("a producer: %v", told)})
	}
	r.stalled(<-rotated)
	r.check(ctx)
	if r.options.Transactions {
		r.checkTransactions(ctx)
	}
}

// inject injects all faults of the run. The cluster is healthy before and after them.
func (r *run) inject(ctx context.Context) error {
	if err := errors.Join(r.work.awaitProgress(ctx), r.examiner.awaitHealthy(ctx)); err != nil {
		return err
	}
	var err error
	schedule := NewSchedule(r.options.Seed, partitions, r.report.Kinds...)
	schedule.aimed = r.options.Transactions
	switch {
	case r.options.script != nil:
		r.options.script(&r.stage)
		err = errors.Join(r.examiner.awaitHealthy(ctx), r.work.awaitProgress(ctx))
	default:
		err = r.injectFaults(ctx, schedule, r.options.For)
	}
	if err != nil {
		return err
	}
	return r.work.awaitAcked(ctx, r.options.AckedLeast)
}

// injectFaults continues the schedule for the time d.
func (r *run) injectFaults(ctx context.Context, schedule *Schedule, d time.Duration) error {
	steps, err := r.nemesis.run(ctx, schedule, time.Now().Add(d), r.options.StepsMax)
	r.report.Steps += steps
	return err
}

// check reads all records back and checks them. It reads as much as it can, so that a stalled run still shows data
// loss.
func (r *run) check(ctx context.Context) {
	r.stalled(r.awaitFullISR(ctx))
	acked := r.work.acked()
	reading, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	read, err := records.ReadAll(reading, r.cluster.BootstrapServers(), topicName, r.cluster.KafkaOptions()...)
	r.stalled(err)
	if err == nil {
		r.report.found(records.Check(acked, read)...)
		r.checkTails(ctx, read)
	}
	r.stalled(await(ctx, "all nodes agree on the metadata", func(context.Context) error {
		agreed, err := r.cluster.Agreement()
		r.report.Version, r.report.Digest = agreed.Version, agreed.Digest
		r.report.MetadataOffset, r.report.ControllerEpoch = agreed.MetadataOffset, agreed.ControllerEpoch
		return err
	}))
	if err := r.churn.findAll(ctx, r.system); err != nil {
		r.stalled(err)
	} else {
		r.report.found(records.CheckTopics(r.churn.history(), historyPatience)...)
	}
	watched, sightings := r.watch.violations()
	r.report.found(watched...)
	r.report.count(r, acked, read, sightings)
	if r.report.OK() { // otherwise a broker may be down
		r.report.SameRackBytes, _ = r.cluster.ConsumerBytes()
	}
}

// stalled records err as a Stalled violation.
func (r *run) stalled(err error) {
	if err != nil {
		r.report.found(records.Violation{Kind: Stalled, Detail: err.Error()})
	}
}

// checkTails checks the records that each consumer received.
func (r *run) checkTails(ctx context.Context, read []records.Read) {
	r.stalled(r.work.awaitRead(ctx, len(read)))
	for i, t := range r.work.tails {
		who := fmt.Sprintf("consumer %d", i)
		r.report.found(records.CheckSeen(who, t.Seen(), read)...)
		for _, err := range t.Errors() {
			r.report.found(records.Violation{Kind: records.Told, Detail: fmt.Sprintf("%s: %v", who, err)})
		}
	}
}

// topic describes a topic with three replicas.
type topic struct {
	name       string
	partitions int32
	minISR     int
}

// tortured is the topic of the workload. In fragile, a fault of any replica stops the writes, so the prober notices it.
var (
	tortured = topic{topicName, partitions, 2}
	fragile  = topic{"fragile", replicas, replicas}
)

func (t topic) create(ctx context.Context, seeds []string, durable bool, options ...kgo.Opt) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(seeds...))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	configs := map[string]*string{"min.insync.replicas": kadm.StringPtr(fmt.Sprint(t.minISR))}
	if durable {
		configs["flush.messages"] = kadm.StringPtr("1")
	}
	_, err = kadm.NewClient(cl).CreateTopic(ctx, t.partitions, replicas, configs, t.name)
	return err
}
