package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	groupstate "github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	txnstate "github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
)

// This file models what brokerd/kafka and brokerd/txn do between the coordinators and the partitions.

const (
	// internalPartitions is the partition count of both internal topics.
	internalPartitions = 2
	// requestTimeout is how long a client or a broker waits for a response.
	requestTimeout = 2 * time.Second
	// holdMax is how long a request can be held. It suffices for a coordinator to move away and back.
	holdMax = 8 * time.Second
)

// withTransactions returns the options of a run that spends its time on I25 to I31. It changes no configs and deletes
// no records. Runs with many power failures are durable, because the checks end when a partition loses records.
func (o Options) withTransactions() Options {
	o.Transactions, o.Durable, o.Unclean, o.Configs, o.Deletes = true, o.Outages || o.Seed%2 == 0, false, 0, 0
	o.Controllers, o.DataTopics, o.Admins, o.Depth, o.Disk = 3, 2, 0, 1, 3*time.Millisecond
	o.Think, o.FaultMean, o.Duration, o.Moves = 100*time.Millisecond, 5*time.Second, time.Minute, 4*o.Moves
	return o
}

// populateTransactions starts the clients of a run with transactions.
func (s *Sim) populateTransactions(make func(string) proc) {
	for _, topic := range []string{fsm.TransactionsTopic, fsm.OffsetsTopic, "data1", "data2"} {
		founder := &topicCreator{proc: make("founder of " + topic), s: s, topic: topic}
		founder.start()
		founder.loop()
	}
	for i := range 6 { // each id has two producers, which fence each other
		p := &txnProducer{client: s.newClient(make(fmt.Sprintf("producer%d", i+1))), id: fmt.Sprintf("id%d", i%3+1)}
		p.restartAfter(time.Duration(i/3) * s.between(0, standbyMax))
	}
	s.readCommitted(s.newClient(make("reader")), map[fsm.PartitionID]int64{})
	s.useOffsets(s.newClient(make("standalone consumer")))
	s.populateGroup(make)
}

// post sends a request, and calls done exactly once. While faults are injected, a proxy sometimes holds the request,
// closes the sender's connection, and delivers the request later.
func (s *Sim) post(from *proc, to *broker, serve func(responder), done responder) {
	held := s.raft.unruly && s.rnd.IntN(25) == 0
	if held || !to.up {
		s.agenda.after(s.net.delay(), from, func() { done(nil, errNoAnswer) })
	}
	switch {
	case !to.up:
	case held:
		s.agenda.after(s.between(0, holdMax>>s.rnd.IntN(5)), &to.proc, func() { serve(func(kmsg.Response, error) {}) })
	default:
		s.net.call(from, &to.proc, requestTimeout, func(answer func(func())) {
			serve(func(resp kmsg.Response, err error) { answer(func() { done(resp, err) }) })
		}, func() { done(nil, errNoAnswer) })
	}
}

// verify asks the transaction coordinator, if the write would open a transaction in the partition.
func (h *hosted) verify(id string, w partlog.TxnWrite, done func(partlog.Verification, error)) {
	b, s := h.b, h.b.s
	v, err := h.solo.BeginVerification(w)
	if err != nil || !v.Needed() {
		done(v, err)
		return
	}
	if s.plant == SkipVerification {
		done(v.Confirmed(1<<30), nil)
		return
	}
	topic, ok := b.img.TopicByName(fsm.TransactionsTopic)
	if !ok {
		done(v, kerr.NotCoordinator)
		return
	}
	state := fsm.PartitionID{Topic: topic.ID(), Partition: group.PartitionOf(id, internalPartitions)}
	p, _ := b.img.Partition(state)
	if p.Leader < 0 {
		done(v, kerr.NotCoordinator)
		return
	}
	req := &txnstate.VerifyRequest{Verification: txnstate.Verification{
		TransactionalID: id, ProducerID: w.ProducerID, ProducerEpoch: w.ProducerEpoch,
		Partitions: []fsm.PartitionID{h.id}, Add: w.TV2,
	}}
	to := s.brokerByID(p.Leader)
	s.post(&b.proc, to, func(respond responder) { to.submit(state, req, 0, respond) }, func(resp kmsg.Response, err error) {
		if verdict, ok := resp.(*txnstate.VerifyResponse); ok && err == nil {
			v = v.Confirmed(verdict.CoordinatorEpoch)
		}
		s.net.stall(&b.proc, 50, func() { // the transaction can end meanwhile
			if b.replicas[h.id] == h {
				done(v, err)
			}
		})
	})
}

// produceInTransaction verifies and appends a batch with one record.
func (b *broker) produceInTransaction(id string, to fsm.PartitionID, w partlog.TxnWrite, value uint64, respond responder) {
	h := b.replicas[to]
	if h == nil {
		respond(nil, replica.ErrUnknownPartition)
		return
	}
	h.verify(id, w, func(v partlog.Verification, err error) {
		var a replica.Appended
		if err == nil {
			producer := &recordbatch.Producer{ID: w.ProducerID, Epoch: w.ProducerEpoch, BaseSequence: w.BaseSequence}
			batch := b.build([]uint64{value},
				recordbatch.BuildOptions{Producer: producer, Attributes: recordbatch.AttrTransactional})
			a, err = h.solo.Append(batch, replica.AppendOptions{Acks: replica.AcksAll, LeaderEpoch: -1, Verification: v})
		}
		h.respondAfter(a, err, respond)
	})
}

