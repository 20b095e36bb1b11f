package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/fsm"
)

const (
	transactionTimeout = 10 * time.Second
	// standbyMax is how long a fenced producer stays away before it takes its transactional id back.
	standbyMax = 30 * time.Second
	// attemptsMax is how often a client sends a request before it gives up.
	attemptsMax = 30
	// offsetsGroup has no members. Producers and a standalone consumer commit its offsets of offsetsTopic.
	offsetsGroup, offsetsTopic, offsetsPartitions = "offsets", "input", 3
)

// client sends requests on numbered connections. It looks for the leader before each request, and often returns to a
// coordinator that has been deposed.
type client struct {
	proc
	s           *Sim
	connections map[int32]dialed
	// visits has the broker of the last request to each partition.
	visits map[fsm.PartitionID]visit
}

// visit is a series of requests to one broker. number rises when the client turns to another broker.
type visit struct{ broker, number int32 }

// dialed is a connection to one process of a broker.
type dialed struct{ number, life uint64 }

// destination is the partition, broker and connection at which a request arrives.
type destination struct {
	id         fsm.PartitionID
	broker     *broker
	connection uint64
}

// request is sent to the leader of a partition. serve runs there.
type request struct {
	what      string
	topic     string
	partition int32
	serve     func(destination, responder)
	// keepsEpoch is the result of shard.KeepsEpoch.
	keepsEpoch bool
}

func (s *Sim) newClient(p proc) *client {
	c := &client{proc: p, s: s, connections: map[int32]dialed{}, visits: map[fsm.PartitionID]visit{}}
	c.start()
	return c
}

// after schedules the client's next step. It is dropped when the clients must stop.
func (c *client) after(d time.Duration, step func()) {
	c.s.agenda.after(d, &c.proc, func() {
		if !c.s.quiet {
			step()
		}
	})
}

// toCoordinator returns a request for the coordinator of a transactional id or of a group.
func toCoordinator(topic, key string, req kmsg.Request) request {
	return request{
		what: kmsg.NameForKey(req.Key()), topic: topic,
		partition: group.PartitionOf(key, internalPartitions), keepsEpoch: shard.KeepsEpoch(req),
		serve: func(at destination, respond responder) { at.broker.submit(at.id, req, at.connection, respond) },
	}
}

// send sends a request once. After a failure without a response, the client gives up the connection.
func (c *client) send(r request, done responder) {
	id, b, _, ok := c.s.route(r.topic, int(r.partition))
	if !ok {
		c.s.agenda.after(c.s.opt.Think, &c.proc, func() { done(nil, kerr.LeaderNotAvailable) })
		return
	}
	if c.connections[b.id].life != b.proc.life {
		b.connections++
		c.connections[b.id] = dialed{b.connections, b.proc.life}
	}
	at := destination{id, b, c.connections[b.id].number}
	c.s.post(&c.proc, b, c.arrival(r, at), func(resp kmsg.Response, err error) {
		c.s.tracef("%s: %s at %s on connection %d: %v", c.name, r.what, b.name, at.connection, brief(err))
		if errors.Is(err, errNoAnswer) || errors.Is(err, errDisconnected) {
			delete(c.connections, b.id)
		}
		done(resp, err)
	})
}

// arrival returns what the broker does with a request. shard.Set.FindFor drops it if its connection ends in time. The
// simulator grants that only where docs/internals/design/coordinators.md#late-requests needs it: the client has gone to
// another broker, and the coordinator is new.
func (c *client) arrival(r request, at destination) func(responder) {
	if last := c.visits[at.id]; last.broker != at.broker.id {
		c.visits[at.id] = visit{at.broker.id, last.number + 1}
	}
	sent, before := c.visits[at.id], at.broker.coordinatorOf(at.id)
	return func(respond responder) {
		if !r.keepsEpoch || c.visits[at.id] == sent || at.broker.coordinatorOf(at.id) == before {
			r.serve(at, respond)
		}
	}
}

// brief leaves out the long descriptions of package kerr.
func brief(err error) any {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code.Message
	}
	return err
}

// finalErrors are the errors after which a client does not retry.
var finalErrors = []error{
	kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping,
	kerr.InvalidTxnState, kerr.TransactionAbortable,
	kerr.UnknownTopicID, partlog.ErrInvalidProducerEpoch, partlog.ErrInvalidTxnState, partlog.ErrOutOfOrderSequence,
}

// retry sends a request until it succeeds, gets a final error, or has no attempts left.
func (c *client) retry(r request, attempts int, done responder) {
	c.send(r, func(resp kmsg.Response, err error) {
		if err == nil || attempts == 1 ||
			slices.ContainsFunc(finalErrors, func(final error) bool { return errors.Is(err, final) }) {
			done(resp, err)
			return
		}
		c.after(c.s.between(time.Millisecond, c.s.opt.Think), func() { c.retry(r, attempts-1, done) })
	})
}

