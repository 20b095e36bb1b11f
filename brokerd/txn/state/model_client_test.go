package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard"
)

// modelClient is a transactional producer. It has one operation at a time, and retries it on a new connection.
type modelClient struct {
	m          *model
	tv2        bool
	producer   producer
	connection uint64
	txn        *modelTransaction
	stopped    bool
	// operation sends the current request, or is nil. attempt identifies the only copy whose response counts.
	operation func()
	attempt   int
	inFlight  bool
	// sent counts the requests to each broker.
	sent [2]int
}

func (m *model) startClient() {
	c := &modelClient{m: m, tv2: m.chance(2), producer: noProducer, connection: m.connect()}
	c.operation = c.initialize
	m.clients = append(m.clients, c)
}

func (c *modelClient) act() {
	switch {
	case c.stopped:
		if c == c.m.clients[len(c.m.clients)-1] {
			c.m.startClient()
		}
		return
	case c.inFlight && !c.m.chance(15):
		return
	case c.inFlight:
		c.connection = c.m.connect()
		if c.tv2 && c.txn != nil && !c.txn.ending && c.m.chance(3) {
			c.end(false) // the write may still arrive
		}
	case c.operation == nil:
		c.choose()
	}
	c.attempt++
	c.inFlight = true
	c.operation()
}

func (c *modelClient) choose() {
	if c.txn == nil {
		c.txn = &modelTransaction{producer: c.producer}
		c.m.transactions = append(c.m.transactions, c.txn)
	}
	p := c.m.partitions[c.m.random.IntN(len(c.m.partitions))]
	switch {
	case c.m.chance(40):
		c.txn, c.operation = nil, c.initialize
	case len(c.txn.writes) > 0 && c.m.chance(2):
		c.end(!c.m.chance(3))
	case c.tv2:
		c.operation = func() { c.write(p) }
	default:
		c.operation = func() { c.add(p) }
	}
}

// call sends a request. handle gets the response, if the client still waits for it.
func (c *modelClient) call(req kmsg.Request, handle func(kmsg.Response)) {
	attempt := c.attempt
	c.m.call(req, c, func(resp kmsg.Response) {
		if c.attempt != attempt || c.stopped {
			return
		}
		if c.inFlight = false; resp == nil {
			c.m.failf("connection %d is closed, although its request is not late", c.connection)
		} else {
			handle(resp)
		}
	})
}

// closesInTime counts a request. The result reports whether shard.Set.FindFor sees the end of its connection. The model
// grants that only where docs/internals/design/coordinators.md#late-requests needs it: the client has gone to the other
// broker, and the coordinator has returned.
func (c *modelClient) closesInTime(req kmsg.Request, to int) func() bool {
	c.sent[to]++
	elsewhere, coordinator := c.sent[1-to], c.m.brokers[to]
	return func() bool {
		return shard.KeepsEpoch(req) && c.sent[1-to] > elsewhere && c.m.brokers[to] != coordinator
	}
}

// succeeded reports whether the operation is done. After a final error, the client tries to recover.
func (c *modelClient) succeeded(code int16) bool {
	switch {
	case code == 0:
		c.operation = nil
	case slices.Contains([]int16{
		kerr.ConcurrentTransactions.Code, kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code,
	}, code):
	case c.txn == nil:
		c.stopped = true
	case c.tv2 && !c.txn.ending:
		c.end(false)
	default:
		c.txn, c.operation = nil, c.initialize
	}
	return code == 0
}

func (c *modelClient) initialize() {
	c.call(initRequest("t", c.producer), func(r kmsg.Response) {
		if resp := r.(*kmsg.InitProducerIDResponse); c.succeeded(resp.ErrorCode) {
			c.adopt(producer{resp.ProducerID, resp.ProducerEpoch})
			c.m.fences = append(c.m.fences, fence{c.producer, len(c.m.log)})
		}
	})
}

// adopt checks that a new epoch belongs to one client.
func (c *modelClient) adopt(p producer) {
	if p.epoch > lastEpoch || !c.producer.before(p) ||
		slices.ContainsFunc(c.m.clients, func(other *modelClient) bool { return other.producer == p }) {
		c.m.failf("I28: the producer %s gets %s, which is not a new epoch of its own", c.producer, p)
	}
	c.producer = p
}

func (c *modelClient) add(p *modelPartition) {
	c.call(addRequest("t", c.producer, p.partition), func(r kmsg.Response) {
		if c.succeeded(r.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode) {
			c.operation = func() { c.write(p) }
		}
	})
}

// write verifies and appends, like a partition leader. A TV2 batch is appended even if its client has given up.
func (c *modelClient) write(p *modelPartition) {
	txn, attempt, state := c.txn, c.attempt, p.producer(c.producer.id)
	if len(state.open) > 0 && state.epoch == txn.producer.epoch { // only the first batch is verified
		w := &modelWrite{txn: txn}
		txn.writes, state.open = append(txn.writes, w), append(state.open, w)
		c.inFlight, c.operation = false, nil
		return
	}
	markers := state.markers
	c.m.call(verifyRequest("t", c.producer, c.tv2, p.partition), nil, func(r kmsg.Response) {
		awaited := c.attempt == attempt && !c.stopped
		resp, code := r.(*VerifyResponse), int16(0)
		switch {
		case resp.Refusal != nil:
			code = resp.Refusal.Code
		case txn.producer.epoch < state.epoch:
			code = kerr.InvalidProducerEpoch.Code
		case state.markers != markers || resp.CoordinatorEpoch < state.coordinatorEpoch:
			code = kerr.CoordinatorNotAvailable.Code
		case awaited || c.tv2:
			w := &modelWrite{txn: txn}
			txn.writes, state.open, state.epoch = append(txn.writes, w), append(state.open, w), txn.producer.epoch
		}
		if awaited {
			c.inFlight = false
			c.succeeded(code)
		}
	})
}

func (c *modelClient) end(commit bool) {
	txn := c.txn
	txn.ending, txn.commit = true, commit
	c.operation = func() {
		c.call(endRequest("t", c.producer, commit, c.tv2), func(r kmsg.Response) {
			resp := r.(*kmsg.EndTxnResponse)
			if !c.succeeded(resp.ErrorCode) {
				return
			}
			c.txn, txn.confirmed = nil, true
			if slices.ContainsFunc(txn.writes, func(w *modelWrite) bool { return w.marker == nil }) &&
				!c.m.stored().phase.prepared() {
				c.m.failf("I26: EndTxn of %s succeeds, but the log has no decision", txn.producer)
			}
			if c.tv2 {
				c.adopt(producer{resp.ProducerID, resp.ProducerEpoch})
			}
			switch {
			case !commit:
				c.m.seen["abort"]++
			case c.tv2:
				c.m.seen["TV2 commit"]++
			default:
				c.m.seen["TV1 commit"]++
			}
		})
	}
}
