package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness/records"
)

// Settings of the clients that create and delete topics.
const (
	churners     = 3
	churnNames   = 5
	churnTimeout = 5 * time.Second
)

// churn creates and deletes topics with a few shared names, and records the results.
type churn struct {
	clients []*client.Client
	began   time.Time
	running sync.WaitGroup

	// mu guards ops.
	mu  sync.Mutex
	ops []records.TopicOp
}

func newChurn(controllers []string, certificate *tlsfiles.Store) (*churn, error) {
	c := &churn{began: time.Now()}
	for i := range churners {
		// Each client starts at a different node, so that some of them need a redirect.
		known := slices.Concat(controllers[i%len(controllers):], controllers[:i%len(controllers)])
		one, err := client.New(client.Config{Controllers: known, TLS: certificate})
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.clients = append(c.clients, one)
	}
	return c, nil
}

// start runs the clients until ctx is done. pause is the mean time between two requests of a client.
func (c *churn) start(ctx context.Context, seed uint64, pause time.Duration) {
	for i := range c.clients {
		c.running.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(100+i)))
			for ctx.Err() == nil {
				c.askOnce(i, rng)
				rest(ctx, time.Duration(rng.Int64N(int64(2*pause))))
			}
		})
	}
}

// finish waits for the last answers.
func (c *churn) finish() { c.running.Wait() }

func (c *churn) close() error {
	var errs []error
	for _, one := range c.clients {
		errs = append(errs, one.Close())
	}
	return errors.Join(errs...)
}

// history is all operations so far.
func (c *churn) history() []records.TopicOp {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.ops)
}

func (c *churn) now() int64 { return int64(time.Since(c.began)) }

// askOnce creates or deletes one topic. It has its own deadline, so that the end of the run does not add unknown
// outcomes.
func (c *churn) askOnce(i int, rng *rand.Rand) {
	ctx, cancel := context.WithTimeout(context.Background(), churnTimeout)
	defer cancel()
	op := records.TopicOp{Client: i, Name: fmt.Sprintf("churn-%d", rng.IntN(churnNames)), Verb: records.Create}
	context := requestContext(rng)
	op.Call = c.now()
	if rng.IntN(2) == 0 {
		op.Outcome, op.ID = create(ctx, c.clients[i], context, op.Name)
	} else {
		op.Verb = records.Delete
		op.Outcome = remove(ctx, c.clients[i], context, op.Name)
	}
	op.Return = c.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ops = append(c.ops, op)
}

func requestContext(rng *rand.Rand) *controllerv1.RequestContext {
	id := make([]byte, 16)
	for i := range id {
		id[i] = byte(rng.Uint32())
	}
	return &controllerv1.RequestContext{
		RequestId: id, TimeoutMs: churnTimeout.Milliseconds(),
		Cause: &metadatav1.Cause{Principal: "User:torture", RequestKind: "churn"},
	}
}

func create(ctx context.Context, c *client.Client, rc *controllerv1.RequestContext, name string) (records.Outcome, records.TopicID) {
	resp, err := c.CreateTopics(ctx, &controllerv1.CreateTopicsRequest{
		Context: rc, Topics: []*controllerv1.CreatableTopic{{Name: name, NumPartitions: 1, ReplicationFactor: 2}},
	})
	if err != nil || len(resp.GetTopics()) != 1 {
		return outcome(err), records.TopicID{}
	}
	t := resp.GetTopics()[0]
	return topicOutcome(t.GetError()), records.TopicID(padded(t.GetTopicId()))
}

func remove(ctx context.Context, c *client.Client, rc *controllerv1.RequestContext, name string) records.Outcome {
	resp, err := c.DeleteTopics(ctx,
		&controllerv1.DeleteTopicsRequest{Context: rc, Topics: []*controllerv1.DeletableTopic{{Name: name}}})
	if err != nil || len(resp.GetTopics()) != 1 {
		return outcome(err)
	}
	return topicOutcome(resp.GetTopics()[0].GetError())
}

// padded converts b to an id. A malformed id matches no real one.
func padded(b []byte) (id [16]byte) {
	copy(id[:], b)
	return id
}

// outcome converts a request-level error to an outcome.
func outcome(err error) records.Outcome {
	var e *client.Error
	if !errors.As(err, &e) || e.Code == controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN {
		return records.Unknown
	}
	return records.NotDone
}

// topicOutcome converts the error of one topic to an outcome.
func topicOutcome(e *controllerv1.Error) records.Outcome {
	switch {
	case e == nil:
		return records.Done
	case e.GetCode() == controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS,
		e.GetCode() == controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION:
		return records.Refused
	case e.GetCode() == controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN:
		return records.Unknown
	default:
		return records.NotDone
	}
}

// findAll looks up every name on every broker, as the last operations of the history.
func (c *churn) findAll(ctx context.Context, s *system) error {
	for i, node := range s.ofRole(localcluster.Broker) {
		for n := range churnNames {
			op := records.TopicOp{Client: churners + i, Name: fmt.Sprintf("churn-%d",
				n), Verb: records.Find, Outcome: records.Done, Call: c.now()}
			topic, err := s.views[node.Name].Topic(ctx, op.Name)
			op.Return, op.ID = c.now(), topic.TopicID
			switch {
			case errors.Is(err, kerr.UnknownTopicOrPartition):
				op.Outcome, op.ID = records.Refused, records.TopicID{}
			case err != nil:
				return fmt.Errorf("find %s on %s: %w", op.Name, node.Name, err)
			}
			c.mu.Lock()
			c.ops = append(c.ops, op)
			c.mu.Unlock()
		}
	}
	return nil
}
