package state

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

var modelSeeds = flag.Int("txn-seeds", 500, "number of random runs of the transaction model")

// TestModel checks I26 to I28 for one transactional id. Producers of both protocol versions replace each other and
// retry. Requests and markers are delayed, writes fail, and the coordinator moves between two brokers, of which the old
// one keeps serving from its memory.
func TestModel(t *testing.T) {
	t.Parallel()
	img, seen := testImage(t), map[string]int{}
	for seed := range uint64(*modelSeeds) {
		if m := runModel(img, seed, false, seen); m.violation != "" {
			t.Fatalf("%s\nseed %d breaks %s", strings.Join(m.trace[max(0, len(m.trace)-100):], "\n"), seed, m.violation)
		}
	}
	t.Log(seen)
	for _, event := range []string{"TV1 commit", "TV2 commit", "abort", "timeout", "late request", "new producer id", "stale marker"} {
		if seen[event] == 0 {
			t.Errorf("no run had this event: %s", event)
		}
	}
}

// Behind a proxy that merges connections, a late EndTxn of TV1 tears a transaction (KAFKA-17754).
func TestModelFindsTheTornTransaction(t *testing.T) {
	t.Parallel()
	img := testImage(t)
	for seed := range uint64(3000) {
		if m := runModel(img, seed, true, map[string]int{}); m.violation != "" {
			if !strings.HasPrefix(m.violation, "I28") {
				t.Errorf("seed %d breaks %s", seed, m.violation)
			}
			return
		}
	}
	t.Error("no seed breaks I28")
}

// model is the coordinator's surroundings.
type model struct {
	random *rand.Rand
	now    time.Time
	image  *fsm.Image
	budget testBudget

	// log holds the committed records, and statuses their content.
	log      []machine.Record
	statuses []status
	// brokers[leader] coordinates. The other may still run the machine of an earlier epoch.
	brokers          [2]*modelBroker
	senders          [2]*shard.Senders
	leader           int
	coordinatorEpoch int32
	nextID           int64
	// connections is the last connection number. If merged is set, every connection has the number 0.
	connections uint64
	merged      bool

	partitions   []*modelPartition
	clients      []*modelClient
	transactions []*modelTransaction
	// network holds the requests and markers that are on their way.
	network []delivery

	fences []fence

	seen      map[string]int
	trace     []string
	violation string
}

type delivery struct {
	notBefore time.Time
	deliver   func()
}

// fence says that InitProducerId had returned a producer when the log had this many records.
type fence struct {
	producer producer
	records  int
}

type modelBroker struct {
	machine *Transactions
	writes  []*machine.Write
	// calls has the receiver of each response. A nil response is a closed connection.
	calls map[*machine.Call]func(kmsg.Response)
}

func runModel(img *fsm.Image, seed uint64, merged bool, seen map[string]int) *model {
	m := &model{random: rand.New(rand.NewPCG(seed, 1)), now: testStart, image: img, nextID: 7, merged: merged, seen: seen}
	m.senders = [2]*shard.Senders{newSenders(), newSenders()}
	for _, name := range []string{"a", "b"} {
		topic, _ := img.TopicByName(name)
		for i := range topic.NumPartitions() {
			p, _ := partitionOf(topic, i)
			m.partitions = append(m.partitions, &modelPartition{partition: p, producers: map[int64]*producerInPartition{}})
		}
	}
	if m.chance(3) {
		m.commit(idleRecord("t", producer{1, lastEpoch - int16(m.random.IntN(4))}, m.now))
	}
	m.failover()
	m.startClient()
	for range 1500 {
		if m.step(); m.violation != "" {
			return m
		}
		m.checkOpenTransactions()
	}
	m.finish()
	return m
}

func (m *model) chance(oneIn int) bool { return m.random.IntN(oneIn) == 0 }

