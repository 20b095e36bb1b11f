package transactions

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/test/harness/records"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first run")
	seeds     = flag.Uint64("seeds", 1, "number of runs in virtual time; they end at the first violation")
	// only selects one kind of fault. Package mutants sets it for each mutant.
	only = os.Getenv("SKIFF_TEST_FAULT")
)

const (
	sessionTimeout = 2 * time.Second
	// latency gives each request a duration. Otherwise a client that retries at once would stop the virtual clock.
	latency = 3 * time.Millisecond
	// disturbOneIn is the share of requests that the proxy disturbs.
	disturbOneIn = 8
)

// virtual is a cluster of three brokers in a synctest bubble. Clients and brokers connect through a proxy.
type virtual struct {
	*brokerdtest.Cluster
	t      *testing.T
	random *rand.Rand
	proxy  *Proxy
}

func newVirtual(t *testing.T, seed uint64, oneIn int, session time.Duration) *virtual {
	v := &virtual{t: t, random: rand.New(rand.NewPCG(seed, 0)), proxy: NewProxy(seed, oneIn)}
	v.Cluster = brokerdtest.NewWith(t, 1, 3, func(cfg *brokerd.Config) {
		cfg.OffsetsTopic.Partitions, cfg.TransactionsTopic.Partitions = 3, 3
		cfg.CleanInterval, cfg.LagMax = time.Second, 2*sessionTimeout
		cfg.Rack, cfg.HasRack, cfg.FollowerReads = fmt.Sprint("r", cfg.NodeID), true, seed%2 == 0
		direct, proxied := cfg.Dial, v.proxy.Wrap(cfg.Dial)
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if slices.Contains(cfg.Controllers, address) {
				return direct(ctx, address)
			}
			return proxied(ctx, address)
		}
	}, func(cfg *quorum.Config) { cfg.SessionTimeout = session })
	for _, from := range v.Brokers {
		v.Quorum.Net.Delay(from.Name, "client", latency)
		for _, to := range v.Brokers {
			v.Quorum.Net.Delay(from.Name, to.Name, latency)
		}
	}
	return v
}

func address(b *brokerdtest.Broker) string { return b.Name + ":9092" }

// rest waits for a random time between least and most.
func (v *virtual) rest(least, most time.Duration) {
	time.Sleep(least + time.Duration(v.random.Int64N(int64(most-least))))
}

// settle waits for full ISRs, and spreads the leaders again.
func (v *virtual) settle() {
	v.AwaitReady()
	v.Await("full ISRs", func() bool {
		for topic := range v.Image().Topics() {
			for _, p := range topic.Partitions() {
				if len(p.ISR) < len(p.Replicas) {
					return false
				}
			}
		}
		return true
	})
	client := v.Client()
	defer client.Close()
	if _, err := kadm.NewClient(client).ElectLeaders(v.t.Context(), kadm.ElectPreferredReplica, nil); err != nil {
		v.t.Logf("elect the preferred leaders: %v", err)
	}
}

// fault hits a broker or the quorum, and ends.
type fault struct {
	name   string
	inject func(v *virtual, b *brokerdtest.Broker)
}

var faults = []fault{
	{"kill", func(v *virtual, b *brokerdtest.Broker) {
		v.Crash(b)
		v.rest(0, 15*time.Second) // the others may compact several times
		v.Start(b)
	}},
	{"stop", func(v *virtual, b *brokerdtest.Broker) {
		if err := v.Terminate(b); err != nil {
			v.t.Errorf("stop %s: %v", b.Name, err)
		}
		v.Start(b)
	}},
	{"starve", func(v *virtual, b *brokerdtest.Broker) {
		end := v.proxy.Starve(address(b))
		v.rest(time.Second, 3*time.Second)
		v.Crash(b)
		end()
		v.rest(sessionTimeout, 2*sessionTimeout)
		v.Start(b)
	}},
	{"isolate", func(v *virtual, b *brokerdtest.Broker) {
		v.Isolate(b)
		v.rest(0, 3*sessionTimeout)
		v.Heal(b)
	}},
	{"pause", func(v *virtual, b *brokerdtest.Broker) {
		v.Quorum.Net.Pause(b.Name)
		v.rest(0, 3*sessionTimeout)
		v.Quorum.Net.Resume(b.Name)
	}},
	{"cut link", func(v *virtual, b *brokerdtest.Broker) {
		other := v.Brokers[int(b.ID)%len(v.Brokers)]
		v.Quorum.Net.Cut(b.Name, other.Name)
		v.rest(0, 3*sessionTimeout)
		v.Quorum.Net.Heal(b.Name, other.Name)
	}},
	{"kill the controller", func(v *virtual, _ *brokerdtest.Broker) {
		v.Quorum.Crash(v.Quorum.Nodes[0])
		v.rest(0, sessionTimeout)
		v.Quorum.Start(v.Quorum.Nodes[0])
	}},
	{"restore", func(v *virtual, _ *brokerdtest.Broker) {
		img := v.Image()
		v.DestroyQuorum()
		v.Restore(img)
		v.AwaitElected()
		v.Confirm()
	}},
}

func (v *virtual) options(seed uint64) Options {
	return Options{
		Name: "t", Seed: seed, Seeds: []string{address(v.Brokers[0]), address(v.Brokers[1]), address(v.Brokers[2])},
		Dial: v.proxy.Wrap(v.Quorum.Net.Host("client").Dial), Proxy: v.proxy,
		Versions: []Version{TV1, TV2}, Replicas: 3, Pause: 100 * time.Millisecond, Racks: []string{"r1", "r2", "r3"},
	}
}

// torture runs the workload while it injects the faults, one after the other.
func (v *virtual) torture(seed uint64, faults []fault) *Result {
	w, err := Start(v.t.Context(), v.options(seed))
	if err != nil {
		v.t.Fatal(err)
	}
	defer w.Close()
	began := time.Now()
	for _, f := range faults {
		v.rest(time.Second, 4*time.Second)
		b := v.Brokers[v.random.IntN(len(v.Brokers))]
		v.t.Logf("%v: %s, %s", time.Since(began).Round(time.Millisecond), f.name, b.Name)
		f.inject(v, b)
		if err := w.AwaitProgress(v.t.Context()); err != nil {
			v.t.Fatalf("%v\n%s", err, v.Describe())
		}
		v.settle()
	}
	return w.Finish(v.t.Context(), Everything()...)
}

// deal returns the faults of one run in a random order. A fault that is selected alone is repeated.
func (v *virtual) deal() (dealt []fault) {
	chosen := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return only != "" && f.name != only })
	if len(chosen) == 0 {
		v.t.Fatalf("SKIFF_TEST_FAULT is %q, which is not a fault", only)
	}
	for _, i := range v.random.Perm(len(faults)) {
		dealt = append(dealt, chosen[i%len(chosen)])
	}
	return dealt
}

// conclude fails the test at a violation. Package mutants looks for the word "anomaly", because a stall proves nothing.
func conclude(t *testing.T, seed uint64, violations []records.Violation) {
	t.Helper()
	for _, v := range violations {
		if v.Kind != Idle && v.Kind != Unfinished {
			t.Fatalf("\nseed %d breaks with an anomaly: %v", seed, v)
		}
		t.Error(v)
	}
}

// Package mutants runs this test with one safety rule removed at a time.
func TestTransactionsHaveNoAnomalyInVirtualTime(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: computes for ten seconds")
	}
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*seeds && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newVirtual(t, seed, disturbOneIn, sessionTimeout)
				result := v.torture(seed, v.deal())
				t.Log(result)
				conclude(t, seed, result.Violations)
			})
		})
	}
}
