package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

// Numbers of requests around the pause of the controller.
const (
	queuedCalls  = 50
	racingCalls  = 60 // sent as the pause begins, so it catches them at every stage
	queueConns   = 5
	committedNew = 10 // topics that the next controller commits meanwhile
)

// The active controller is frozen with unread requests, another one takes over, and the first resumes. A request may
// take effect only if its response was success or "outcome unknown" (I21).
func TestPausedControllerRespondsCorrectly(t *testing.T) {
	t.Parallel()
	cluster := harness.Start(t, harness.Options{Brokers: 1})
	first := cluster.ActiveController()
	queue := newQueue(t, cluster.Node(first).Addresses[0])

	queue.ask("racing", racingCalls)
	harness.Eventually(t, patience, "the first requests that race with the pause get a response", func() error {
		if queue.answered() == 0 {
			return errors.New("none is")
		}
		return nil
	})
	cluster.Pause(first)
	queue.ask("queued", queuedCalls)
	harness.Eventually(t, patience, "every request is at the paused port", func() error {
		if sent := queue.sent.Load(); sent < racingCalls+queuedCalls {
			return fmt.Errorf("%d of %d were sent", sent, racingCalls+queuedCalls)
		}
		return nil
	})
	second := cluster.ActiveController()
	if second == first {
		t.Fatalf("%s is active though it is paused", first)
	}
	var meanwhile []string
	for i := range committedNew {
		meanwhile = append(meanwhile, createNext(t, cluster, fmt.Sprintf("meanwhile-%d", i), 1))
	}
	cluster.Resume(first)

	history := queue.answers()
	cluster.AwaitReady(first)
	cluster.AwaitAgreement(patience)
	view := viewOf(t, cluster.BootstrapServers()[0])
	for _, name := range meanwhile {
		if find(t, view, name).Outcome != records.Done {
			t.Errorf("topic %s, which %s committed, is gone", name, second)
		}
	}
	told := map[records.Outcome]int{}
	for _, op := range history {
		told[op.Outcome]++
		history = append(history, find(t, view, op.Name))
	}
	t.Logf("%s was paused and %s took over; the paused node's %d callers received %v",
		first, second, racingCalls+queuedCalls, told)
	if told[records.Unknown] > racingCalls+queuedCalls/2 {
		t.Errorf("callers with unread requests received no result: %v", told)
	}
	for _, v := range records.CheckTopics(history, patience) {
		t.Error(v)
	}
}

// find looks up a topic as the last operation of its history.
func find(t *testing.T, view *measure.View, name string) records.TopicOp {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	op := records.TopicOp{Name: name, Verb: records.Find, Outcome: records.Done, Call: time.Now().UnixNano()}
	topic, err := view.Topic(ctx, name)
	op.ID, op.Return = topic.TopicID, time.Now().UnixNano()
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		op.Outcome, op.ID = records.Refused, records.TopicID{}
	case err != nil:
		t.Fatalf("find %s: %v", name, err)
	}
	return op
}

// queue sends requests to one controller, without retries or redirects.
type queue struct {
	t       *testing.T
	conns   []*grpc.ClientConn
	sent    atomic.Int64 // requests that were handed to a connection
	waiting sync.WaitGroup

	// mu guards ops.
	mu  sync.Mutex
	ops []records.TopicOp
}

// newQueue opens the connections and uses each once, because a paused process cannot accept new ones.
func newQueue(t *testing.T, address string) *queue {
	t.Helper()
	q := &queue{t: t}
	for range queueConns {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStatsHandler(countSent{&q.sent}), grpc.WithDisableRetry(), grpc.WithNoProxy())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		if _, err := quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{}); err != nil {
			t.Fatal(err)
		}
		cancel()
		q.conns = append(q.conns, conn)
	}
	q.sent.Store(0)
	return q
}

// ask sends the given number of CreateTopics requests concurrently, without waiting.
func (q *queue) ask(prefix string, calls int) {
	for i := range calls {
		q.waiting.Go(func() { q.create(fmt.Sprintf("%s-%d", prefix, i), q.conns[i%len(q.conns)]) })
	}
}

func (q *queue) create(name string, conn *grpc.ClientConn) {
	ctx, cancel := context.WithTimeout(q.t.Context(), 2*patience)
	defer cancel()
	id := make([]byte, 16)
	_, _ = rand.Read(id) // it never fails
	op := records.TopicOp{Name: name, Verb: records.Create, Call: time.Now().UnixNano()}
	resp, err := controllerv1.NewAdminServiceClient(conn).CreateTopics(ctx, &controllerv1.CreateTopicsRequest{
		Context: &controllerv1.RequestContext{
			RequestId: id, TimeoutMs: patience.Milliseconds(),
			Cause: &metadatav1.Cause{Principal: "User:test", RequestKind: "CreateTopics"},
		},
		Topics: []*controllerv1.CreatableTopic{{Name: name, NumPartitions: 1, ReplicationFactor: 1}},
	})
	op.Return = time.Now().UnixNano()
	op.Outcome = refusal(err)
	if err == nil && len(resp.GetTopics()) == 1 {
		if op.Outcome = records.NotDone; resp.GetTopics()[0].GetError() == nil {
			op.Outcome = records.Done
			copy(op.ID[:], resp.GetTopics()[0].GetTopicId())
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ops = append(q.ops, op)
}

// answered returns the number of responses so far.
func (q *queue) answered() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.ops)
}

// answers waits for all responses.
func (q *queue) answers() []records.TopicOp {
	q.waiting.Wait()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ops
}

// refusal converts an error to an outcome. Only an explicit refusal proves that the request had no effect.
func refusal(err error) records.Outcome {
	for _, detail := range status.Convert(err).Details() {
		if e, ok := detail.(*controllerv1.Error); ok && e.GetCode() != controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN {
			return records.NotDone
		}
	}
	return records.Unknown
}

// countSent counts requests as gRPC hands them to a connection.
type countSent struct{ sent *atomic.Int64 }

func (countSent) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (countSent) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (countSent) HandleConn(context.Context, stats.ConnStats)                       {}
func (c countSent) HandleRPC(_ context.Context, s stats.RPCStats) {
	if _, ok := s.(*stats.OutPayload); ok {
		c.sent.Add(1)
	}
}