// txnProducer runs one transaction after the other, with one request in flight. It never gives up a request without
// getting a new epoch afterwards, because the guarantees for TV1 depend on that.
type txnProducer struct {
	*client
	id string
	// instance counts the restarts. tv2 selects the protocol version of this instance.
	instance int
	tv2      bool
	producer producerEpoch
	sequence map[fsm.PartitionID]int32
}

// producerEpoch is a producer id with an epoch.
type producerEpoch struct {
	id    int64
	epoch int16
}

// restartAfter starts a new instance of the producer, which has no epoch yet.
func (p *txnProducer) restartAfter(pause time.Duration) {
	p.after(pause, func() {
		p.instance, p.tv2, p.producer = p.instance+1, p.s.rnd.IntN(3) == 0, producerEpoch{-1, -1}
		p.initialize()
	})
}

// initialize gets a new epoch. It aborts the open transaction.
func (p *txnProducer) initialize() {
	req := &kmsg.InitProducerIDRequest{
		Version: 5, TransactionalID: &p.id, TransactionTimeoutMillis: int32(transactionTimeout.Milliseconds()),
		ProducerID: p.producer.id, ProducerEpoch: p.producer.epoch,
	}
	p.retry(toCoordinator(fsm.TransactionsTopic, p.id, req), -1, func(resp kmsg.Response, err error) {
		if granted, ok := resp.(*kmsg.InitProducerIDResponse); ok && err == nil {
			p.adopt(producerEpoch{granted.ProducerID, granted.ProducerEpoch})
			p.begin()
			return
		}
		p.restartAfter(p.s.between(time.Second, standbyMax))
	})
}

func (p *txnProducer) adopt(next producerEpoch) {
	p.producer, p.sequence = next, map[fsm.PartitionID]int32{}
	p.s.txns.granted(next, fmt.Sprintf("%s.%d", p.name, p.instance))
}

func (p *txnProducer) begin() {
	p.continueWith(&transaction{producer: p.producer}, 1+p.s.rnd.IntN(4))
}

// continueWith makes the remaining writes of a transaction, and ends it. Sometimes the producer pauses until it may
// have timed out.
func (p *txnProducer) continueWith(t *transaction, writes int) {
	s := p.s
	pause := s.between(0, s.opt.Think>>s.rnd.IntN(8))
	if s.rnd.IntN(500) == 0 {
		pause = s.between(transactionTimeout*9/10, transactionTimeout*11/10)
	}
	p.after(pause, func() {
		if writes == 0 {
			p.end(t, s.rnd.IntN(3) > 0)
			return
		}
		add, write, ok := p.nextWrite(t)
		next := func() { p.continueWith(t, writes-1) }
		switch {
		case !ok:
			p.continueWith(t, writes)
		case add == nil || p.tv2:
			p.attempt(t, write, next)
		default:
			p.attempt(t, toCoordinator(fsm.TransactionsTopic, p.id, add), func() { p.attempt(t, write, next) })
		}
	})
}

// attempt sends a request of a transaction. After a failure, only a TV2 producer can abort without InitProducerId.
func (p *txnProducer) attempt(t *transaction, r request, next func()) {
	attempts := attemptsMax
	if p.s.rnd.IntN(5) == 0 {
		attempts = 1 // the request may still arrive after the transaction has ended
	}
	p.retry(r, attempts, func(_ kmsg.Response, err error) {
		switch {
		case err == nil:
			next()
		case p.tv2:
			p.end(t, false)
		default:
			p.initialize()
		}
	})
}

// nextWrite returns the request that writes a new value, as a record or as an offset. A TV1 producer must first send
// add, unless that is nil.
func (p *txnProducer) nextWrite(t *transaction) (add kmsg.Request, write request, ok bool) {
	s, me := p.s, t.producer
	if s.rnd.IntN(4) == 0 {
		req := &kmsg.TxnOffsetCommitRequest{
			Version: 4, TransactionalID: p.id, Group: offsetsGroup, ProducerID: me.id, ProducerEpoch: me.epoch, Generation: -1,
		}
		if p.tv2 {
			req.Version = 5
		}
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: offsetsTopic,
			Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{
				Partition: s.rnd.Int32N(offsetsPartitions), Offset: int64(s.txns.newValue(t)),
			}}}}
		write = toCoordinator(fsm.OffsetsTopic, offsetsGroup, req)
		write.serve = func(at destination, respond responder) {
			at.broker.commitInTransaction(at.id, req, at.connection, respond)
		}
		return &kmsg.AddOffsetsToTxnRequest{
			Version: 4, TransactionalID: p.id, ProducerID: me.id, ProducerEpoch: me.epoch, Group: offsetsGroup,
		}, write, true
	}
	pick := p.index // most transactions share a partition with the previous one, where late requests can mix them
	if s.rnd.IntN(3) == 0 {
		pick = s.rnd.IntN(64)
	}
	topic := fmt.Sprintf("data%d", 1+pick%s.opt.DataTopics)
	id, _, _, ok := s.route(topic, pick/s.opt.DataTopics)
	if !ok {
		return nil, write, false
	}
	if !slices.Contains(t.partitions, id) {
		t.partitions = append(t.partitions, id)
		add = &kmsg.AddPartitionsToTxnRequest{
			Version: 3, TransactionalID: p.id, ProducerID: me.id, ProducerEpoch: me.epoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{id.Partition}}},
		}
	}
	w, value := partlog.TxnWrite{
		ProducerID: me.id, ProducerEpoch: me.epoch, BaseSequence: p.sequence[id], TV2: p.tv2,
	}, s.txns.newValue(t)
	p.sequence[id]++
	write = request{what: fmt.Sprintf("Produce of %d to %s", value, s.check.name(id)), topic: topic, partition: id.Partition}
	write.serve = func(at destination, respond responder) {
		if at.id != id {
			respond(nil, kerr.UnknownTopicID)
			return
		}
		at.broker.produceInTransaction(p.id, id, w, value, respond)
	}
	return add, write, true
}

