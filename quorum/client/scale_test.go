package client_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/rpc/rpctest"
)

// BenchmarkHeartbeats runs 5,000 brokers that each send one heartbeat a second over their own TCP connection. The
// controller is either idle or saturated by 64 callers. One op is one second, so -benchtime 60x runs for a minute. See
// beatTimes for the reported latencies. No broker may be fenced.
func BenchmarkHeartbeats(b *testing.B) {
	for _, callers := range []int{0, 64} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) { benchmarkHeartbeats(b, 5_000, callers) })
	}
}

func benchmarkHeartbeats(b *testing.B, brokers, callers int) {
	q := rpctest.New(b, rpctest.Options{Nodes: 1})
	q.Lead(0)
	address := q.Node(0).Listen()
	f := newFleet(b, q.Node(0), brokers, func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})
	defer f.stop()
	f.start()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	var busy sync.WaitGroup
	var decisions atomic.Int64
	b.ResetTimer()
	begin := processTime(b)
	for i := range callers {
		busy.Go(func() {
			if err := decideUntil(ctx, f.node.Loop, fmt.Sprintf("busy-%d", i), &decisions); err != nil {
				f.fail(err)
			}
		})
	}
	f.measure(b.N)
	b.StopTimer()
	used := processTime(b) - begin
	b.ReportMetric(float64(decisions.Load())/float64(b.N), "decisions/op")
	b.ReportMetric(float64(used.Milliseconds())/float64(b.N), "cpu-ms/op")
	cancel()
	busy.Wait()
	reportHeartbeats(b, f)
}

// processTime returns the CPU time of this process, which includes both clients and server.
func processTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// decideUntil creates and deletes a topic in a loop and counts the requests.
func decideUntil(ctx context.Context, loop *active.Loop, topic string, done *atomic.Int64) error {
	create := &controllerv1.CreateTopicsRequest{
		Topics: []*controllerv1.CreatableTopic{{Name: topic, NumPartitions: 100, ReplicationFactor: 3}},
	}
	remove := &controllerv1.DeleteTopicsRequest{Topics: []*controllerv1.DeletableTopic{{Name: topic}}}
	for {
		created, _, err := active.Do(ctx, loop, controller.CreateTopics, create, nil, fsm.UUID{})
		if err == nil && created.GetTopics()[0].GetError() == nil {
			done.Add(1)
			_, _, err = active.Do(ctx, loop, controller.DeleteTopics, remove, nil, fsm.UUID{})
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case created.GetTopics()[0].GetError() != nil:
			return fmt.Errorf("%s was not created: %v", topic, created)
		}
		done.Add(1)
	}
}

func reportHeartbeats(b *testing.B, f *fleet) {
	b.Helper()
	fenced := 0
	for broker := range f.node.Image().Brokers() {
		if broker.Fenced {
			fenced++
		}
	}
	if counts := f.node.Loop.Status().Counts.Fencings; fenced > 0 || counts != [active.NumFencings]uint64{} {
		b.Errorf("%d brokers are fenced; fencings by reason: %v", fenced, counts)
	}
	var stamped, answered, late []time.Duration
	for _, br := range f.brokers {
		for _, t := range br.times {
			stamped, answered, late = append(stamped, t.stamped), append(answered, t.answered), append(late, t.late)
		}
	}
	if len(stamped) == 0 {
		b.Fatal("no heartbeat was measured")
	}
	b.ReportMetric(float64(len(stamped))/b.Elapsed().Seconds(), "heartbeats/s")
	for name, times := range map[string][]time.Duration{"stamped": stamped, "answered": answered, "late": late} {
		slices.Sort(times)
		for _, p := range []float64{50, 99, 99.9, 100} {
			at := min(int(float64(len(times))*p/100), len(times)-1)
			b.ReportMetric(float64(times[at].Microseconds())/1000, fmt.Sprintf("%s-p%g-ms", name, p))
		}
	}
}

// The test also checks the measurement: with a clock that blocks during a decision, it must report late heartbeats.
func TestHeartbeatsAreStampedWhileADecisionLasts(t *testing.T) {
	const decision = 3 * time.Second
	for name, waits := range map[string]bool{"stamped on arrival": false, "stamped after the decision": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// idle holds a token while no decision is running.
				idle, opts := make(chan struct{}, 1), rpctest.Options{Nodes: 1}
				idle <- struct{}{}
				if waits {
					opts.Now = func() time.Time {
						<-idle
						defer func() { idle <- struct{}{} }()
						return time.Now()
					}
				}
				longest := longestStamp(t, opts, func(*fsm.Image, *controller.Env, struct{}) controller.Decision[struct{}] {
					<-idle
					time.Sleep(decision)
					idle <- struct{}{}
					return controller.Decision[struct{}]{}
				})
				if late := longest >= decision-time.Second; late != waits || !waits && longest > 0 {
					t.Errorf("a heartbeat was stamped after %s", longest)
				}
			})
		})
	}
}

// longestStamp measures one broker during one decision.
func longestStamp(
	t *testing.T, opts rpctest.Options, decide func(*fsm.Image, *controller.Env, struct{}) controller.Decision[struct{}],
) (longest time.Duration) {
	t.Helper()
	q := rpctest.New(t, opts)
	defer q.Close()
	q.Lead(0)
	n := q.Node(0)
	f := newFleet(t, n, 1, func(ctx context.Context) (net.Conn, error) { return q.Dial(ctx, n.Addr) })
	defer f.stop()
	f.start()
	f.wg.Go(func() {
		if _, _, err := active.Do(f.ctx, n.Loop, decide, struct{}{}, nil, fsm.UUID{}); err != nil {
			f.fail(err)
		}
	})
	f.measure(3)
	for _, times := range f.brokers[0].times {
		longest = max(longest, times.stamped)
	}
	return longest
}
