package controller

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// recoveryModel is a naive model of the elections after a restore. It uses full scans for everything.
type recoveryModel struct {
	*world
	// logs holds the content of each broker's disk, by partition.
	logs map[int32]map[fsm.PartitionID]modelLog
	// reported holds each broker's last report to this controller, with its broker epoch.
	reported map[int32]modelReport
	// late holds a broker's first report after an election that it missed.
	late map[fsm.PartitionID]map[int32]modelLog
	// moved holds the replica lists from before the restore, where the restored ones differ.
	moved map[fsm.PartitionID][]int32
	// elected counts all elections, and lossy those with missing reports. rejoined counts brokers added back as
	// replicas.
	elected, lossy, rejoined int
}

type modelLog struct {
	epoch int32
	end   int64
	// unreadable is true if the log cannot be opened.
	unreadable bool
	// stray is true if the broker was not a replica when it reported.
	stray bool
}

func (l modelLog) less(m modelLog) bool {
	return l.epoch < m.epoch || l.epoch == m.epoch && l.end < m.end
}

type modelReport struct {
	epoch int64
	logs  map[fsm.PartitionID]modelLog
}

var emptyLog = modelLog{epoch: -1}

// log returns a broker's reported log, or false if its current incarnation has not reported.
func (m *recoveryModel) log(broker int32, id fsm.PartitionID) (modelLog, bool) {
	r, ok := m.reported[broker]
	b, known := m.img.Broker(broker)
	if !ok || !known || b.Epoch != r.epoch {
		return emptyLog, false
	}
	if l, held := r.logs[id]; held && (l.unreadable || l.stray) {
		return emptyLog, false // as if it had not reported
	} else if held {
		return l, true
	}
	return emptyLog, true
}

// expected returns the winner, or -1. It also returns the replicas that are missing, or are down with a longer log.
func (m *recoveryModel) expected(id fsm.PartitionID, p fsm.Partition) (winner int32, against []int32) {
	winner = -1
	var best modelLog
	for _, r := range p.Replicas {
		b, known := m.img.Broker(r)
		l, reported := m.log(r, id)
		if reported && known && b.Active() && (winner == -1 || best.less(l)) {
			winner, best = r, l
		}
	}
	for _, r := range p.Replicas {
		if _, reported := m.log(r, id); !reported {
			against = append(against, r)
		}
	}
	for _, r := range p.Replicas {
		if l, reported := m.log(r, id); reported && winner >= 0 && best.less(l) {
			against = append(against, r)
		}
	}
	return winner, against
}

// withMore returns the non-replicas that reported a longer log than the winner. Without a winner, any log counts.
func (m *recoveryModel) withMore(id fsm.PartitionID, p fsm.Partition, winner int32) (list []int32) {
	best := modelLog{epoch: -2}
	if winner >= 0 {
		best, _ = m.log(winner, id)
	}
	for b := range m.img.Brokers() {
		r := m.reported[b.ID]
		l, held := r.logs[id]
		if held && !l.unreadable && r.epoch == b.Epoch && !slices.Contains(p.Replicas, b.ID) && best.less(l) {
			list = append(list, b.ID)
		}
	}
	return list
}

// checkRejoined checks that the brokers were added as removing replicas, and that nothing else changed.
func (m *recoveryModel) checkRejoined(id fsm.PartitionID, was fsm.Partition, brokers []int32) {
	want := was
	want.Replicas, want.Removing = slices.Clone(was.Replicas), slices.Clone(was.Removing)
	for _, b := range brokers {
		if !slices.Contains(want.Replicas, b) {
			want.Replicas, want.Removing = append(want.Replicas, b), append(want.Removing, b)
			m.rejoined++
		}
	}
	slices.Sort(want.Removing)
	if len(want.Replicas) > len(was.Replicas) {
		want.PartitionEpoch++
	}
	if p, _ := m.img.Partition(id); fmt.Sprint(p) != fmt.Sprint(want) {
		m.t.Fatalf("%v: brokers %v have their replicas back: want %v, got %v", id, brokers, want, p)
	}
}

