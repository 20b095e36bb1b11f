package active

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

func TestPreferredLeadersComeBack(t *testing.T) {
	n := newNode(t, func(c *Config) { c.BalanceInterval = time.Minute })
	n.claimed(1)
	brokers := []*fsm.Broker{n.registerBroker(1), n.registerBroker(2)}
	create := NewOp(controller.CreateTopics, &controllerv1.CreateTopicsRequest{
		Topics: []*controllerv1.CreatableTopic{{Name: "t", NumPartitions: 4, ReplicationFactor: 2}},
	}, nil, fsm.UUID{})
	n.step(Submitted{create})
	n.commit(n.takeProposal())
	n.want(create, done)
	n.run(12*time.Second, brokers[0]) // broker 2 is fenced, broker 1 leads everything
	if got := n.img.NumLedBy(1); got != 4 {
		t.Fatalf("broker 1 leads %d partitions", got)
	}
	beat := NewOp(controller.Heartbeat, &controllerv1.SessionRequest{
		BrokerId: 2, BrokerEpoch: brokers[1].Epoch, MetadataOffset: n.img.AppliedOffset(),
	}, nil, fsm.UUID{})
	n.step(Contacts{
		[]Contact{{BrokerID: 2, BrokerEpoch: brokers[1].Epoch, MetadataOffset: n.img.AppliedOffset(), At: n.now}},
	}, Submitted{beat})
	n.commit(n.takeProposal())
	for p := range n.img.PartitionsOf(2) { // the leaders add it back to the ISRs
		part, _ := n.img.Partition(p)
		alter := NewOp(controller.AlterPartitions, &controllerv1.AlterPartitionsRequest{
			BrokerId: 1, BrokerEpoch: brokers[0].Epoch, Partitions: []*controllerv1.AlterPartition{{
				TopicId: p.Topic.Bytes(), PartitionId: p.Partition,
				LeaderEpoch: part.LeaderEpoch, PartitionEpoch: part.PartitionEpoch,
				NewIsr: []*controllerv1.ISRMember{{BrokerId: 1, BrokerEpoch: brokers[0].Epoch}, {BrokerId: 2, BrokerEpoch: brokers[1].Epoch}},
			}},
		}, nil, fsm.UUID{})
		n.step(Submitted{alter})
		n.commit(n.takeProposal())
		n.want(alter, done)
	}
	if n.img.NumImbalanced() == 0 {
		t.Fatal("nothing is imbalanced: the test proves nothing")
	}
	n.run(2*time.Minute, brokers...)
	if got := n.img.NumImbalanced(); got != 0 {
		t.Fatalf("%d partitions are not led by their preferred replica", got)
	}
}

func TestBarrierKeepsTheNodeActive(t *testing.T) {
	n := newNode(t)
	n.claimed(1)
	n.step(Submitted{NewBarrier()})
	if s := n.core.Status(); s.Phase != Claiming || !s.Active {
		t.Fatalf("status %+v", s)
	}
	n.answer(n.takeProposal(), Answer{Err: ErrNotAppended})
	if s := n.core.Status(); s.Active {
		t.Fatalf("status %+v", s)
	}
}

// registerBroker registers and unfences a broker.
func (n *node) registerBroker(id int32) *fsm.Broker {
	n.t.Helper()
	return n.unfenceBroker(n.registerOnly(id))
}

// registerOnly registers a broker and leaves it fenced.
func (n *node) registerOnly(id int32) *fsm.Broker {
	n.t.Helper()
	reg := NewOp(controller.RegisterBroker, &controllerv1.RegisterRequest{
		BrokerId: id, IncarnationId: fsm.UUID{byte(id), 1}.Bytes(), PreviousBrokerEpoch: -1,
		Directories: [][]byte{fsm.UUID{byte(id), 2}.Bytes()},
		Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "localhost", Port: 10000 + uint32(id)}},
	}, nil, fsm.UUID{})
	n.step(Submitted{reg})
	n.commit(n.takeProposal())
	n.want(reg, done)
	b, _ := n.img.Broker(id)
	return b
}

