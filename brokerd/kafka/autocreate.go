package kafka

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/skiffmq/skiff/brokerd/group"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// autoCreateNamesMax bounds the topics that are being created at once on behalf of clients (I20).
	autoCreateNamesMax = 1_000
	// autoCreateTimeout ends one attempt; the client asks again anyway.
	autoCreateTimeout = 15 * time.Second
	// autoCreateWait is how long a client that cannot do without a topic waits for it.
	autoCreateWait = 5 * time.Second
)

// autoCreator creates topics that clients asked for, in the background, each name at most once at a time
// (Kafka's AutoTopicCreationManager).
type autoCreator struct {
	server *Server
	// running counts the goroutines; the server waits for them when it stops.
	running sync.WaitGroup

	// mu guards the following.
	mu      sync.Mutex
	stopped bool
	// creating holds the names in flight, each with a channel that is closed when it is no longer.
	creating map[string]chan struct{}
	// offsetsRefusal is the error of the last attempt to create __consumer_offsets, or nil.
	offsetsRefusal *controllerv1.Error
}

// newAutoCreator returns an autoCreator that has nothing in flight.
func newAutoCreator(s *Server) *autoCreator {
	return &autoCreator{server: s, creating: map[string]chan struct{}{}}
}

// defaultTopic is a topic of which only the name is given.
func defaultTopic(name string) *controllerv1.CreatableTopic {
	return &controllerv1.CreatableTopic{Name: name, NumPartitions: -1, ReplicationFactor: -1}
}

// start begins to create those topics that are not being created already, as far as there is room. It does not wait.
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

// create asks the controller. Failures are for the log: the client sees that the topic is still unknown, and asks again.
func (a *autoCreator) create(req *controllerv1.CreateTopicsRequest) {
	ctx, cancel := context.WithTimeout(a.server.closing, autoCreateTimeout)
	defer cancel()
	resp, err := a.server.config.Controller.CreateTopics(ctx, req)
	if err != nil {
		a.server.limited.Warn("cannot create topics that clients asked for", "topics", len(req.Topics), "first", req.Topics[0].Name, "error", err)
		return
	}
	a.server.awaitMetadata(ctx, resp.GetMetadataOffset())
	for _, t := range resp.GetTopics() {
		if t.GetName() == group.OffsetsTopic {
			a.mu.Lock()
			a.offsetsRefusal = t.GetError()
			a.mu.Unlock()
		}
		if e := t.GetError(); e != nil && e.GetCode() != controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS {
			a.server.limited.Warn("cannot create a topic that a client asked for", "topic", t.GetName(), "error", e.GetMessage())
		}
	}
}

// acquire marks the names of the topics that are going to be created now, and counts their goroutine in.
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

// release unmarks them.
func (a *autoCreator) release(topics []*controllerv1.CreatableTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range topics {
		close(a.creating[t.GetName()])
		delete(a.creating, t.GetName())
	}
}

// await waits until a topic is no longer being created, for some time at most.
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

// stop refuses new work and waits for what is running, which ends with the server's closing context.
func (a *autoCreator) stop() {
	a.mu.Lock()
	a.stopped = true
	a.mu.Unlock()
	a.running.Wait()
}

// offsetsTopicStatus explains to a client why __consumer_offsets does not exist.
func (a *autoCreator) offsetsTopicStatus() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.offsetsRefusal
	if e == nil || e.GetCode() == controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS {
		return group.OffsetsTopic + " is being created"
	}
	text := "cannot create " + group.OffsetsTopic + ": " + e.GetMessage()
	if e.GetCode() == controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR {
		text += "; start more brokers or lower offsets.topic.replication.factor"
	}
	return text
}