func (m *recoveryModel) awaiting() map[fsm.PartitionID]fsm.Partition {
	list := map[fsm.PartitionID]fsm.Partition{}
	for topic := range m.img.Topics() {
		for i, p := range topic.Partitions() {
			if p.AwaitingInventory {
				list[fsm.PartitionID{Topic: topic.ID(), Partition: i}] = p
			}
		}
	}
	return list
}

// elect runs an election and checks every partition that was awaiting inventories.
func (m *recoveryModel) elect(forced bool) {
	before := m.awaiting()
	type want struct {
		winner        int32
		against, more []int32
	}
	wants := map[fsm.PartitionID]want{}
	for id, p := range before {
		w, against := m.expected(id, p)
		wants[id] = want{w, against, m.withMore(id, p, w)}
	}
	old := m.img
	if forced {
		d := ElectAwaiting(m.img, m.env, &controllerv1.ElectAwaitingRequest{Now: true})
		if d.Refused != nil {
			m.t.Fatalf("%v", d.Refused)
		}
		m.apply(d.Batches, nil)
	} else {
		d := ElectFromInventories(m.img, m.env)
		m.apply(d.Batches, d.Update)
	}
	for topic := range m.img.Topics() {
		for i, p := range topic.Partitions() {
			id := fsm.PartitionID{Topic: topic.ID(), Partition: i}
			was, _ := old.Partition(id)
			w, awaited := wants[id]
			if awaited && len(w.more) > 0 && (forced || w.winner >= 0 && len(w.against) == 0) {
				m.checkRejoined(id, was, w.more)
				continue
			}
			if !awaited || w.winner < 0 || (!forced && len(w.against) > 0) {
				if fmt.Sprint(was) != fmt.Sprint(p) {
					m.t.Fatalf("%v changed without reason: %v -> %v", id, was, p)
				}
				continue
			}
			m.checkElection(id, was, p, w.winner, w.against)
		}
	}
}

func (m *recoveryModel) checkElection(id fsm.PartitionID, was, p fsm.Partition, winner int32, against []int32) {
	m.elected++
	if p.Leader != winner || !slices.Equal(p.ISR, []int32{winner}) ||
		p.AwaitingInventory || p.Recovering != (len(against) > 0) {
		m.t.Fatalf("%v: want leader %d against %v, got %v", id, winner, against, p)
	}
	for _, r := range p.Replicas {
		if l, _ := m.log(r, id); p.LeaderEpoch <= l.epoch || p.LeaderEpoch <= was.LeaderEpoch {
			m.t.Fatalf("I9: %v has leader epoch %d after %d, and broker %d reported %d",
				id, p.LeaderEpoch, was.LeaderEpoch, r, l.epoch)
		}
	}
	e, recorded := m.img.RecoveryElection(id)
	if recorded != (len(against) > 0) {
		m.t.Fatalf("%v: election against %v, recorded %v", id, against, e)
	}
	delete(m.late, id)
	if !recorded {
		m.checkLongest(id, winner)
		return
	}
	m.lossy++
	l, _ := m.log(winner, id)
	if e.Leader != winner || e.LeaderEpoch != p.LeaderEpoch || e.LogEndOffset != l.end ||
		e.LastLeaderEpoch != l.epoch || !slices.Equal(e.Missing, against) {
		m.t.Fatalf("%v: election %v, want leader %d with %v against %v", id, e, winner, l, against)
	}
	m.late[id] = map[int32]modelLog{}
	for _, r := range against {
		if l, reported := m.log(r, id); reported {
			m.late[id][r] = l
		}
	}
}

// checkLongest checks that no broker, replica or not, reported a longer log than the leader.
func (m *recoveryModel) checkLongest(id fsm.PartitionID, winner int32) {
	best, _ := m.log(winner, id)
	for b := range m.img.Brokers() {
		r := m.reported[b.ID]
		if l, held := r.logs[id]; held && !l.unreadable && r.epoch == b.Epoch && best.less(l) {
			m.t.Fatalf("%v: broker %d leads with %v, and broker %d reported %v", id, winner, best, b.ID, l)
		}
	}
}