// respondAfter responds with the error of an append, or when it is replicated.
func (h *hosted) respondAfter(a replica.Appended, err error, respond responder) {
	if err != nil {
		respond(nil, err)
		return
	}
	h.await(a, func(err error) { respond(nil, err) })
	h.changed()
}

// commitInTransaction verifies a TxnOffsetCommit, and passes it to the group coordinator.
func (b *broker) commitInTransaction(to fsm.PartitionID, req *kmsg.TxnOffsetCommitRequest, connection uint64, respond responder) {
	h := b.replicas[to]
	if h == nil {
		respond(nil, kerr.NotCoordinator)
		return
	}
	w := partlog.TxnWrite{
		ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch,
		BaseSequence: recordbatch.NoSequence, TV2: req.Version >= 5,
	}
	h.verify(req.TransactionalID, w, func(v partlog.Verification, err error) {
		if err != nil {
			respond(nil, err)
			return
		}
		b.coordinatorOf(to).submit(&groupstate.TxnCommit{TxnOffsetCommitRequest: req, Verification: v}, connection, respond)
	})
}

// sendMarkers writes a marker to each partition of a decision. They start at different times, so that a fault can come
// between any two.
func (c *coordinator) sendMarkers(d txnstate.Decision, finished func()) {
	s := c.h.b.s
	s.txns.decided(c.h, d)
	left := len(d.Partitions)
	for _, id := range d.Partitions {
		c.sendMarker(d, id, s.between(0, 256*time.Millisecond>>s.rnd.IntN(8)), func() {
			if left--; left == 0 {
				finished()
			}
		})
	}
}

// sendMarker retries one marker until the partition has it or needs none.
func (c *coordinator) sendMarker(d txnstate.Decision, id fsm.PartitionID, pause time.Duration, done func()) {
	b, s := c.h.b, c.h.b.s
	retry := func() { c.sendMarker(d, id, min(max(2*pause, 20*time.Millisecond), time.Second), done) }
	c.after(pause, func() {
		p, exists := b.img.Partition(id)
		switch {
		case !exists:
			done()
			return
		case p.Leader < 0:
			retry()
			return
		}
		m := recordbatch.Marker{
			ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch, CoordinatorEpoch: d.CoordinatorEpoch, Commit: d.Commit,
		}
		o := replica.MarkerOptions{
			LeaderEpoch: p.LeaderEpoch, MarkerSource: partlog.MarkerSource{PrepareOffset: d.PrepareOffset, TV2: d.TV2},
		}
		to := s.brokerByID(p.Leader)
		s.post(&b.proc, to, func(respond responder) { to.writeMarker(id, m, o, respond) }, func(_ kmsg.Response, err error) {
			switch {
			case !c.running():
			case err == nil, errors.Is(err, partlog.ErrInvalidProducerEpoch), errors.Is(err, kerr.InvalidProducerEpoch):
				done()
			default:
				retry()
			}
		})
		if strike := s.txns.atNextMarker; strike != nil && s.rnd.IntN(3) == 0 {
			s.txns.atNextMarker = nil
			s.later(s.between(0, 10*time.Millisecond), func() { strike(b, to) })
			for range 8 { // copies of the marker arrive while the next coordinator works
				s.agenda.after(s.between(0, holdMax), &to.proc, func() { to.writeMarker(id, m, o, func(kmsg.Response, error) {}) })
			}
		}
	})
}

// writeMarker handles WriteTxnMarkers for one partition.
func (b *broker) writeMarker(id fsm.PartitionID, m recordbatch.Marker, o replica.MarkerOptions, respond responder) {
	h, c := b.replicas[id], b.coordinatorOf(id)
	if b.s.plant == RepeatMarkers {
		o.PrepareOffset = int64(b.s.step)
	}
	switch {
	case h == nil:
		respond(nil, replica.ErrUnknownPartition)
	case h.topic != fsm.OffsetsTopic || b.s.plant == BypassGroups:
		a, err := h.solo.AppendMarker(m, o)
		h.respondAfter(a, err, respond)
	case c == nil || c.driver.LeaderEpoch != o.LeaderEpoch:
		respond(nil, kerr.NotLeaderForPartition)
	default:
		c.submit(groupstate.NewMarker(m, o.MarkerSource), 0, respond)
	}
}

// injectIntoCommit injects a fault while a coordinator sends the markers of a transaction.
func (s *Sim) injectIntoCommit(rnd *rand.Rand, lasts time.Duration) {
	s.txns.atNextMarker = func(coordinator, leader *broker) {
		if s.healed {
			return
		}
		s.stats.interrupted++
		switch rnd.IntN(6) {
		case 0, 1:
			s.killAndRestart(coordinator, s.opt.Durable && rnd.IntN(2) == 0, lasts)
		case 2:
			s.killAndRestart(leader, s.opt.Durable && rnd.IntN(2) == 0, lasts)
		case 3:
			s.freeze(&coordinator.proc, lasts+s.opt.Session)
		default: // it is deposed, but keeps its old metadata and goes on answering clients
			s.cutFromQuorum(coordinator, lasts+2*s.opt.Session)
		}
	}
}
