package controller

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Bounds of what one broker may report (I20).
const (
	maxReportReplicas = 2_000_000
	maxReportStrays   = 200_000
)

// Inventories is what brokers have reported of their logs. It is soft state of one claim, beside [Liveness]: it has no
// lock, its owner guards it, and losing it is never unsafe, because brokers report again at a new claim. A nil one is
// empty.
type Inventories struct {
	// since is when this controller began to listen.
	since time.Time
	// claimed is the metadata offset of the claim that it began with. A report that was made before it is none of this claim: it
	// may not know of a deletion that the last controller decided.
	claimed int64
	reports map[int32]*InventoryReport
	// required are the metadata offsets that the next report of a broker has to reach: it had replicas of topics that were deleted
	// below them, and has not told what became of these.
	required map[int32]int64
	// received counts the reports.
	received uint64
	// waits holds the timers of leaderless partitions. ElectLongestLogs replaces the map in every run.
	waits map[fsm.PartitionID]electionWait
}

// NewInventories returns an empty state.
func NewInventories() *Inventories {
	return &Inventories{reports: map[int32]*InventoryReport{}, required: map[int32]int64{}}
}

// Reset begins anew, as a controller does that has just opened the claim at this metadata offset.
func (v *Inventories) Reset(claimed int64, now time.Time) {
	v.since, v.claimed, v.waits = now, claimed, nil
	clear(v.reports)
	clear(v.required)
}

// requireReport notes that brokers have to report again when they have applied the metadata below next.
func (v *Inventories) requireReport(brokers map[int32]bool, next int64) {
	for id := range brokers {
		v.required[id] = next
	}
}

// upToDate tells whether a broker has reported, also what became of deleted topics.
func (v *Inventories) upToDate(img *fsm.Image, broker int32) bool {
	r := v.of(img, broker)
	return r != nil && r.offset >= v.required[broker]
}

// Report takes in a whole inventory; it replaces the broker's earlier one, unless that is one of a later incarnation.
func (v *Inventories) Report(r *InventoryReport) {
	if was, ok := v.reports[r.broker]; !ok || was.epoch <= r.epoch {
		v.reports[r.broker] = r
		v.received++
	}
}

// Received returns the number of reports so far. When it grows, an election may have become possible.
func (v *Inventories) Received() uint64 { return v.received }

// Forget drops what a broker has reported.
func (v *Inventories) Forget(broker int32) {
	delete(v.reports, broker)
	delete(v.required, broker)
}

// Reported tells whether the present incarnation of a broker has reported. What an earlier one had may be gone.
func (v *Inventories) Reported(img *fsm.Image, broker int32) bool { return v.of(img, broker) != nil }

// of returns the report of a broker's present incarnation.
func (v *Inventories) of(img *fsm.Image, broker int32) *InventoryReport {
	if v == nil {
		return nil
	}
	r, ok := v.reports[broker]
	if !ok {
		return nil
	}
	if _, held := currentRegistration(img, broker, r.epoch); !held {
		return nil
	}
	return r
}

// currentLog returns the log that a broker reported in the partition's present leader epoch. An older report is stale:
// the partition has had a leader since, so the log may have changed.
func (v *Inventories) currentLog(img *fsm.Image, broker int32, id fsm.PartitionID, leaderEpoch int32) (replicaLog, bool) {
	r := v.of(img, broker)
	if r == nil {
		return noReplica, false
	}
	log, ok := r.replica(id)
	return log, ok && log.stray == nil && log.reportedIn == leaderEpoch
}

// electionWait returns the timers of a leaderless partition. New timers start at now.
func (v *Inventories) electionWait(id fsm.PartitionID, leaderEpoch int32, now time.Time) electionWait {
	if v != nil {
		if w, ok := v.waits[id]; ok && w.leaderEpoch == leaderEpoch {
			return w
		}
	}
	return electionWait{leaderEpoch: leaderEpoch, since: now}
}

// InventoryReport is the inventory of one incarnation of a broker. It is written until Seal and not afterwards.
type InventoryReport struct {
	broker int32
	epoch  int64
	// offset is the metadata offset next after what the broker had applied when it looked.
	offset int64
	// replicas by partition, one for each once the report is sealed.
	replicas []replicaLog
	strays   int
}

