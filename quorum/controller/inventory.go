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

// Limits for the inventory of one broker (I20).
const (
	maxReportReplicas = 2_000_000
	maxReportStrays   = 200_000
	// maxReportEpochs bounds the earlier leader epochs of one log. Further ones are ignored.
	maxReportEpochs = 16
)

// Inventories holds the logs that each broker has reported. Elections use it when the metadata does not identify a
// complete replica: after a restore, after an undelete, and in unclean elections.
//
// It is soft state, and brokers report again to every new controller. It is not safe for concurrent use. Reading from a
// nil *Inventories finds no reports.
//
// A report describes the past, so each use checks that it still applies:
//
//	since the report                     detected by
//	the broker has restarted             of: the broker epoch differs
//	the partition has had a leader       currentLog: the leader epoch differs
//	a topic of the broker was deleted    upToDate: the report's offset is too low
//
// Brokers send reports without being asked, because the quorum never calls a broker.
type Inventories struct {
	// since is when this controller became active.
	since time.Time
	// claimed is the metadata offset of this controller's claim. Older reports are refused, because they may predate a
	// deletion by the previous controller.
	claimed int64
	reports map[int32]*InventoryReport
	// required maps a broker to the metadata offset that its report must cover. Deleting a topic sets it, because
	// earlier reports do not list that topic's strays.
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

// Reset drops all reports. It is called when a claim opens at the given metadata offset.
func (v *Inventories) Reset(claimed int64, now time.Time) {
	v.since, v.claimed, v.waits = now, claimed, nil
	clear(v.reports)
	clear(v.required)
}

// requireReport marks the brokers' reports as outdated until they cover the metadata before offset next.
func (v *Inventories) requireReport(brokers map[int32]bool, next int64) {
	for id := range brokers {
		v.required[id] = next
	}
}

// upToDate reports whether a broker's inventory covers all topic deletions so far.
func (v *Inventories) upToDate(img *fsm.Image, broker int32) bool {
	r := v.of(img, broker)
	return r != nil && r.offset >= v.required[broker]
}

// Report replaces a broker's inventory, unless the stored one is from a later incarnation.
func (v *Inventories) Report(r *InventoryReport) {
	if was, ok := v.reports[r.broker]; !ok || was.epoch <= r.epoch {
		v.reports[r.broker] = r
		v.received++
	}
}

// Received returns the number of reports so far. When it grows, an election may have become possible.
func (v *Inventories) Received() uint64 { return v.received }

// Reported reports whether a broker's current incarnation has sent an inventory.
func (v *Inventories) Reported(img *fsm.Image, broker int32) bool { return v.of(img, broker) != nil }

// of returns the report of a broker's current incarnation, or nil. Earlier reports do not count, because a restart can
// lose unflushed records.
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

// electionWait returns the timers of a leaderless partition. New timers are zero.
func (v *Inventories) electionWait(id fsm.PartitionID, leaderEpoch int32) electionWait {
	if v != nil {
		if w, ok := v.waits[id]; ok && w.leaderEpoch == leaderEpoch {
			return w
		}
	}
	return electionWait{leaderEpoch: leaderEpoch}
}

// InventoryReport is one broker's inventory. Build it with Add and Seal; it is read-only afterwards.
type InventoryReport struct {
	broker int32
	epoch  int64
	// offset is the broker's next metadata offset at the time of the report.
	offset int64
	// replicas is sorted and has one entry per partition after Seal.
	replicas []replicaLog
	strays   int
}

// replicaLog describes one log on a broker.
type replicaLog struct {
	id              fsm.PartitionID
	lastLeaderEpoch int32
	// greatestEpoch is the highest leader epoch that the log has seen, even without a record. A new leader must get a
	// higher one (I9).
	greatestEpoch int32
	start, end    int64
	// committed is the end of the records below the replica's high watermark, or zero.
	committed logEnd
	// earlierEpochs holds the ends of the newest leader epochs before lastLeaderEpoch. It may be incomplete.
	earlierEpochs []*controllerv1.LeaderEpochEnd
	// unreadable is true if the log could not be opened. It may be the longest, so it must not count as empty.
	unreadable bool
	// complete is true if the log has every record that its replica has confirmed, even after a power failure (I35).
	complete bool
	// damaged is true if some records cannot be read, or were cut off without a power failure.
	damaged bool
	// stray is nil if the replica is assigned to the broker.
	stray *controllerv1.StrayReplica
	// movedTo is the partition's last replica list before a restore, if the restored list differs.
	movedTo []int32
	// reportedIn is the leader epoch that the leaderless partition had when the report arrived.
	reportedIn int32
}

// noReplica represents a missing log. It compares like an empty one.
var noReplica = replicaLog{lastLeaderEpoch: -1, greatestEpoch: -1}

// NewInventoryReport returns an empty report. metadataOffset is the broker's next metadata offset.
func NewInventoryReport(broker int32, brokerEpoch, metadataOffset int64) *InventoryReport {
	return &InventoryReport{broker: broker, epoch: brokerEpoch, offset: metadataOffset}
}

// Add validates and appends one part of the report. Large inventories arrive in several messages.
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
		return replicaLog{}, fmt.Errorf("invalid partition in the inventory: topic id of %d bytes, partition %d",
			len(p.GetTopicId()), p.GetPartitionId())
	}
	h := replicaLog{id: fsm.PartitionID{Topic: topic, Partition: p.GetPartitionId()}, lastLeaderEpoch: -1, greatestEpoch: -1, stray: p.GetStray(), movedTo: p.GetMovedTo()}
	if slices.ContainsFunc(h.movedTo, func(id int32) bool { return id < 0 }) {
		return replicaLog{}, fmt.Errorf("the reported replicas of %s-%d include a negative broker id: %v",
			topic, h.id.Partition, h.movedTo)
	}
	if p.GetUnreadable() {
		h.unreadable = true
		return h, nil
	}
	h.lastLeaderEpoch, h.start, h.end = p.GetLastLeaderEpoch(), p.GetLogStartOffset(), p.GetLogEndOffset()
	if h.lastLeaderEpoch < -1 || h.start < 0 || h.end < h.start {
		return replicaLog{}, fmt.Errorf("invalid log of %s-%d: start offset %d, end offset %d, leader epoch %d",
			topic, h.id.Partition, h.start, h.end, h.lastLeaderEpoch)
	}
	h.greatestEpoch, h.complete, h.damaged = max(h.lastLeaderEpoch,
		p.GetGreatestLeaderEpoch()), p.GetComplete(), p.GetDamaged()
	h.committed = logEnd{min(p.GetHighWatermarkEpoch(), h.lastLeaderEpoch), min(p.GetHighWatermark(), h.end)}
	h.earlierEpochs = slices.Clone(p.GetEarlierEpochs()[:min(len(p.GetEarlierEpochs()), maxReportEpochs)])
	return h, nil
}

