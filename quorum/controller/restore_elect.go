package controller

import (
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ballot collects the reported logs of a partition that awaits inventories.
//
// The leader and the ISR in a restored snapshot may be hours old. If that leader had fallen behind since, electing it
// would make the other replicas truncate acknowledged records. A restore therefore clears both, and the logs decide.
//
// For example:
//
//	broker   last leader epoch   end offset
//	1        4                   900          led epoch 4, and kept appending after it was replaced
//	2        5                   850          the winner
//	3        5                   840
//
// Broker 1 has the most records, but those after the start of epoch 5 were never committed.
//
// Unlike in Raft, a majority of reports is not enough. The ISR may have been a single replica, and that one may be the
// missing one.
type ballot struct {
	id fsm.PartitionID
	p  fsm.Partition
	// reports holds the readable logs, in replica order.
	reports []reportedReplica
	// missing lists the replicas with unknown logs, in replica order. A stray counts as missing until its broker has
	// reopened it. unreadable is the subset that could not be opened.
	missing, unreadable []int32
	// winner is the longest log on an active broker, or nil. A tie goes to the first undamaged replica, because logs
	// with the same last epoch and end offset are identical.
	winner *reportedReplica
	// epoch is the highest leader epoch in the metadata or in any reported log.
	epoch int32
	// committed is the newest high watermark in the reports.
	committed logEnd
}

// reportedReplica is one replica's entry in an election.
type reportedReplica struct {
	broker  int32
	present bool
	active  bool
	held    replicaLog
}

func (e *Env) newBallot(img *fsm.Image, id fsm.PartitionID, p fsm.Partition) *ballot {
	b := &ballot{id: id, p: p, epoch: p.LeaderEpoch}
	up := active(img)
	for _, broker := range p.Replicas {
		r := e.Inventories.of(img, broker)
		if r == nil {
			b.missing = append(b.missing, broker)
			continue
		}
		h, present := r.replica(id)
		// A broker that starts without a directory cannot list the logs in it, so they are unknown and not empty.
		h.unreadable = h.unreadable || (!present && !hasOnline(img, &p, broker))
		if h.unreadable {
			b.unreadable = append(b.unreadable, broker)
		}
		if h.stray != nil || h.unreadable {
			b.missing = append(b.missing, broker)
			continue
		}
		b.reports = append(b.reports, reportedReplica{broker: broker, present: present, active: up(broker), held: h})
		b.epoch = max(b.epoch, h.greatestEpoch)
		if h.committed.compare(b.committed) > 0 {
			b.committed = h.committed
		}
	}
	for i := range b.reports {
		r := &b.reports[i]
		if r.active &&
			(b.winner == nil || cmp.Or(b.compare(r, b.winner), index(b.winner.held.damaged)-index(r.held.damaged)) > 0) {
			b.winner = r
		}
	}
	return b
}

// compare orders logs by last leader epoch, then by end offset, like the vote in Raft (section 5.4.1). "Longest" in
// this package means this order. The epoch comes first, because a deposed leader can have many records that were never
// committed.
func (h *replicaLog) compare(o *replicaLog) int {
	return logEnd{h.lastLeaderEpoch, h.end}.compare(logEnd{o.lastLeaderEpoch, o.end})
}

// complete reports whether the election loses nothing: every replica has reported, and none is ahead of the winner.
func (b *ballot) complete() bool {
	return b.electable() && len(b.missing) == 0 && len(b.ahead()) == 0
}

// electable reports whether there is a winner and the leader epoch can still grow.
func (b *ballot) electable() bool { return b.winner != nil && b.epoch < math.MaxInt32 }

// ahead returns the replicas that reported a longer log than the winner's but are not active.
func (b *ballot) ahead() []reportedReplica {
	var list []reportedReplica
	for _, r := range b.reports {
		if b.winner != nil && b.compare(&r, b.winner) > 0 {
			list = append(list, r)
		}
	}
	return list
}

// fenced returns the inactive replicas that have reported and that the election waits for.
func (b *ballot) fenced() []reportedReplica {
	if b.winner == nil {
		return b.reports
	}
	return b.ahead()
}

// elect returns the records that make the winner the leader and the only ISR member. If the ballot is incomplete, the
// election is marked as unclean, and a second record lists the missing replicas.
//
// The others may be behind or have diverged, so they join the ISR by fetching, like any follower. The leader epoch is
// explicit because it must exceed every epoch in the reported logs. Otherwise one epoch could name two different
// sequences of records, and followers would miss a divergence.
func (b *ballot) elect(img *fsm.Image) []*metadatav1.Record {
	rec := &metadatav1.PartitionChange{
		TopicId: b.id.Topic.Bytes(), PartitionId: b.id.Partition,
		Isr: &metadatav1.BrokerIDs{Ids: []int32{b.winner.broker}}, Leader: proto.Int32(b.winner.broker),
		LeaderEpoch: proto.Int32(b.epoch + 1), AwaitingInventory: proto.Bool(false),
	}
	if places := b.places(img); places != nil {
		rec.Directories = directoryIDs(places)
	}
	e := b.recovery()
	if e == nil {
		return []*metadatav1.Record{changeRecord(rec)}
	}
	rec.Recovering = proto.Bool(true)
	return []*metadatav1.Record{changeRecord(rec), recoveryRecord(b.id, e)}
}

// places returns corrected directories if the metadata has the winner's log in an offline directory. The winner could
// read the log, so it must be elsewhere. Otherwise places returns nil.
func (b *ballot) places(img *fsm.Image) []fsm.UUID {
	if hasOnline(img, &b.p, b.winner.broker) {
		return nil
	}
	list := slices.Clone(b.p.Directories)
	w, _ := img.Broker(b.winner.broker)
	list[slices.Index(b.p.Replicas, b.winner.broker)] = w.OnlyDirectory()
	return list
}

// recovery describes what an election with an incomplete ballot may lose. It returns nil for a complete ballot.
func (b *ballot) recovery() *fsm.RecoveryElection {
	if b.complete() {
		return nil
	}
	e := &fsm.RecoveryElection{
		Leader: b.winner.broker, LeaderEpoch: b.epoch + 1,
		LastLeaderEpoch: b.winner.held.lastLeaderEpoch, LogEndOffset: b.winner.held.end,
		Missing: slices.Clone(b.missing),
	}
	for _, r := range b.ahead() {
		e.Missing = append(e.Missing, r.broker)
		e.Late = append(e.Late, r.held.late(r.broker))
	}
	slices.SortFunc(e.Late, func(a, b fsm.LateInventory) int { return cmp.Compare(a.Broker, b.Broker) })
	return e
}

// ElectFromInventories elects the longest log of each awaiting partition once all its replicas have reported. No
// existing record is lost, so it needs no operator. If another broker has a longer stray, that broker becomes a replica
// first. The reply is true if another run has more to do.
//
// There is no timeout. If the longest log is on a fenced broker, the partition waits for that broker. Only
// [ElectAwaiting] gives up records.
func ElectFromInventories(img *fsm.Image, env *Env) Decision[bool] {
	var records, rejoined []*metadatav1.Record
	more := false
	for id := range img.Awaiting() {
		p, _ := img.Partition(id)
		if !env.allReported(img, p.Replicas) {
			continue
		}
		b := env.newBallot(img, id, p)
		if !b.complete() {
			continue
		}
		if more = len(records)+len(rejoined) >= env.Limits.MaxRecoveriesPerRun; more {
			break
		}
		if rec := env.rejoin(img, id, p, env.longerStrays(img, b)); rec != nil {
			rejoined = append(rejoined, rec)
			continue
		}
		records = append(records, b.elect(img)...)
	}
	return Decision[bool]{Reply: more, Batches: append(
		env.batches(img, reason("inventories_complete", "all replicas of %s have reported their logs",
			counted(len(records), "partition")), records),
		env.batches(img, reason("replicas_rejoined", "%d partitions have longer logs on brokers outside their replica lists",
			len(rejoined)), rejoined)...)}
}

// allReported is a cheap check that avoids building a ballot for most waiting partitions.
func (e *Env) allReported(img *fsm.Image, replicas []int32) bool {
	for _, broker := range replicas {
		if e.Inventories.of(img, broker) == nil {
			return false
		}
	}
	return true
}

// ElectAwaiting implements `skiff elect --awaiting`: it elects leaders without the missing inventories, which may lose
// records. It is refused during recovery.election.wait.ms unless the request sets Now. An empty partition list means
// all awaiting partitions.
//
// It writes one batch, so that no election is committed without the record of its missing replicas. The reply counts
// the partitions that did not fit.
func ElectAwaiting(img *fsm.Image, env *Env, req *controllerv1.ElectAwaitingRequest) Decision[*controllerv1.ElectAwaitingResponse] {
	if left := env.recoveryWaitLeft(); left > 0 && !req.GetNow() && img.NumAwaiting() > 0 {
		return refuse[*controllerv1.ElectAwaitingResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"brokers have %d ms left to report their logs; wait, or use --now and lose the records that only the missing brokers have", left.Milliseconds())
	}
	r := &forcedElection{img: img, env: env, reply: &controllerv1.ElectAwaitingResponse{}, size: proto.Size(env.emptyBatch(img, forcedElectionReason()))}
	if len(req.GetPartitions()) == 0 {
		for id := range img.Awaiting() {
			if r.reply.GetRemaining() > 0 { // the batch is full
				r.reply.Remaining++
				continue
			}
			r.elect(id)
		}
	}
	for _, tp := range req.GetPartitions() {
		r.electNamed(tp)
	}
	if req.GetValidateOnly() {
		return Decision[*controllerv1.ElectAwaitingResponse]{Reply: r.reply}
	}
	batches, refused := env.oneBatch(img, forcedElectionReason(), r.records)
	if refused != nil {
		return Decision[*controllerv1.ElectAwaitingResponse]{Refused: refused}
	}
	return Decision[*controllerv1.ElectAwaitingResponse]{Batches: batches, Reply: r.reply}
}

func forcedElectionReason() *metadatav1.Reason {
	return reason("recovery_election_requested", "an operator requested elections without waiting for the missing brokers")
}

// forcedElection holds the state of one ElectAwaiting request.
type forcedElection struct {
	img     *fsm.Image
	env     *Env
	reply   *controllerv1.ElectAwaitingResponse
	records []*metadatav1.Record
	size    int
	// seen detects partitions that the request names twice.
	seen map[fsm.PartitionID]bool
}

func (g *forcedElection) electNamed(tp *controllerv1.TopicPartition) {
	topic, ok := g.img.TopicByName(tp.GetTopic())
	if !ok {
		g.refuse(tp, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "there is no topic %.60q", tp.GetTopic())
		return
	}
	id := fsm.PartitionID{Topic: topic.ID(), Partition: tp.GetPartitionId()}
	p, ok := topic.Partition(tp.GetPartitionId())
	switch {
	case !ok:
		g.refuse(tp, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "topic %s has no partition %d",
			topic.Name(), tp.GetPartitionId())
	case !p.AwaitingInventory:
		g.refuse(tp, controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED,
			"the partition is not waiting for brokers to report their logs")
	case g.seen[id]:
		g.refuse(tp, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "the partition appears twice in the request")
	default:
		if g.seen == nil {
			g.seen = map[fsm.PartitionID]bool{}
		}
		g.seen[id] = true
		g.elect(id)
	}
}

// elect holds the election for one partition, or adds an error to the reply.
func (g *forcedElection) elect(id fsm.PartitionID) {
	topic, _ := g.img.Topic(id.Topic)
	p, _ := topic.Partition(id.Partition)
	b, named := g.env.newBallot(g.img, id, p), &controllerv1.TopicPartition{Topic: topic.Name(), PartitionId: id.Partition}
	more := g.env.longerStrays(g.img, b)
	if rec := g.env.rejoin(g.img, id, p, more); rec != nil {
		if g.add(rec) {
			g.refuse(named, controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE,
				"brokers %v have longer logs and are being added as replicas; retry when they have reported again", more)
		}
		return
	}
	if !b.electable() {
		g.refuse(named, controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE,
			"none of the replicas %v is up and has reported its log", p.Replicas)
		return
	}
	if g.add(b.elect(g.img)...) {
		g.reply.Elections = append(g.reply.Elections, b.toProto(topic))
	}
}

// add appends one partition's records. If the batch is full, it counts the partition as remaining and returns false.
func (g *forcedElection) add(records ...*metadatav1.Record) bool {
	size := 0
	for _, r := range records {
		size += proto.Size(r) + 6
	}
	if len(g.records)+len(records) > g.env.Limits.MaxRecordsPerBatch || g.size+size > g.env.Limits.MaxBatchBytes {
		g.reply.Remaining++
		return false
	}
	g.records, g.size = append(g.records, records...), g.size+size
	return true
}

func (g *forcedElection) refuse(tp *controllerv1.TopicPartition, code controllerv1.ErrorCode, format string, args ...any) {
	if len(g.reply.GetRefused()) == maxListed {
		g.reply.Remaining++
		return
	}
	g.reply.Refused = append(g.reply.Refused, &controllerv1.ElectLeaderResult{
		Topic: tp.GetTopic(), PartitionId: tp.GetPartitionId(), Error: itemError(code, format, args...),
	})
}

// toProto converts the election for the reply.
func (b *ballot) toProto(topic *fsm.Topic) *controllerv1.RecoveryElection {
	if e := b.recovery(); e != nil {
		return electionToProto(topic, b.id, e)
	}
	return &controllerv1.RecoveryElection{
		Topic: topic.Name(), TopicId: b.id.Topic.Bytes(), PartitionId: b.id.Partition,
		Leader: b.winner.broker, LeaderEpoch: b.epoch + 1, LogEndOffset: b.winner.held.end,
	}
}

func electionToProto(topic *fsm.Topic, id fsm.PartitionID, e *fsm.RecoveryElection) *controllerv1.RecoveryElection {
	out := &controllerv1.RecoveryElection{
		Topic: topic.Name(), TopicId: id.Topic.Bytes(), PartitionId: id.Partition,
		Leader: e.Leader, LeaderEpoch: e.LeaderEpoch, LogEndOffset: e.LogEndOffset, Missing: slices.Clone(e.Missing),
	}
	for _, l := range e.Late {
		out.Late = append(out.Late, &controllerv1.ReplicaReport{
			BrokerId: l.Broker, Present: l.LogEndOffset > 0 || l.LastLeaderEpoch >= 0, LastLeaderEpoch: l.LastLeaderEpoch,
			LogStartOffset: l.LogStartOffset, LogEndOffset: l.LogEndOffset,
		})
	}
	return out
}