// replicaLog is one log of a broker.
type replicaLog struct {
	id              fsm.PartitionID
	lastLeaderEpoch int32
	// greatestEpoch is the greatest leader epoch that the log has seen. No leader may have it again (I9).
	greatestEpoch int32
	start, end    int64
	// unreadable says that there is a log of which nothing is known: it could not be opened, and may be the greatest.
	unreadable bool
	// stray is nil for a replica that the broker's metadata gives it.
	stray *controllerv1.StrayReplica
	// movedTo are the replicas that the lineage before had last, where this one began with others.
	movedTo []int32
	// reportedIn is the leader epoch that the leaderless partition had when the report arrived.
	reportedIn int32
}

// noReplica is the log of a broker that has none.
var noReplica = replicaLog{lastLeaderEpoch: -1, greatestEpoch: -1}

// NewInventoryReport begins the report of a broker that holds this broker epoch. metadataOffset is next after what it
// had applied when it looked.
func NewInventoryReport(broker int32, brokerEpoch, metadataOffset int64) *InventoryReport {
	return &InventoryReport{broker: broker, epoch: brokerEpoch, offset: metadataOffset}
}

// Add takes in a part of the report. An error says what is wrong with it.
func (r *InventoryReport) Add(part []*controllerv1.ReplicaInventory) error {
	if len(r.replicas)+len(part) > maxReportReplicas {
		return fmt.Errorf("broker %d reports more than %d replicas", r.broker, maxReportReplicas)
	}
	for _, p := range part {
		h, err := replicaLogFromProto(p)
		if err != nil {
			return fmt.Errorf("broker %d: %w", r.broker, err)
		}
		if h.stray != nil {
			r.strays++
		}
		r.replicas = append(r.replicas, h)
	}
	if r.strays > maxReportStrays {
		return fmt.Errorf("broker %d reports more than %d strays", r.broker, maxReportStrays)
	}
	return nil
}

func replicaLogFromProto(p *controllerv1.ReplicaInventory) (replicaLog, error) {
	topic, err := fsm.UUIDFromBytes(p.GetTopicId())
	if err != nil || topic.IsZero() || p.GetPartitionId() < 0 {
		return replicaLog{}, fmt.Errorf("it names no partition: topic id of %d bytes, partition %d", len(p.GetTopicId()), p.GetPartitionId())
	}
	h := replicaLog{id: fsm.PartitionID{Topic: topic, Partition: p.GetPartitionId()}, lastLeaderEpoch: -1, greatestEpoch: -1, stray: p.GetStray(), movedTo: p.GetMovedTo()}
	if slices.ContainsFunc(h.movedTo, func(id int32) bool { return id < 0 }) {
		return replicaLog{}, fmt.Errorf("%s-%d was moved to %v, and no broker has a negative id", topic, h.id.Partition, h.movedTo)
	}
	if p.GetUnreadable() {
		h.unreadable = true
		return h, nil
	}
	h.lastLeaderEpoch, h.start, h.end = p.GetLastLeaderEpoch(), p.GetLogStartOffset(), p.GetLogEndOffset()
	if h.lastLeaderEpoch < -1 || h.start < 0 || h.end < h.start {
		return replicaLog{}, fmt.Errorf("the log of %s-%d reaches from %d to %d in leader epoch %d", topic, h.id.Partition, h.start, h.end, h.lastLeaderEpoch)
	}
	h.greatestEpoch = max(h.lastLeaderEpoch, p.GetGreatestLeaderEpoch())
	return h, nil
}

// Seal ends the report. Of several logs of one partition the one that the broker's metadata gives it counts, else the
// youngest stray, which is the one that a role would take back.
func (r *InventoryReport) Seal() {
	slices.SortFunc(r.replicas, func(a, b replicaLog) int {
		return cmp.Or(comparePartitions(a.id, b.id), cmp.Compare(b.recency(), a.recency()))
	})
	r.replicas = slices.CompactFunc(r.replicas, func(a, b replicaLog) bool { return a.id == b.id })
}

// recency orders the logs that one broker has of one partition.
func (h *replicaLog) recency() int64 {
	if h.stray == nil {
		return 1<<63 - 1
	}
	return h.stray.GetSinceMs()
}

func comparePartitions(a, b fsm.PartitionID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
}

// Len is the number of replicas in the report.
func (r *InventoryReport) Len() int { return len(r.replicas) }