func (n *node) unfenceBroker(b *fsm.Broker) *fsm.Broker {
	n.t.Helper()
	id := b.ID
	n.step(Contacts{[]Contact{{BrokerID: id, BrokerEpoch: b.Epoch, MetadataOffset: n.img.AppliedOffset(), At: n.now}}})
	beat := NewOp(controller.Heartbeat, &controllerv1.SessionRequest{
		BrokerId: id, BrokerEpoch: b.Epoch, MetadataOffset: n.img.AppliedOffset(),
	}, nil, fsm.UUID{})
	n.step(Submitted{beat})
	n.commit(n.takeProposal())
	n.want(beat, done)
	b, _ = n.img.Broker(id)
	if b.Fenced {
		n.t.Fatalf("broker %d is fenced", id)
	}
	return b
}

// run advances the clock by d. The given brokers send a heartbeat at every tick.
func (n *node) run(d time.Duration, alive ...*fsm.Broker) {
	n.t.Helper()
	for end := n.now.Add(d); n.now.Before(end); {
		n.now = n.core.NextTick()
		var contacts []Contact
		for _, b := range alive {
			contacts = append(contacts,
				Contact{BrokerID: b.ID, BrokerEpoch: b.Epoch, MetadataOffset: n.img.AppliedOffset(), At: n.now})
		}
		n.step(Contacts{contacts}, Tick{})
		for len(n.proposals) > 0 {
			n.commit(n.takeProposal())
		}
	}
}

func TestSilentBrokersAreFencedTogether(t *testing.T) {
	n := newNode(t)
	n.claimed(1)
	alive, silent1, silent2 := n.registerBroker(1), n.registerBroker(2), n.registerBroker(3)
	n.run(8*time.Second, alive)
	for _, b := range []*fsm.Broker{silent1, silent2} {
		if now, _ := n.img.Broker(b.ID); now.Fenced {
			t.Fatalf("broker %d was fenced before its session was over", b.ID)
		}
	}
	entries := n.core.counts.Entries
	n.run(3*time.Second, alive)
	for _, b := range []*fsm.Broker{silent1, silent2} {
		if now, _ := n.img.Broker(b.ID); !now.Fenced {
			t.Fatalf("broker %d is not fenced", b.ID)
		}
	}
	if b, _ := n.img.Broker(alive.ID); b.Fenced {
		t.Fatal("a broker that heartbeats was fenced")
	}
	if got := n.core.counts.Entries - entries; got != 1 {
		t.Fatalf("%d entries to fence those who expired at one tick", got)
	}
}

func TestNewClaimGrantsAFullSession(t *testing.T) {
	n := newNode(t)
	n.claimed(1)
	b := n.registerBroker(1)
	n.run(8 * time.Second)
	n.claimed(2)
	n.run(8 * time.Second)
	if now, _ := n.img.Broker(b.ID); now.Fenced {
		t.Fatal("the session was counted from before the claim")
	}
	n.run(3 * time.Second)
	if now, _ := n.img.Broker(b.ID); !now.Fenced {
		t.Fatal("the silent broker is not fenced")
	}
}

func TestStallOfTheProcessGrantsAFullSession(t *testing.T) {
	n := newNode(t)
	n.claimed(1)
	b := n.registerBroker(1)
	n.now = n.now.Add(time.Minute) // nothing ran, so no heartbeat was read either
	n.step(Tick{})
	for len(n.proposals) > 0 {
		n.commit(n.takeProposal())
	}
	if now, _ := n.img.Broker(b.ID); now.Fenced {
		t.Fatal("a broker was fenced for our own stall")
	}
}