// extends reports whether h is certain to have every record of o, and more. Records below the start of h do not count,
// because they were deleted on purpose.
//
// One leader writes all records of a leader epoch. So two logs that have the same epoch at an offset are equal up to
// that offset, as in Raft (section 5.3).
func (h *replicaLog) extends(o *replicaLog) bool {
	covers := func(e *controllerv1.LeaderEpochEnd) bool {
		return e.GetLeaderEpoch() == o.lastLeaderEpoch && e.GetEndOffset() >= o.end
	}
	return h.end > o.end &&
		(o.start == o.end || h.start >= o.end || h.lastLeaderEpoch == o.lastLeaderEpoch ||
			slices.ContainsFunc(h.earlierEpochs, covers))
}

// Seal sorts the report and keeps one log per partition: the assigned replica, or else the most recent stray. That is
// the log which the broker would open.
func (r *InventoryReport) Seal() {
	slices.SortFunc(r.replicas, func(a, b replicaLog) int {
		return cmp.Or(comparePartitions(a.id, b.id), cmp.Compare(b.recency(), a.recency()))
	})
	r.replicas = slices.CompactFunc(r.replicas, func(a, b replicaLog) bool { return a.id == b.id })
}

// recency ranks a broker's logs of one partition. The assigned replica ranks highest.
func (h *replicaLog) recency() int64 {
	if h.stray == nil {
		return 1<<63 - 1
	}
	return h.stray.GetSinceMs()
}