// end commits or aborts. After an error the outcome is unknown, and the producer needs a new epoch.
func (p *txnProducer) end(t *transaction, commit bool) {
	req := &kmsg.EndTxnRequest{
		Version: 4, TransactionalID: p.id, ProducerID: t.producer.id, ProducerEpoch: t.producer.epoch, Commit: commit,
	}
	if p.tv2 {
		req.Version = 5
	}
	p.s.txns.requested(t, commit)
	r := toCoordinator(fsm.TransactionsTopic, p.id, req)
	r.what = fmt.Sprintf("EndTxn %d of %v, commit %t", req.Version, t, commit)
	p.retry(r, attemptsMax, func(resp kmsg.Response, err error) {
		ended, ok := resp.(*kmsg.EndTxnResponse)
		if !ok || err != nil {
			p.initialize()
			return
		}
		p.s.txns.confirmed(t, commit)
		if p.tv2 {
			p.adopt(producerEpoch{ended.ProducerID, ended.ProducerEpoch})
		}
		p.begin()
	})
}

// readCommitted reads the data topics over and over. The checker looks at each response as the leader sends it.
func (s *Sim) readCommitted(c *client, next map[fsm.PartitionID]int64) {
	c.after(s.between(0, s.opt.Think), func() {
		id, b, _, ok := s.route(fmt.Sprintf("data%d", 1+s.rnd.IntN(s.opt.DataTopics)), s.rnd.IntN(64))
		if ok && !b.frozen && b.replicas[id] != nil {
			if s.rnd.IntN(4) == 0 {
				next[id] = max(0, next[id]-s.rnd.Int64N(30))
			}
			s.readFollowers(id, next[id], true)
			next[id] = b.replicas[id].readCommitted(next[id])
		}
		s.readCommitted(c, next)
	})
}

// readCommitted makes one read and checks it. It returns the next offset.
func (h *hosted) readCommitted(offset int64) int64 {
	f := replica.FetchPartition{ID: h.id, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1024}
	res := h.b.s.plant.readCommitted(h, f)
	if res.Err != nil {
		return offset
	}
	return h.b.s.txns.read(h, offset, res)
}

// useOffsets commits offsets outside transactions, and fetches them with RequireStable.
func (s *Sim) useOffsets(c *client) {
	c.after(s.between(0, 2*s.opt.Think), func() {
		partition := s.rnd.Int32N(offsetsPartitions)
		r := toCoordinator(fsm.OffsetsTopic, offsetsGroup, &kmsg.OffsetCommitRequest{
			Version: 8, Group: offsetsGroup, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
				Topic: offsetsTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
					{Partition: partition, Offset: int64(s.txns.newValue(nil))},
				},
			}},
		})
		if s.rnd.IntN(4) > 0 {
			r.what, r.serve = "OffsetFetch", func(at destination, respond responder) {
				at.broker.coordinatorOf(at.id).fetchOffset(partition, respond)
			}
		}
		c.send(r, func(kmsg.Response, error) { s.useOffsets(c) })
	})
}

// fetchOffset handles an OffsetFetch with RequireStable, and checks the response. c may be nil.
func (c *coordinator) fetchOffset(partition int32, respond responder) {
	req := &kmsg.OffsetFetchRequest{Version: 8, RequireStable: true, Groups: []kmsg.OffsetFetchRequestGroup{{
		Group: offsetsGroup, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{
			{Topic: offsetsTopic, Partitions: []int32{partition}},
		},
	}}}
	c.submit(req, 0, func(resp kmsg.Response, err error) {
		if fetched, ok := resp.(*kmsg.OffsetFetchResponse); ok {
			c.h.b.s.txns.fetched(c, fetched.Groups[0].Topics[0].Partitions[0])
		}
		respond(resp, err)
	})
}
