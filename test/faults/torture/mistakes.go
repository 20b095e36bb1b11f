package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// writableWithin is the promise under test: metadata can be written this soon after a mistake is corrected.
	writableWithin = 10 * time.Second
	// mistakeRecordsPerSecond is a light load. It only has to show that no mistake loses records.
	mistakeRecordsPerSecond = 200
)

// MistakeOptions configures RunMistakes.
type MistakeOptions struct {
	// Seed determines the mistakes, the roles of the nodes that they hit, and how long each lasts.
	Seed uint64
	// Count is the number of mistakes in the script. The first Skip of them are left out, to get to a failure sooner.
	Count, Skip int
	// Longest is the longest time until a mistake is corrected. Nine in ten last at most a tenth of it.
	Longest time.Duration
}

// mistakeRun is the state of RunMistakes.
type mistakeRun struct {
	*operatedCluster
	// writeLimit and healthLimit bound the time until metadata can be written and until all nodes are healthy.
	writeLimit, healthLimit time.Duration
	writes                  int
	// recoveries are the times from each correction to the next successful write.
	recoveries []time.Duration
}

// RunMistakes makes random operator mistakes, one at a time, on three quorum nodes and three brokers. It fails the test
// unless all of the following hold:
//
//   - Metadata can be written during a mistake that leaves a majority of the voters alone.
//   - Metadata can be written within 10 s of each correction.
//   - After each correction all nodes become ready with the same metadata, and all ISRs become full.
//   - At the end every acknowledged record can be read.
func RunMistakes(t testing.TB, o MistakeOptions) {
	t.Helper()
	r := newMistakeRun(t)
	checkRecords := r.startLoad()
	catalog, shuffler := r.catalog(), rand.New(rand.NewPCG(o.Seed, 0))
	for i := range o.Count {
		if i%len(catalog) == 0 { // every kind occurs once before any occurs again
			shuffler.Shuffle(len(catalog), func(a, b int) { catalog[a], catalog[b] = catalog[b], catalog[a] })
		}
		if i < o.Skip {
			continue
		}
		if err := r.try(i+1, catalog[i%len(catalog)], rand.New(rand.NewPCG(o.Seed, uint64(i+1))), o.Longest); err != nil {
			t.Fatalf("%v\nrepeat it with: make long SUITE=mistakes SEED=%d MISTAKES=%d ARGS=-skip-mistakes=%d",
				err, o.Seed, i+1, i)
		}
	}
	checkRecords()
	if n := len(r.recoveries); n > 0 {
		slices.Sort(r.recoveries)
		t.Logf("%d mistakes; time to the next write: median %v, maximum %v", n, r.recoveries[n/2], r.recoveries[n-1])
	}
}

func newMistakeRun(t testing.TB) *mistakeRun {
	t.Helper()
	r := &mistakeRun{operatedCluster: startOperatedCluster(t), writeLimit: writableWithin, healthLimit: patience}
	r.must(tortured.create(t.Context(), serviceAddresses(r.brokers), false))
	return r
}

// try makes one mistake, corrects it, and checks the recovery.
func (r *mistakeRun) try(number int, m mistake, random *rand.Rand, longest time.Duration) error {
	nodes := r.leaderFirst()
	leader := nodes[0]
	if !m.votersOnly && random.IntN(3) == 0 {
		nodes = r.brokers
	}
	order := random.Perm(len(nodes))
	s := scene{operatedCluster: r.operatedCluster, rand: random, node: nodes[order[0]], other: nodes[order[1]]}
	if random.IntN(10) > 0 {
		longest /= 10
	}
	lasts := time.Duration(random.Float64() * float64(longest)).Round(time.Millisecond)
	// Two healthy voters would hide a third that has not recovered. So half of the time one of them is killed at the
	// moment of the correction, and the next write needs the corrected node.
	var killed *service
	if !s.node.broker && random.IntN(2) == 0 {
		killed = nodes[order[2]]
	}
	r.t.Logf("%s mistake %d: %s on %s for %v (other node %s, leader %s, then a kill: %t)",
		time.Now().Format(time.TimeOnly), number, m.name, s.node.name, lasts, s.other.name, leader.name, killed != nil)

	correct := m.make(s)
	over := time.After(lasts)
	if !m.blocksWrites {
		if err := r.awaitWrite(); err != nil {
			return fmt.Errorf("during the mistake: %w", err)
		}
	}
	<-over
	correct()
	return r.checkRecovery(killed)
}

// checkRecovery checks the cluster after a correction. If killed is not nil, that voter is down until a write succeeds.
func (r *mistakeRun) checkRecovery(killed *service) error {
	corrected := time.Now()
	if killed != nil {
		killed.stop(syscall.SIGKILL)
	}
	if err := r.awaitWrite(); err != nil {
		return fmt.Errorf("after the correction: %w", err)
	}
	writable := time.Since(corrected).Round(time.Millisecond)
	r.recoveries = append(r.recoveries, writable)
	if killed != nil {
		killed.restart()
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), r.healthLimit)
	defer cancel()
	// The check has its own context, so that a timeout does not replace the reason in the last error.
	if err := await(ctx, "the cluster is healthy", func(context.Context) error { return r.checkHealthy(r.t.Context()) }); err != nil {
		return err
	}
	r.t.Logf("    writable after %v, healthy after %v", writable, time.Since(corrected).Round(time.Millisecond))
	return nil
}

// awaitWrite changes a topic config. Every attempt uses a new value, so a success always means a committed entry.
func (r *mistakeRun) awaitWrite() error {
	ctx, cancel := context.WithTimeout(r.t.Context(), r.writeLimit)
	defer cancel()
	return await(ctx, "metadata can be written", func(ctx context.Context) error {
		r.writes++
		return r.skiff(ctx, "config", "set", "topic", topicName, fmt.Sprintf("max.message.bytes=%d", 1<<20+r.writes))
	})
}

// startLoad starts producers and consumers. The returned function stops them and checks the records.
func (r *mistakeRun) startLoad() (check func()) {
	// Without this, a broker whose clock is behind would correctly reject records as coming from the future.
	r.must(r.skiff(r.t.Context(), "config", "set", "topic", topicName, "message.timestamp.after.max.ms=864000000"))
	work, err := newWorkload(serviceAddresses(r.brokers), topicName, partitions, mistakeRecordsPerSecond)
	r.must(err)
	r.t.Cleanup(work.close)
	working, stopWorking := context.WithCancel(r.t.Context())
	sending, stopSending := context.WithCancel(working)
	work.start(sending, working)
	return func() {
		defer stopWorking()
		stopSending()
		defer time.AfterFunc(patience, stopWorking).Stop()
		r.must(work.drained())
		read, err := records.ReadAll(working, serviceAddresses(r.brokers), topicName)
		r.must(err)
		if violations := records.Check(work.acked(), read); len(violations) > 0 {
			r.t.Errorf("%d violations, the first: %v", len(violations), violations[0])
		}
		r.t.Logf("%d records acknowledged, %d read", len(work.acked()), len(read))
	}
}
