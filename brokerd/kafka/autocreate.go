package kafka

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// autoCreateNamesMax bounds the number of topics being auto-created at once (I20).
	autoCreateNamesMax = 1_000
	// autoCreateTimeout bounds one attempt. The client's next request starts another.
	autoCreateTimeout = 15 * time.Second
	// autoCreateWait is the longest time that a request waits for an auto-created topic.
	autoCreateWait = 5 * time.Second
	// refusalPause prolongs a refused attempt to create an internal topic. Java's admin client repeats FindCoordinator
	// without a pause, and each attempt is a request to the controller.
	refusalPause = 100 * time.Millisecond
)

// autoCreator creates topics in the background, with at most one attempt in flight per name (Kafka's
// AutoTopicCreationManager).
type autoCreator struct {
	server *Server
	// running counts the goroutines; the server waits for them when it stops.
	running sync.WaitGroup

	// mu guards the following.
	mu      sync.Mutex
	stopped bool
	// creating maps each name in flight to a channel that is closed when the attempt finishes.
	creating map[string]chan struct{}
	// refusals maps an internal topic to the error of the last attempt to create it.
	refusals map[string]*controllerv1.Error
}

func newAutoCreator(s *Server) *autoCreator {
	return &autoCreator{server: s, creating: map[string]chan struct{}{}, refusals: map[string]*controllerv1.Error{}}
}

// TopicDefaults configures the topics that this broker creates automatically: num.partitions and
// default.replication.factor. A zero field selects the controller's default, as in Kafka.
type TopicDefaults struct{ NumPartitions, ReplicationFactor int32 }

// creatable describes a topic with these defaults.
func (d TopicDefaults) creatable(name string) *controllerv1.CreatableTopic {
	return &controllerv1.CreatableTopic{Name: name, NumPartitions: cmp.Or(d.NumPartitions, -1), ReplicationFactor: cmp.Or(d.ReplicationFactor, -1)}
}

// start begins creating topics and returns those that it started. It skips names that are already in flight or exceed
// the limit, and does not block.
func (a *autoCreator) start(topics []*controllerv1.CreatableTopic, c *call) []*controllerv1.CreatableTopic {
	taken := a.acquire(topics)
	if len(taken) == 0 {
		return nil
	}
	req := &controllerv1.CreateTopicsRequest{Context: c.quotaContext("AutoCreateTopics", autoCreateTimeout, math.MaxInt16), Topics: taken}
	go func() {
		defer a.running.Done()
		defer a.release(taken)
		defer a.server.panics.Recover("AutoCreateTopics")
		a.create(req)
	}()
	return taken
}

// inFlight reports, by name, which of the topics are being created.
func (a *autoCreator) inFlight(topics []*controllerv1.CreatableTopic) map[string]bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	names := map[string]bool{}
	for _, t := range topics {
		if _, ok := a.creating[t.GetName()]; ok {
			names[t.GetName()] = true
		}
	}
	return names
}

// create sends the request to the controller and logs failures. The client sees an unknown topic and retries.
func (a *autoCreator) create(req *controllerv1.CreateTopicsRequest) {
	ctx, cancel := context.WithTimeout(a.server.closing, autoCreateTimeout)
	defer cancel()
	resp, err := a.server.config.Controller.CreateTopics(ctx, req)
	if err != nil {
		a.server.limited.Warn("cannot auto-create topics",
			"topics", len(req.Topics), "first_topic", req.Topics[0].Name, "error", err)
		return
	}
	a.server.awaitMetadata(ctx, resp.GetMetadataOffset())
	for _, t := range resp.GetTopics() {
		if fsm.IsInternalTopic(t.GetName()) {
			a.mu.Lock()
			a.refusals[t.GetName()] = t.GetError()
			a.mu.Unlock()
		}
		if e := t.GetError(); e != nil && e.GetCode() != controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS {
			a.server.limited.Warn("controller rejected the auto-creation of a topic",
				"topic", t.GetName(), "error", a.refusalText(t.GetName(), e))
			if fsm.IsInternalTopic(t.GetName()) {
				sleep.For(ctx, refusalPause)
			}
		}
	}
}

// acquire marks topics as in flight and returns those that it marked. If there are any, the caller must call release
// and running.Done.
func (a *autoCreator) acquire(topics []*controllerv1.CreatableTopic) []*controllerv1.CreatableTopic {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped {
		return nil
	}
	var taken []*controllerv1.CreatableTopic
	for _, t := range topics {
		if _, busy := a.creating[t.GetName()]; busy || len(a.creating) >= autoCreateNamesMax {
			continue
		}
		a.creating[t.GetName()] = make(chan struct{})
		taken = append(taken, t)
	}
	if len(taken) > 0 {
		a.running.Add(1)
	}
	return taken
}

// release marks the attempts as finished and wakes their waiters.
func (a *autoCreator) release(topics []*controllerv1.CreatableTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range topics {
		close(a.creating[t.GetName()])
		delete(a.creating, t.GetName())
	}
}

// await waits for the current attempt to create a topic, for at most autoCreateWait.
func (a *autoCreator) await(ctx context.Context, name string) {
	a.mu.Lock()
	done, busy := a.creating[name]
	a.mu.Unlock()
	if !busy {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, autoCreateWait)
	defer cancel()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// stop rejects new attempts and waits for the running ones, which Server.closing cancels.
func (a *autoCreator) stop() {
	a.mu.Lock()
	a.stopped = true
	a.mu.Unlock()
	a.running.Wait()
}

// refusal returns the error of the last attempt to create an internal topic, or nil.
func (a *autoCreator) refusal(name string) *controllerv1.Error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.refusals[name]
}

// coordinatorTopicStatus explains to a client why __consumer_offsets or __transaction_state does not exist.
func (a *autoCreator) coordinatorTopicStatus(name string) string {
	e := a.refusal(name)
	if e == nil || e.GetCode() == controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS {
		return name + " is being created"
	}
	return "cannot create " + name + ": " + a.refusalText(name, e)
}

// refusalText returns the controller's message. If brokers are missing, it adds the key that asks for them.
func (a *autoCreator) refusalText(topic string, e *controllerv1.Error) string {
	if e.GetCode() != controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR {
		return e.GetMessage()
	}
	for b := range a.server.config.Image().Brokers() {
		if !b.AcceptsReplicas() {
			return e.GetMessage() + "; `skiff explain broker " +
				strconv.Itoa(int(b.ID)) + "` shows why that broker gets no replicas"
		}
	}
	key := "default.replication.factor"
	switch topic {
	case fsm.OffsetsTopic:
		key = "offsets.topic.replication.factor"
	case fsm.TransactionsTopic:
		key = "transaction.state.log.replication.factor"
	}
	return e.GetMessage() + "; start more brokers; only if the cluster is meant to be this small, lower " + key
}
