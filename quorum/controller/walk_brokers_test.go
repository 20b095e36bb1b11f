package controller

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// This test moves leaders at random while directories fail, return and are cordoned, and brokers are held. It checks
// for violations after every step.
func TestDirectoriesAndHoldsAreObeyed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newBrokerWalk(t, func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "choice") }, map[string]int{})
		w.walk(rapid.IntRange(1, 60).Draw(t, "steps"))
	})
}

// With fixed seeds, the walks must reach every situation of interest.
func TestBrokerWalkCoverage(t *testing.T) {
	met := map[string]int{}
	for seed := range uint64(60) {
		newBrokerWalk(t, rand.New(rand.NewPCG(seed, 5)).IntN, met).walk(40)
	}
	for _, what := range []string{
		"a directory failed", "all failed", "drained leads", "held fenced", "kept its records", "wholly cordoned",
	} {
		if met[what] == 0 {
			t.Errorf("the walks never met: %s; %v", what, met)
		}
	}
}

// Each case corrupts the image in one way, and the checker must notice.
func TestBrokerWalkFindsPlantedFaults(t *testing.T) {
	for name, spoil := range map[string]func(*fsm.Broker) *metadatav1.BrokerRegistrationChange{
		"a directory fails and no leader moves": func(*fsm.Broker) *metadatav1.BrokerRegistrationChange {
			return &metadatav1.BrokerRegistrationChange{
				Directories: &metadatav1.DirectoryIDs{}, CordonedDirectories: &metadatav1.DirectoryIDs{},
			}
		},
		"a broker is drained and no leader moves": func(*fsm.Broker) *metadatav1.BrokerRegistrationChange {
			return &metadatav1.BrokerRegistrationChange{Hold: metadatav1.BrokerHold_BROKER_HOLD_DRAINED.Enum()}
		},
	} {
		found := false
		for seed := uint64(1); seed <= 100 && !found; seed++ {
			w := newBrokerWalk(t, rand.New(rand.NewPCG(seed, 3)).IntN, map[string]int{})
			for range 10 {
				w.step()
			}
			for b := range w.img.Brokers() {
				if change := spoil(b); b.Active() && w.img.NumLedBy(b.ID) > 0 {
					change.BrokerId, change.BrokerEpoch = b.ID, b.Epoch
					batch := w.env.emptyBatch(w.img, reason("fault", "fault"))
					batch.Records = append(batch.Records, registrationChange(change))
					w.fold(batch)
				}
			}
			found = w.violation() != ""
		}
		if !found {
			t.Errorf("%s: the checker missed the fault", name)
		}
	}
}

// brokerWalk is a cluster of four brokers with two directories each.
type brokerWalk struct {
	*world
	pick func(n int) int
	// before is the image before the last step.
	before *fsm.Image
	// met counts how often each situation of interest occurred.
	met    map[string]int
	topics int
}

const walkBrokers = 4

// walkDirectory is directory 0 or 1 of a broker.
func walkDirectory(broker int32, n int) []byte { return directory(10*broker + int32(n)).Bytes() }

func newBrokerWalk(t tester, pick func(n int) int, met map[string]int) *brokerWalk {
	w := &brokerWalk{world: newWorld(t), pick: pick, met: met}
	w.env.Rand = rand.New(rand.NewPCG(uint64(pick(100)), 1))
	for id := int32(1); id <= walkBrokers; id++ {
		w.register(id, true)
		w.beat(id, func(*controllerv1.SessionRequest) {})
	}
	w.create()
	w.create()
	w.before = w.img
	return w
}

func (w *brokerWalk) walk(steps int) {
	for range steps {
		w.step()
		if wrong := w.violation(); wrong != "" {
			w.t.Fatalf("%s", wrong)
		}
	}
}

func (w *brokerWalk) step() {
	w.before = w.img
	w.env.Now = w.env.Now.Add(time.Second)
	id := int32(1 + w.pick(walkBrokers))
	switch w.pick(16) {
	case 0:
		w.register(id, w.pick(2) == 0)
	case 1, 2, 3:
		w.beat(id, func(*controllerv1.SessionRequest) {})
	case 4, 5:
		w.fail(id)
	case 6:
		w.beat(id, func(r *controllerv1.SessionRequest) {
			r.WantFence, r.WantShutDown, r.Goodbye = w.pick(3) == 0, w.pick(3) == 0, w.pick(3) == 0
		})
	case 7, 8:
		w.assign(id)
	case 9, 10:
		w.alter()
	case 11:
		w.hold(id)
	case 12:
		commit(w.world, BalanceLeaders(w.img, w.env), nil)
		commit(w.world, ElectLeaderless(w.img, w.env), nil)
	case 13:
		kind := []controllerv1.ElectionType{
			controllerv1.ElectionType_ELECTION_TYPE_PREFERRED, controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN,
		}[w.pick(2)]
		commit(w.world, ElectLeaders(w.img, w.env, &controllerv1.ElectLeadersRequest{Type: kind}), nil)
	case 14:
		w.create()
	default:
		w.move()
	}
}