// report sends a broker's inventory.
func (m *recoveryModel) report(broker int32) {
	b, ok := m.img.Broker(broker)
	if !ok {
		return
	}
	r := NewInventoryReport(broker, b.Epoch, m.img.NextOffset())
	old, logs := m.img, maps.Clone(m.logs[broker])
	for id, l := range logs {
		part := &controllerv1.ReplicaInventory{
			TopicId: id.Topic.Bytes(), PartitionId: id.Partition, LastLeaderEpoch: l.epoch,
			LogEndOffset: l.end, Unreadable: l.unreadable, MovedTo: m.moved[id],
		}
		if p, _ := old.Partition(id); !slices.Contains(p.Replicas, broker) {
			part.Stray, l.stray = &controllerv1.StrayReplica{}, true
			logs[id] = l
		}
		if err := r.Add([]*controllerv1.ReplicaInventory{part}); err != nil {
			m.t.Fatalf("%v", err)
		}
	}
	r.Seal()
	d := ReportInventory(m.img, m.env, r)
	if void := b.Epoch == fsm.VoidEpoch; void != (d.Refused != nil) {
		m.t.Fatalf("broker %d in epoch %d: %v", broker, b.Epoch, d.Refused)
	} else if void {
		return
	}
	m.apply(d.Batches, d.Update)
	m.reported[broker] = modelReport{epoch: b.Epoch, logs: logs}
	for id := range logs {
		if was, _ := old.Partition(id); was.AwaitingInventory {
			m.checkRejoined(id, was, m.moved[id])
		}
	}
	for id, late := range m.late {
		e, _ := m.img.RecoveryElection(id)
		if _, told := late[broker]; slices.Contains(e.Missing, broker) && !told {
			l, held := m.logs[broker][id]
			if l.unreadable {
				continue // still missing
			}
			if !held {
				l = emptyLog
			}
			late[broker] = l
		}
	}
	m.checkLate()
}

// checkLate compares the recorded late reports with the model.
func (m *recoveryModel) checkLate() {
	for id, late := range m.late {
		e, ok := m.img.RecoveryElection(id)
		if !ok || len(e.Late) != len(late) {
			m.t.Fatalf("%v: %v, want late %v", id, e, late)
		}
		for _, l := range e.Late {
			if late[l.Broker] != (modelLog{epoch: l.LastLeaderEpoch, end: l.LogEndOffset}) {
				m.t.Fatalf("%v: broker %d is recorded with %v, want %v", id, l.Broker, l, late[l.Broker])
			}
		}
	}
}

func (m *recoveryModel) apply(batches []*metadatav1.Batch, update func(*SoftState)) {
	for _, b := range batches {
		m.fold(b)
	}
	if update != nil {
		update(&m.env.SoftState)
	}
}

// register registers a broker with its old incarnation or a new one.
func (m *recoveryModel) register(broker int32, same bool) {
	req := m.registration(broker)
	if was, ok := m.img.Broker(broker); ok && same {
		m.incarnations[broker]--
		req.IncarnationId = was.IncarnationID.Bytes()
	}
	commit(m.world, RegisterBroker(m.img, m.env, req), nil)
}

func (m *recoveryModel) beat(broker int32, customize func(*controllerv1.SessionRequest)) {
	b, ok := m.img.Broker(broker)
	if !ok {
		return
	}
	req := &controllerv1.SessionRequest{BrokerId: broker, BrokerEpoch: b.Epoch, MetadataOffset: m.img.AppliedOffset()}
	customize(req)
	m.heartbeat(req)
}