func comparePartitions(a, b fsm.PartitionID) int {
	return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.Partition, b.Partition))
}

// Len returns the number of replicas in the report.
func (r *InventoryReport) Len() int { return len(r.replicas) }

// replica returns the reported log of a partition, or false if the report has none.
func (r *InventoryReport) replica(id fsm.PartitionID) (replicaLog, bool) {
	i, found := slices.BinarySearchFunc(r.replicas, id, func(h replicaLog, id fsm.PartitionID) int { return comparePartitions(h.id, id) })
	if !found {
		return noReplica, false
	}
	return r.replicas[i], true
}

// ReportInventory stores a broker's inventory. It accepts a report only if the broker had applied both of these:
//
//   - Its own registration. Before that, it may still have been a leader under old metadata, and its logs may have
//     grown since the report.
//   - This controller's claim, and so every earlier decision.
//
// If a leader was already elected without this broker, the late report is recorded to show what was lost.
func ReportInventory(img *fsm.Image, env *Env, r *InventoryReport) Decision[*controllerv1.ReportInventoryResponse] {
	b, ok := currentRegistration(img, r.broker, r.epoch)
	if !ok {
		stale := staleBroker(b, r.broker, r.epoch)
		return refuse[*controllerv1.ReportInventoryResponse](stale.GetCode(), "%s", stale.GetMessage())
	}
	if r.offset <= b.Epoch {
		return refuse[*controllerv1.ReportInventoryResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the inventory of broker %d is older than its registration at metadata offset %d; it must send a new one",
			b.ID, b.Epoch)
	}
	if r.offset <= env.Inventories.claimed {
		return refuse[*controllerv1.ReportInventoryResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the inventory of broker %d is older than the controller failover at metadata offset %d; it must send a new one",
			b.ID, env.Inventories.claimed)
	}
	late, moved := lateReports(img, r), env.movedSince(img, r)
	return Decision[*controllerv1.ReportInventoryResponse]{
		Batches: append(
			env.batches(img,
				reason("late_inventory", "broker %d reported its logs after leaders were elected without it", b.ID), late),
			env.batches(img, reason("replicas_rejoined", "broker %d reported the reassignment of %s after the restored snapshot",
				b.ID, counted(len(moved), "partition")), moved)...),
		Reply:  &controllerv1.ReportInventoryResponse{Replicas: int32(r.Len())}, //nolint:gosec // maxReportReplicas bounds it
		Update: func(s *SoftState) { s.Inventories.Report(r.pruned(img)) },
	}
}

// pruned returns the report without the partitions that have a leader. No election needs them, and they can be
// millions.
//
// It also sets reportedIn for the logs that it keeps. Logs of unknown partitions are kept too, because an undelete
// needs them.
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

// lateReports returns records that add a broker's logs to the elections held without it. Only the first report counts,
// because the broker then truncates its log to match the leader.
func lateReports(img *fsm.Image, r *InventoryReport) []*metadatav1.Record {
	var records []*metadatav1.Record
	for id, e := range img.RecoveryElections() {
		isLate := func(l fsm.LateInventory) bool { return l.Broker == r.broker }
		if !slices.Contains(e.Missing, r.broker) || slices.ContainsFunc(e.Late, isLate) {
			continue
		}
		h, _ := r.replica(id)
		if h.unreadable {
			continue // its length is still unknown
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
