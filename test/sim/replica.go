package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// tailsDir is the directory on a replica's disk for the records that it cuts off.
const tailsDir = "/stray"

// hosted is an open replica: the real Partition and its parked requests.
type hosted struct {
	b     *broker
	id    fsm.PartitionID
	topic string
	solo  *replica.PartitionDriver
	log   *partlog.Log
	dir   *logDir
	disk  *disk
	// writes wait for replication, and reads wait for new records.
	writes []*write
	reads  []*parkedFetch
	// high was the high watermark in the leader epoch highEpoch.
	high      int64
	highEpoch int32
	// known holds the broker epoch of each follower's last fetch. It is valid in the leader epoch knownIn.
	known   map[int32]int64
	knownIn int32
	// flushing is set while a flush is on the agenda.
	flushing bool
	// coordinator is set while the broker leads this partition of an internal topic.
	coordinator *coordinator
}

// settings returns the settings of a topic on this broker. The segment size comes from Options.
func (b *broker) settings(topic string) topicconfig.Settings {
	set := topicconfig.Of(b.img, b.static, topic)
	set.SegmentBytes = int32(b.s.opt.SegmentBytes) //nolint:gosec // some thousands, or a million
	return b.s.plant.settings(set)
}

// apply updates the roles of replicas from a delta, in the order of replica.Manager.Apply.
func (b *broker) apply(d *fsm.Delta) {
	local := d.Local(b.id)
	for _, c := range local.Deleted {
		if b.s.plant == KeepRemoved && c.New != nil {
			continue
		}
		b.putAway(fsm.PartitionID{Topic: c.Topic, Partition: c.Partition})
	}
	for _, c := range local.Led {
		b.lead(c)
	}
	for _, c := range local.Followed {
		b.followPartition(c)
	}
	for _, leader := range sortedInts(b.fetchers) {
		if f := b.fetchers[leader]; f.grown {
			f.grown = false
			f.interrupt()
		}
	}
	b.reportDirs()
	b.reconsider(d)
	b.s.check.roles(b, d)
	if b.s.opt.Transactions {
		b.coordinate()
	}
}

// reconsider updates every partition after brokers or configs have changed.
func (b *broker) reconsider(d *fsm.Delta) {
	if len(d.Brokers)+len(d.Configs) == 0 {
		return
	}
	for _, id := range sortedKeys(b.replicas) {
		h := b.replicas[id]
		if len(d.Configs) > 0 {
			h.solo.Configure(b.settings(h.topic))
		} else {
			h.solo.RecheckHighWatermark()
		}
		h.changed()
	}
}

func (b *broker) putAway(id fsm.PartitionID) {
	b.release(id)
	delete(b.misplaced, id)
	h := b.replicas[id]
	if h == nil {
		return
	}
	b.s.check.putAway(b, id)
	b.takeOffline(h)
	b.stray(h.dir, id)
}

func (b *broker) lead(c fsm.LocalPartition) {
	h := b.hold(c)
	if h == nil {
		return
	}
	b.notePlace(h, c.New.DirectoryOf(b.id))
	if c.NewLeaderEpoch {
		b.release(h.id)
	}
	if err := h.solo.Lead(*c.New, b.settings(h.topic), b.id); err != nil {
		b.s.fail(14, "%s cannot lead %s in epoch %d: %v", b.name, b.s.check.name(h.id), c.New.LeaderEpoch, err)
		return
	}
	if c.NewLeaderEpoch {
		b.s.tracef("%s leads %s in epoch %d, ISR %v, log end %d",
			b.name, b.s.check.name(h.id), c.New.LeaderEpoch, c.New.ISR, h.log.EndOffset())
	}
	h.changed()
}

func (b *broker) followPartition(c fsm.LocalPartition) {
	h := b.hold(c)
	if h == nil {
		return
	}
	b.notePlace(h, c.New.DirectoryOf(b.id))
	fresh, err := h.solo.Follow(*c.New, b.settings(h.topic), b.id)
	if err != nil {
		b.s.fail(14, "%s cannot follow %s in epoch %d: %v", b.name, b.s.check.name(h.id), c.New.LeaderEpoch, err)
		return
	}
	if fresh {
		b.release(h.id)
		if c.New.Leader != -1 {
			b.assign(h.id, c.New.Leader, c.New.LeaderEpoch)
		}
	}
	h.changed()
}

// hold returns the partition, and opens its log if necessary.
func (b *broker) hold(c fsm.LocalPartition) *hosted {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	if h := b.replicas[id]; h != nil {
		return h
	}
	dir := b.place(c)
	if dir == nil {
		return nil
	}
	d := dir.disks[id]
	if d == nil {
		d = newDisk()
		dir.disks[id] = d
	}
	d.stray = false
	log, err := b.open(id, d)
	if err != nil {
		b.s.fail(17, "%s cannot open the log of %s: %v", b.name, b.s.check.name(id), err)
		return nil
	}
	h := &hosted{b: b, id: id, topic: c.Name, log: log, dir: dir, disk: d, highEpoch: -1}
	h.solo = replica.NewPartitionDriver(id, c.Name, log, d.high, func() replica.DriverEnv {
		return replica.DriverEnv{Now: b.s.agenda.time(), LagMax: b.s.opt.Lag, Image: b.img}
	})
	tails := b.s.plant.tailDisk(d).fs
	if err := errors.Join(tails.MkdirAll(tailsDir), tails.SyncDir("/")); err != nil {
		b.s.fail(17, "%s cannot create %s: %v", b.name, tailsDir, err)
		return nil
	}
	h.solo.KeepTailsIn(tails, tailsDir)
	b.replicas[id] = h
	b.s.check.opened(h)
	return h
}