func (m *model) tracef(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

func (m *model) failf(format string, args ...any) {
	if m.violation == "" {
		m.violation = fmt.Sprintf(format, args...)
	}
}

func (m *model) step() {
	m.advance(time.Millisecond)
	switch n := m.random.IntN(1000); {
	case n < 350:
		m.deliver()
	case n < 600:
		m.completeWrite(m.chance(15))
	case n < 980:
		m.clients[len(m.clients)-1].act()
	case n < 987:
		m.clients[m.random.IntN(len(m.clients))].act()
	case n < 990:
		m.startClient()
	case n < 996:
		m.failover()
	case n < 998:
		m.advance(waitMax)
	default:
		m.advance(time.Minute)
	}
}

func (m *model) advance(d time.Duration) {
	m.now = m.now.Add(d)
	for _, b := range m.brokers {
		if b != nil && !b.machine.Next().IsZero() && !b.machine.Next().After(m.now) {
			m.carryOut(b, b.machine.Tick(m.now))
		}
	}
}

// send delivers a message later. Some messages take as long as several transactions.
func (m *model) send(deliver func()) {
	at := m.now
	if m.chance(8) {
		at = at.Add(time.Duration(m.random.IntN(100)) * time.Millisecond)
	}
	m.network = append(m.network, delivery{at, deliver})
}

func (m *model) deliver() bool {
	for _, i := range m.random.Perm(len(m.network)) {
		if d := m.network[i]; !d.notBefore.After(m.now) {
			m.network = slices.Delete(m.network, i, i+1)
			d.deliver()
			return true
		}
	}
	return false
}

// call sends a request to the coordinator, or sometimes to the other broker. from is nil for a partition leader.
func (m *model) call(req kmsg.Request, from *modelClient, receive func(kmsg.Response)) {
	to := m.leader
	if m.chance(10) {
		to = 1 - to
	}
	connection, closed := uint64(0), func() bool { return false }
	if from != nil {
		connection, closed = from.connection, from.closesInTime(req, to)
	}
	m.send(func() {
		if b := m.brokers[to]; b != nil && !closed() {
			c := &machine.Call{Request: req, Connection: connection}
			b.calls[c] = receive
			m.tracef("broker %d receives %T %+v on connection %d", to, req, req, connection)
			m.carryOut(b, b.machine.Handle(m.now, c))
		}
	})
}

func (m *model) connect() uint64 {
	if !m.merged {
		m.connections++
	}
	return m.connections
}

// failover starts a new coordinator. A write in flight may have been committed.
func (m *model) failover() {
	if old := m.brokers[m.leader]; old != nil && len(old.writes) > 0 && m.chance(2) {
		m.commit(old.writes[0].Records[0])
	}
	m.leader = m.random.IntN(2)
	if old := m.brokers[m.leader]; old != nil {
		old.machine.Release()
	}
	m.coordinatorEpoch++
	m.tracef("broker %d coordinates in epoch %d", m.leader, m.coordinatorEpoch)
	b := &modelBroker{machine: New(testConfig(&m.budget, m.coordinatorEpoch,
		m.senders[m.leader])), calls: map[*machine.Call]func(kmsg.Response){}}
	m.brokers[m.leader] = b
	for offset, r := range m.log {
		if err := b.machine.Load(machine.Stored{Record: r, Offset: int64(offset)}); err != nil {
			m.failf("loading: %v", err)
		}
	}
	m.carryOut(b, b.machine.Loaded(m.now, m.image))
}

func (m *model) carryOut(b *modelBroker, e machine.Effects) {
	if b.writes = append(b.writes, e.Writes...); len(b.writes) > 1 {
		m.failf("the id has %d writes in flight", len(b.writes))
	}
	for _, r := range e.Replies {
		receive := b.calls[r.To]
		if receive == nil {
			m.failf("a call is answered twice")
			return
		}
		delete(b.calls, r.To)
		m.tracef("response %T %+v", r.Response, r.Response)
		if r.Response == nil {
			m.seen["late request"]++
		}
		m.send(func() { receive(r.Response) })
	}
	for _, j := range e.Jobs {
		done := func() {
			if slices.Contains(m.brokers[:], b) {
				m.carryOut(b, b.machine.CompleteJob(m.now, j))
			}
		}
		switch job := j.(type) {
		case *ProducerIDJob:
			job.ID = m.nextID
			m.nextID++
			m.send(done)
		case *MarkersJob:
			m.sendMarkers(job, done)
		}
	}
}

// completeWrite completes a write of the coordinator. The writes of its predecessor never complete.
func (m *model) completeWrite(fail bool) bool {
	b := m.brokers[m.leader]
	if len(b.writes) == 0 {
		return false
	}
	w, o := b.writes[0], machine.Outcome{InLog: !fail || m.chance(2), Offset: int64(len(m.log))}
	b.writes = nil
	if fail {
		o.Refusal = kerr.CoordinatorNotAvailable
	}
	if o.InLog {
		m.commit(w.Records[0])
	}
	m.carryOut(b, b.machine.CompleteWrite(m.now, w, o))
	return true
}

func (m *model) stored() status {
	if len(m.statuses) == 0 {
		return noRecord
	}
	return m.statuses[len(m.statuses)-1]
}

// commit appends a record, and checks that it decides nothing twice.
func (m *model) commit(r machine.Record) {
	st, err := decodeValue(r.Value)
	before := m.stored()
	m.tracef("log %d: %+v", len(m.log), st)
	switch {
	case err != nil:
		m.failf("the record is malformed: %v", err)
	case st.phase.prepared() && before.phase != ongoing:
		m.failf("I26: %s follows %s", st.phase, before.phase)
	case before.phase.prepared() && st.phase.completed() &&
		st.current() == before.completed().current() && st.phase != before.completed().phase:
		m.failf("I26: %s follows %s", st.phase, before.phase)
	case st.phase != dead && st.current().before(before.current()):
		m.failf("I28: producer %s follows %s", st.current(), before.current())
	case st.epoch > lastEpoch:
		m.seen["new producer id"]++
	}
	m.log, m.statuses = append(m.log, r), append(m.statuses, st)
}

// before orders the producers of the model, in which producer ids ascend.
func (p producer) before(q producer) bool { return p.id < q.id || p.id == q.id && p.epoch < q.epoch }

// finish stops the clients and the faults. Every transaction must then end, and the id must expire.
func (m *model) finish() {
	for _, c := range m.clients {
		c.stopped = true
	}
	for _, d := range []time.Duration{time.Second, time.Minute, time.Minute, time.Minute, time.Minute, 8 * 24 * time.Hour} {
		m.advance(d)
		for m.deliver() || m.completeWrite(false) || len(m.network) > 0 {
			m.advance(10 * time.Millisecond)
			m.checkOpenTransactions()
		}
	}
	for _, txn := range m.transactions {
		m.checkTransaction(txn, true)
	}
	b := m.brokers[m.leader]
	ids, open := b.machine.Size()
	if ids+open+len(b.calls) > 0 || b.machine.charged != [Accounts]int{} || !b.machine.Next().IsZero() {
		m.failf("left over: %d ids, %d open transactions, %d calls, %v bytes", ids, open, len(b.calls), b.machine.charged)
	}
}