// replica returns what the report says of a partition, false when the broker holds no log of it.
func (r *InventoryReport) replica(id fsm.PartitionID) (replicaLog, bool) {
	i, found := slices.BinarySearchFunc(r.replicas, id, func(h replicaLog, id fsm.PartitionID) int { return comparePartitions(h.id, id) })
	if !found {
		return noReplica, false
	}
	return r.replicas[i], true
}

// ReportInventory takes in the inventory of a broker. It must be of the present incarnation, and made after the broker
// had applied its own registration: before that it may still have led partitions by older metadata, and written to them
// after it looked. It must also know of this controller's claim, and so of all that was decided before. A report that comes too late for an election is recorded as what the election may have cost.
func ReportInventory(img *fsm.Image, env *Env, r *InventoryReport) Decision[*controllerv1.ReportInventoryResponse] {
	b, ok := currentRegistration(img, r.broker, r.epoch)
	if !ok {
		stale := staleBroker(b, r.broker, r.epoch)
		return refuse[*controllerv1.ReportInventoryResponse](stale.GetCode(), "%s", stale.GetMessage())
	}
	if r.offset <= b.Epoch {
		return refuse[*controllerv1.ReportInventoryResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"broker %d looked at its logs before it had applied its registration at metadata offset %d; it must look again", b.ID, b.Epoch)
	}
	if r.offset <= env.Inventories.claimed {
		return refuse[*controllerv1.ReportInventoryResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"broker %d looked at its logs before it had applied this controller's claim at metadata offset %d; it must look again", b.ID, env.Inventories.claimed)
	}
	late, moved := lateReports(img, r), env.movedSince(img, r)
	return Decision[*controllerv1.ReportInventoryResponse]{
		Batches: append(
			env.batches(img, reason("late_inventory", "broker %d reported after elections that it was missing in", b.ID), late),
			env.batches(img, reason("replicas_rejoined", "broker %d knows that %d partitions were moved after the snapshot was taken", b.ID, len(moved)), moved)...),
		Reply:  &controllerv1.ReportInventoryResponse{Replicas: int32(r.Len())}, //nolint:gosec // maxReportReplicas bounds it
		Update: func(s *SoftState) { s.Inventories.Report(r.pruned(img)) },
	}
}

// pruned is the report without what nobody will ask for: logs of partitions whose leader is known.
func (r *InventoryReport) pruned(img *fsm.Image) *InventoryReport {
	k := *r
	k.replicas = nil
	var topic *fsm.Topic
	for _, h := range r.replicas {
		if topic == nil || topic.ID() != h.id.Topic {
			topic, _ = img.Topic(h.id.Topic)
		}
		if topic != nil {
			p, ok := topic.Partition(h.id.Partition)
			if ok && p.Leader != noLeader {
				continue
			}
			h.reportedIn = p.LeaderEpoch
		}
		k.replicas = append(k.replicas, h)
	}
	return &k
}

// lateReports are the records that add a broker's logs to the elections that it was missing in. The first report after
// an election counts: by the next one the broker may have cut its log to the elected one.
func lateReports(img *fsm.Image, r *InventoryReport) []*metadatav1.Record {
	var records []*metadatav1.Record
	for id, e := range img.RecoveryElections() {
		isLate := func(l fsm.LateInventory) bool { return l.Broker == r.broker }
		if !slices.Contains(e.Missing, r.broker) || slices.ContainsFunc(e.Late, isLate) {
			continue
		}
		h, _ := r.replica(id)
		if h.unreadable {
			continue // it still is missing
		}
		now := *e
		now.Late = append(slices.Clone(e.Late), h.late(r.broker))
		slices.SortFunc(now.Late, func(a, b fsm.LateInventory) int { return cmp.Compare(a.Broker, b.Broker) })
		records = append(records, recoveryRecord(id, &now))
	}
	return records
}

func (h *replicaLog) late(broker int32) fsm.LateInventory {
	return fsm.LateInventory{Broker: broker, LastLeaderEpoch: h.lastLeaderEpoch, LogStartOffset: h.start, LogEndOffset: h.end}
}

func recoveryRecord(id fsm.PartitionID, e *fsm.RecoveryElection) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_RecoveryElected{RecoveryElected: e.Record(id)}}
}