// register registers a new or the same incarnation, with one or both directories. Some may be cordoned.
func (w *brokerWalk) register(id int32, restart bool) {
	req := w.registration(id)
	if was, ok := w.img.Broker(id); ok && !restart {
		w.incarnations[id]--
		req.IncarnationId = was.IncarnationID.Bytes()
	}
	req.Directories = [][]byte{walkDirectory(id, 0), walkDirectory(id, 1)}
	if n := w.pick(6); n < 2 {
		req.Directories = req.GetDirectories()[n : n+1]
	}
	if w.pick(4) == 0 {
		req.CordonedDirectories = req.GetDirectories()[:1]
	}
	d := RegisterBroker(w.img, w.env, req)
	if d.Refused != nil && d.Refused.Code == controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION {
		w.met["kept its records"]++
	}
	commit(w.world, d, nil)
}

// beat sends a heartbeat that starts from the directory state in the metadata.
func (w *brokerWalk) beat(id int32, say func(*controllerv1.SessionRequest)) {
	b, ok := w.img.Broker(id)
	if !ok {
		return
	}
	req := &controllerv1.SessionRequest{
		BrokerId: id, BrokerEpoch: b.Epoch, MetadataOffset: w.img.AppliedOffset(),
		CordonedDirectories: directoryIDs(b.CordonedDirectories).GetUuids(),
	}
	say(req)
	w.heartbeat(req)
	if req.GetGoodbye() || req.GetWantFence() || req.GetWantShutDown() {
		return
	}
	// Repeating the heartbeat must not change the directories again.
	if now, ok := w.img.Broker(id); ok && now.Epoch == b.Epoch && reportsDirectoryChange(now, req) {
		w.t.Fatalf("broker %d says %v again, and it is news", id, req)
	}
}

func (w *brokerWalk) fail(id int32) {
	w.beat(id, func(r *controllerv1.SessionRequest) {
		for n := range 2 {
			if w.pick(2) == 0 {
				r.OfflineDirectories = append(r.OfflineDirectories, walkDirectory(id, n))
			}
			if w.pick(2) == 0 {
				r.CordonedDirectories = append(r.CordonedDirectories, walkDirectory(id, n))
			}
		}
	})
	if b, ok := w.img.Broker(id); ok {
		if old, _ := w.before.Broker(id); old != nil && len(b.Directories) < len(old.Directories) {
			w.met["a directory failed"]++
		}
		if len(b.Directories) == 0 {
			w.met["all failed"]++
		}
		if b.Cordoned() {
			w.met["wholly cordoned"]++
		}
	}
}

func (w *brokerWalk) assign(id int32) {
	b, ok := w.img.Broker(id)
	if !ok {
		return
	}
	req := &controllerv1.AssignReplicasRequest{BrokerId: id, BrokerEpoch: b.Epoch}
	for p := range w.img.PartitionsOf(id) {
		if w.pick(2) == 0 {
			place := append([][]byte{fsm.LostDirectory.Bytes()}, walkDirectory(id, 0),
				walkDirectory(id, 1), walkDirectory(id, 0), walkDirectory(id, 1))[w.pick(5)]
			req.Replicas = append(req.Replicas,
				&controllerv1.ReplicaAssignmentToDirectory{TopicId: p.Topic.Bytes(), PartitionId: p.Partition, Directory: place})
		}
	}
	d := AssignReplicas(w.img, w.env, req)
	for _, r := range d.Reply.GetReplicas() {
		if r.GetError().GetCode() == controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION {
			w.met["refused to forsake"]++
		}
	}
	commit(w.world, d, nil)
}

// alter makes leaders expand and shrink their ISRs.
func (w *brokerWalk) alter() {
	for topic := range w.img.Topics() {
		for i, p := range topic.Partitions() {
			if p.Leader == noLeader {
				continue
			}
			leader, _ := w.img.Broker(p.Leader)
			item := &controllerv1.AlterPartition{
				TopicId: topic.ID().Bytes(), PartitionId: i, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
			}
			for _, id := range p.Replicas {
				if id == p.Leader || w.pick(4) > 0 {
					item.NewIsr = append(item.NewIsr, &controllerv1.ISRMember{BrokerId: id, BrokerEpoch: -1})
				}
			}
			req := &controllerv1.AlterPartitionsRequest{
				BrokerId: leader.ID, BrokerEpoch: leader.Epoch, Partitions: []*controllerv1.AlterPartition{item},
			}
			commit(w.world, AlterPartitions(w.img, w.env, req), nil)
		}
	}
}