func TestClaimRegistersItsNode(t *testing.T) {
	reg := &metadatav1.ControllerRegistered{
		NodeId: 101, DirectoryId: fsm.UUID{3}.Bytes(), IncarnationId: fsm.UUID{4}.Bytes(),
		Listeners: []*metadatav1.Listener{{Name: "CONTROLLER", Host: "localhost", Port: 9093}},
	}
	n := newNode(t, func(c *Config) {
		c.Registration = func() *metadatav1.ControllerRegistered { return proto.CloneOf(reg) }
	})
	n.claimed(1)
	n.commit(n.takeProposal())
	if _, ok := n.img.Controller(101); !ok {
		t.Fatal("the node is not registered")
	}
	n.claimed(2)
	if len(n.proposals) != 0 {
		t.Fatal("it was registered twice")
	}
}

// counted adds a periodic task and counts its runs.
func (n *node) counted(every time.Duration, reply func(run int) untypedDecision) *int {
	runs := new(int)
	n.core.tasks = append(n.core.tasks, &periodicTask{kind: "Counted",
		every: every, decide: func(*fsm.Image, *controller.Env) untypedDecision {
			*runs++
			return reply(*runs)
		}})
	return runs
}

// Only the active controller runs periodic tasks.
func TestPeriodicTasksRunOnlyDuringAClaim(t *testing.T) {
	n := newNode(t)
	runs := n.counted(10*time.Second, func(int) untypedDecision { return untypedDecision{reply: false} })
	idle := func(d time.Duration) {
		for end := n.now.Add(d); n.now.Before(end); n.now = n.now.Add(time.Second) {
			n.step(Tick{})
		}
	}
	idle(time.Minute)
	if *runs != 0 {
		t.Fatalf("%d runs before the node leads", *runs)
	}
	n.claimed(1)
	n.run(9 * time.Second)
	if *runs != 0 {
		t.Fatalf("%d runs before the first interval of the claim is over", *runs)
	}
	n.run(22 * time.Second)
	if *runs != 3 {
		t.Fatalf("%d runs in 31 s of a task that runs every 10 s, want 3", *runs)
	}
	n.step(LeadershipHint{Term: 2})
	n.anotherClaims(2)
	idle(time.Minute)
	if *runs != 3 {
		t.Fatalf("%d runs after another node has claimed", *runs-3)
	}
	n.claimed(3)
	n.run(11 * time.Second)
	if *runs != 4 {
		t.Fatalf("%d runs in the next claim, want 1", *runs-3)
	}
}

// A task with remaining work runs again at the next tick. A rejected task waits for its normal interval.
func TestTaskWithRemainingWorkRunsAgain(t *testing.T) {
	n := newNode(t)
	runs := n.counted(time.Minute, func(run int) untypedDecision {
		if run == 4 {
			return untypedDecision{refused: &controller.Refusal{Code: ourFault, Message: "a test"}}
		}
		return untypedDecision{reply: run < 3}
	})
	n.claimed(1)
	n.run(59 * time.Second)
	if *runs != 0 {
		t.Fatalf("%d runs before the first is due", *runs)
	}
	n.run(4 * time.Second)
	if *runs != 3 {
		t.Fatalf("%d runs, want those that follow each other while there is more, 3", *runs)
	}
	n.run(2 * time.Minute)
	if *runs != 5 {
		t.Fatalf("%d runs, want one a minute and one after the refusal, 5", *runs)
	}
}

// A decision is invisible to every reader until it is committed.
func TestAReadBeforeTheCommitSeesTheOldValue(t *testing.T) {
	n := withKey(t, "a")
	write := putOp("b")
	n.step(Submitted{write})
	p := n.takeProposal()
	if n.has("b") {
		t.Fatal("the image shows what is not committed")
	}
	read := getOp("b")
	n.step(Submitted{read})
	n.wantUnanswered(write, read) // it may see the write, and then waits for it
	n.answer(p, Answer{Err: ErrNotAppended})
	n.want(write, tryAgain)
	n.wantUnanswered(read)
	n.commit(n.takeProposal()) // the new claim
	if len(n.proposals) > 0 {
		n.commit(n.takeProposal())
	}
	if n.has("b") || n.want(read, done).Reply != false {
		t.Fatal("what was never committed is shown")
	}
}