// restoreCluster restores the cluster. Most brokers register immediately.
func (m *recoveryModel) restoreCluster(pick func(int) int) {
	m.restores++
	img, err := fsm.StartLineage(m.img,
		fsm.LineageParams{ClusterID: m.img.ClusterID(), UUID: fsm.UUID{0xaa, 3, 15: m.restores}})
	if err != nil {
		m.t.Fatalf("%v", err)
	}
	m.img, m.late, m.moved = img, map[fsm.PartitionID]map[int32]modelLog{}, map[fsm.PartitionID][]int32{}
	m.claimed()
	for id := range m.awaiting() {
		if pick(4) == 0 {
			m.moved[id] = []int32{int32(1 + pick(modelBrokers))}
		}
	}
	for b := range m.img.Brokers() {
		if pick(4) > 0 {
			m.register(b.ID, true)
			m.beat(b.ID, func(*controllerv1.SessionRequest) {})
			m.write(pick, b.ID)
		}
	}
}

// claimed simulates a controller failover, which loses the soft state.
func (m *recoveryModel) claimed() {
	m.liveness.Reset(m.img, m.env.Now)
	m.env.Inventories.Reset(m.img.AppliedOffset(), m.env.Now)
	m.reported = map[int32]modelReport{}
}

// modelBrokers exceeds the largest replication factor by one, so that some broker is not a replica.
const modelBrokers = 4

// This test compares random restores with recoveryModel.
func TestElectionsFromInventoriesLikeTheModel(t *testing.T) {
	elected, lossy, rejoined := 0, 0, 0
	rapid.Check(t, func(t *rapid.T) {
		m := &recoveryModel{
			world: newWorld(t), logs: map[int32]map[fsm.PartitionID]modelLog{}, reported: map[int32]modelReport{},
			late: map[fsm.PartitionID]map[int32]modelLog{},
		}
		pick := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "choice") }
		for b := int32(1); b <= modelBrokers; b++ {
			m.register(b, false)
			m.beat(b, func(*controllerv1.SessionRequest) {})
		}
		create := &controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{
			{Name: "t", NumPartitions: 3, ReplicationFactor: int32(1 + pick(modelBrokers-1))},
		}}
		commit(m.world, CreateTopics(m.img, m.env, create), nil)
		m.restoreCluster(pick)
		for range rapid.IntRange(10, 80).Draw(t, "steps") {
			m.step(pick, int32(1+pick(modelBrokers)))
		}
		elected, lossy, rejoined = elected+m.elected, lossy+m.lossy, rejoined+m.rejoined
	})
	t.Logf("%d elections, %d of them without all reports; %d brokers got their replicas back", elected, lossy, rejoined)
	if lossy == 0 || lossy == elected || rejoined == 0 {
		t.Fatal("the walks do not meet both kinds of elections, and brokers that rejoin")
	}
}

func (m *recoveryModel) step(pick func(int) int, broker int32) {
	switch pick(12) {
	case 0, 1:
		m.register(broker, pick(2) == 0)
	case 2, 3:
		m.beat(broker, func(*controllerv1.SessionRequest) {})
	case 4:
		m.beat(broker, func(r *controllerv1.SessionRequest) { r.WantFence = true })
	case 5:
		m.write(pick, broker)
	case 6, 7, 8:
		m.report(broker)
	case 9:
		m.elect(true)
	case 10:
		if pick(3) == 0 {
			m.restoreCluster(pick)
			return
		}
		m.claimed()
	default:
		m.elect(false)
	}
}

// write changes the disk of a broker.
func (m *recoveryModel) write(pick func(int) int, broker int32) {
	if m.logs[broker] == nil {
		m.logs[broker] = map[fsm.PartitionID]modelLog{}
	}
	for topic := range m.img.Topics() {
		id := fsm.PartitionID{Topic: topic.ID(), Partition: int32(pick(int(topic.NumPartitions())))}
		m.logs[broker][id] = modelLog{epoch: []int32{0, 1, 70_000, 200_000}[pick(4)], end: int64(pick(4))}
		switch pick(10) {
		case 0, 1:
			delete(m.logs[broker], id)
		case 2:
			m.logs[broker][id] = modelLog{unreadable: true}
		}
	}
}