func (w *brokerWalk) hold(id int32) {
	req := &controllerv1.HoldBrokerRequest{BrokerId: id, Hold: metadatav1.BrokerHold(w.pick(3))}
	d := HoldBroker(w.img, w.env, req)
	commit(w.world, d, nil)
	if d.Refused != nil {
		return
	}
	again := HoldBroker(w.img, w.env, req)
	if !again.Reply.GetAlready() || len(again.Batches) > 0 {
		w.t.Fatalf("hold %v again: %v", req, again.Batches)
	}
	n := again.Reply.GetRemainingLeaders()
	if req.GetHold() == metadatav1.BrokerHold_BROKER_HOLD_DRAINED && int(n) != w.img.NumLedBy(id) {
		w.t.Fatalf("broker %d leads %d, but the reply has %d", id, w.img.NumLedBy(id), n)
	}
}

// create creates a topic, and checks that only brokers that accept new replicas got one.
func (w *brokerWalk) create() {
	if w.topics == 6 {
		return
	}
	w.topics++
	name := fmt.Sprint("t", w.topics)
	factor := 1 + w.pick(3)
	topic := &controllerv1.CreatableTopic{Name: name, NumPartitions: 2, ReplicationFactor: int32(factor)}
	if w.pick(2) == 0 {
		ids := []int32{1, 2, 3, 4}
		at := w.pick(4)
		topic.NumPartitions, topic.ReplicationFactor = -1, -1
		topic.Assignments = []*controllerv1.ReplicaAssignment{{BrokerIds: slices.Concat(ids[at:], ids[:at])[:factor]}}
	}
	topic.Configs = []*controllerv1.TopicConfig{
		{Key: "unclean.leader.election.enable", Value: proto.String(fmt.Sprint(w.pick(4) == 0))},
		{Key: "min.insync.replicas", Value: proto.String(fmt.Sprint(min(1+w.pick(2), factor)))},
	}
	commit(w.world,
		CreateTopics(w.img, w.env, &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}), nil)
	if made, ok := w.img.TopicByName(name); ok {
		for _, p := range made.Partitions() {
			w.takes(p.Replicas)
		}
	}
}

func (w *brokerWalk) takes(ids []int32) {
	for _, id := range ids {
		if b, _ := w.img.Broker(id); !b.AcceptsReplicas() {
			w.t.Fatalf("broker %d got a replica: %v", id, b)
		}
	}
}

// move reassigns a partition, and sometimes cancels a reassignment.
func (w *brokerWalk) move() {
	req := &controllerv1.AlterReassignmentsRequest{}
	for topic := range w.img.Topics() {
		item := &controllerv1.Reassignment{Topic: topic.Name()}
		if w.pick(3) > 0 {
			ids := []int32{1, 2, 3, 4}
			at := w.pick(4)
			item.Replicas = &metadatav1.BrokerIDs{Ids: slices.Concat(ids[at:], ids[:at])[:1+w.pick(3)]}
		}
		req.Partitions = append(req.Partitions, item)
	}
	commit(w.world, AlterReassignments(w.img, w.env, req), nil)
	for topic := range w.img.Topics() {
		p, _ := topic.Partition(0)
		was, _ := w.before.Partition(fsm.PartitionID{Topic: topic.ID()})
		w.takes(without(p.Adding, was.Adding...))
	}
}

// violation describes a broken rule, or returns "".
func (w *brokerWalk) violation() string {
	for b := range w.img.Brokers() {
		if b.HeldFenced() {
			w.met["held fenced"]++
		}
	}
	for topic := range w.img.Topics() {
		for i, p := range topic.Partitions() {
			id := fsm.PartitionID{Topic: topic.ID(), Partition: i}
			if wrong := w.partitionViolation(id, &p); wrong != "" {
				return fmt.Sprintf("%s-%d: %s: %v", topic.Name(), i, wrong, p)
			}
		}
	}
	return ""
}

func (w *brokerWalk) partitionViolation(id fsm.PartitionID, p *fsm.Partition) string {
	able := func(id int32) bool {
		b, ok := w.img.Broker(id)
		return ok && b.Active() && b.Online(p.DirectoryOf(id)) && len(b.Directories) > 0
	}
	if p.Leader != noLeader && !able(p.Leader) {
		return fmt.Sprintf("broker %d leads and cannot", p.Leader)
	}
	for _, member := range p.ISR {
		if p.Leader != noLeader && !able(member) {
			return fmt.Sprintf("broker %d is in the ISR and cannot serve", member)
		}
	}
	if b, ok := w.img.Broker(p.Leader); ok && b.Drained() {
		w.met["drained leads"]++
		for _, member := range p.ISR {
			if other, _ := w.img.Broker(member); !other.Drained() {
				return fmt.Sprintf("broker %d is drained and leads, and %d can", b.ID, member)
			}
		}
	}
	was, _ := w.before.Partition(id)
	for _, eligible := range p.ELR {
		if was.DirectoryOf(eligible) == fsm.LostDirectory {
			continue // its log was there and could not be opened; now it can
		}
		if b, ok := w.before.Broker(eligible); ok && slices.Contains(was.ELR, eligible) &&
			!b.Online(was.DirectoryOf(eligible)) && p.DirectoryOf(eligible) != was.DirectoryOf(eligible) {
			return fmt.Sprintf("broker %d is eligible with a recreated log", eligible)
		}
	}
	return ""
}
