package torture

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/localcluster/netns"
	"github.com/skiffmq/skiff/cmd/test/harness"
	"github.com/skiffmq/skiff/cmd/test/records"
)

// Stalled: the cluster made no progress although it had a majority, or a node did not restart.
const Stalled records.Kind = "stalled"

// Sizes of a run.
const (
	topicName       = "tortured"
	partitions      = 6
	replicas        = 3
	perSecond       = 3000
	diskLeast       = 256 << 20
	recordBytesMost = 256 // upper bound on the disk space of one record
	historyPatience = 30 * time.Second
)

// Options of a run.
type Options struct {
	// Seed of schedule and workload.
	Seed uint64
	// For is how long faults are injected.
	For time.Duration
	// PreviousLevelFor, if not 0, adds that much time of faults at the previous level of skiff.version, before For starts.
	// The run then also decodes the Raft log and the snapshots with the schema of their level.
	PreviousLevelFor time.Duration
	// AckedLeast is how many records must have been acknowledged before the run ends.
	AckedLeast int
	// Kinds lists the faults to inject. Empty means all that this machine supports.
	Kinds []Kind
	// StepsMax limits the number of steps at each level; 0 means no limit.
	StepsMax int
	// Secure turns on TLS, SASL and ACLs, renews all certificates every 10 s, and replaces the CA once.
	Secure bool
	// Durable gives the topic flush.messages=1, so that it must also survive a Blackout.
	Durable bool
	// Binary and Set are for the cluster, see harness.Options.
	Binary string
	Set    []string
}

// run holds the cluster, clients and checkers of one run.
type run struct {
	t       testing.TB
	options Options
	report  *Report
	system  *system
	work    *workload
	churn   *churn
	watch   *observer
	nemesis *nemesis
}

// Run starts a cluster, injects faults and returns the violations in a report. It fails the test only if the run cannot
// be set up.
func Run(t testing.TB, o Options) *Report {
	t.Helper()
	r := &run{t: t, options: o, report: newReport(o)}
	r.prepare()
	t.Cleanup(r.close)
	r.torture()
	r.report.finish()
	return r.report
}

// prepare starts the cluster and creates the clients.
func (r *run) prepare() {
	r.t.Helper()
	must := func(err error) {
		r.t.Helper()
		if err != nil {
			r.t.Fatal(err)
		}
	}
	dir := harness.NewDir(r.t)
	kinds := r.possible()
	var disks map[string]*harness.Disk
	if slices.ContainsFunc(kinds, func(k Kind) bool { return slices.Contains(diskKinds, k) }) {
		size := diskLeast + int64((r.options.For+r.options.PreviousLevelFor).Seconds())*perSecond*recordBytesMost
		disks = harness.MountDisks(r.t, dir, harness.Ext4, size, everyNode...)
	}
	r.report.Kinds = kinds
	wired := slices.ContainsFunc(kinds, func(k Kind) bool { return slices.Contains(networkKinds, k) })
	set := r.options.Set
	if r.options.Secure {
		set = slices.Concat(secureSettings, set)
	}
	var level int32
	if r.options.PreviousLevelFor > 0 {
		level = previousLevel
	}
	cluster := harness.Start(r.t, harness.Options{Dir: dir, Binary: r.options.Binary, Set: set, Namespaces: wired, Secure: r.options.Secure, Level: level})
	must(createTopic(r.t.Context(), cluster.BootstrapServers(), r.options.Durable, cluster.KafkaOptions()...))
	var err error
	r.system, err = newSystem(r.t.Context(), cluster, topicName, disks)
	must(err)
	r.work, err = newWorkload(cluster.BootstrapServers(), topicName, partitions, perSecond, r.workloadLogin(cluster)...)
	must(err)
	r.churn, err = newChurn(cluster.Controllers(), cluster.AdminTLS())
	must(err)
	r.watch = newObserver(r.system)
	r.nemesis = newNemesis(r.system, r.work, r.report.note(r.t.Logf))
}

// possible returns the fault kinds that this machine supports. It logs skipped kinds. In CI a missing tool is an error,
// because it can be installed.
func (r *run) possible() []Kind {
	r.t.Helper()
	kinds := r.options.Kinds
	if len(kinds) == 0 {
		kinds = slices.DeleteFunc(slices.Clone(everyKind), func(k Kind) bool { return k == Blackout && !r.options.Durable })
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
	r.churn.start(asking, r.options.Seed)
	r.watch.start(asking)
	rotated := make(chan error, 1)
	go func() { rotated <- r.rotateCertificates(ctx, asking.Done()) }()

	err := r.work.awaitProgress(ctx)
	schedule := NewSchedule(r.options.Seed, partitions, r.report.Kinds...)
	if err == nil && r.options.PreviousLevelFor > 0 {
		err = r.injectFaultsAtBothLevels(ctx, schedule)
	} else if err == nil {
		err = r.injectFaults(ctx, schedule, r.options.For)
	}
	if err == nil {
		err = r.work.awaitAcked(ctx, r.options.AckedLeast)
	}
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
	if told := r.work.drained(); told != nil && err == nil {
		r.report.found(records.Violation{Kind: records.Told, Detail: fmt.Sprintf("a producer: %v", told)})
	}
	r.stalled(<-rotated)
	r.check(ctx)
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
	r.stalled(r.system.awaitFullISR(ctx))
	acked := r.work.acked()
	reading, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	read, err := records.ReadAll(reading, r.system.cluster.BootstrapServers(), topicName, r.system.cluster.KafkaOptions()...)
	r.stalled(err)
	if err == nil {
		r.report.found(records.Check(acked, read)...)
		r.checkTails(ctx, read)
	}
	r.stalled(await(ctx, "all nodes agree on the metadata", func(context.Context) error {
		agreed, err := r.system.cluster.Agreement()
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

// createTopic creates the topic of the run.
func createTopic(ctx context.Context, seeds []string, durable bool, options ...kgo.Opt) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(seeds...))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	configs := map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}
	if durable {
		configs["flush.messages"] = kadm.StringPtr("1")
	}
	_, err = kadm.NewClient(cl).CreateTopic(ctx, partitions, replicas, configs, topicName)
	return err
}