// open opens the log in a directory.
func (b *broker) open(id fsm.PartitionID, d *disk) (*partlog.Log, error) {
	return partlog.Open("/p", partlog.Options{
		FS: d.fs, TopicID: id.Topic, Partition: id.Partition,
		Now: b.s.agenda.time, Files: b.s.files, SegmentBytes: b.s.opt.SegmentBytes,
	})
}

// changed checks the partition and wakes its parked requests. Call it after every possible change.
func (h *hosted) changed() {
	if h.b.s.violation != nil {
		return
	}
	h.b.s.check.partition(h)
	h.flushSoon()
	h.completeParked()
}

// shrinkAll proposes to remove lagging followers from the ISRs.
func (b *broker) shrinkAll() {
	for _, id := range sortedKeys(b.replicas) {
		h := b.replicas[id]
		if w := h.solo.Shrink(); w != nil {
			b.queueProposal(h, w, false)
		}
		h.changed() // Shrink can raise the high watermark
	}
}

// checkpoint notes the high watermarks on disk, and maintains the logs.
func (b *broker) checkpoint() {
	for _, id := range sortedKeys(b.replicas) {
		h := b.replicas[id]
		h.disk.high = h.solo.State().High
		h.maintain()
	}
}

// queueProposal queues an ISR proposal for the controller.
func (b *broker) queueProposal(h *hosted, w *replica.ISRProposal, grows bool) {
	if b.s.plant.alone(h, w, grows) {
		return
	}
	b.isrProposals[h.id] = w
	b.propose()
}

// propose sends the queued ISR proposals, one request at a time, and retries until each has a final result.
func (b *broker) propose() {
	if b.asking || len(b.isrProposals) == 0 || b.life.Epoch < 0 {
		if !b.asking && len(b.isrProposals) > 0 {
			b.retryProposals()
		}
		return
	}
	var ids []fsm.PartitionID
	req := &controllerv1.AlterPartitionsRequest{BrokerId: b.id, BrokerEpoch: b.life.Epoch}
	asked := map[fsm.PartitionID]*replica.ISRProposal{}
	for _, id := range sortedKeys(b.isrProposals) {
		h, w := b.replicas[id], b.isrProposals[id]
		if h == nil || !h.solo.ProposalPending(w) {
			delete(b.isrProposals, id)
			continue
		}
		ids = append(ids, id)
		asked[id] = w
		req.Partitions = append(req.Partitions, w.Item(id, b.id, b.life.Epoch))
	}
	if len(ids) == 0 {
		return
	}
	b.asking = true
	ask(b, b.s.alterPartitions, req, "AlterPartitions", func(resp *controllerv1.AlterPartitionsResponse, err error) {
		b.asking = false
		if err != nil || len(resp.GetPartitions()) != len(ids) {
			b.retryProposals()
			return
		}
		allHandled := true
		for i, r := range resp.GetPartitions() {
			allHandled = b.handleProposalResult(ids[i], asked[ids[i]], r, resp.GetMetadataOffset()) && allHandled
		}
		if allHandled {
			b.propose()
		} else {
			b.retryProposals()
		}
	})
}

func (b *broker) retryProposals() {
	b.asking = true
	b.s.agenda.after(50*time.Millisecond, &b.proc, func() {
		b.asking = false
		b.propose()
	})
}

// handleProposalResult handles the controller's result for one partition, as brokerd/replica does.
// It returns false to retry.
func (b *broker) handleProposalResult(
	id fsm.PartitionID, w *replica.ISRProposal, r *controllerv1.AlterPartitionResult, offset int64,
) bool {
	h := b.replicas[id]
	switch r.GetError().GetCode() {
	case controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED:
		if h != nil && !w.AheadOf(b.img, r, offset) {
			h.solo.ProposalAccepted(w, r)
		}
	case controllerv1.ErrorCode_ERROR_CODE_INELIGIBLE_REPLICA:
		if h != nil {
			h.solo.ProposalRejected(w)
		}
	case controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
		controllerv1.ErrorCode_ERROR_CODE_FENCED_LEADER_EPOCH, controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
		controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, controllerv1.ErrorCode_ERROR_CODE_NEW_LEADER_ELECTED:
	default:
		return false
	}
	if b.isrProposals[id] == w {
		delete(b.isrProposals, id)
	}
	if h != nil {
		h.changed()
	}
	return true
}

func comparePartitions(a, b fsm.PartitionID) int {
	if c := slices.Compare(a.Topic[:], b.Topic[:]); c != 0 {
		return c
	}
	return cmp.Compare(a.Partition, b.Partition)
}

func sortedKeys[V any](m map[fsm.PartitionID]V) []fsm.PartitionID {
	return slices.SortedFunc(maps.Keys(m), comparePartitions)
}

func sortedInts[V any](m map[int32]V) []int32 { return slices.Sorted(maps.Keys(m)) }

func (h *hosted) String() string { return fmt.Sprintf("%s of %s", h.b.s.check.name(h.id), h.b.name) }
