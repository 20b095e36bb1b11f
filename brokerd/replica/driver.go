package replica

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// PartitionDriver lets the simulator (test/sim) run a real Partition on one goroutine, with its own clock, metadata and
// network (docs/internals/design/tools.md#simulator). Brokers do not use it.
//
// Its methods are the calls that Manager, the fetchers and the proposer make. Checkpoints, strays and fetch sessions
// are not included.
type PartitionDriver struct{ p *Partition }

// DriverEnv is the time and the metadata that the partition sees during a call.
type DriverEnv struct {
	Now    time.Time
	LagMax time.Duration
	// Image is the metadata as this broker has applied it.
	Image *fsm.Image
}

// NewPartitionDriver wraps an open log. high is the checkpointed high watermark. The partition calls env whenever it
// needs the time or the metadata.
func NewPartitionDriver(id fsm.PartitionID, topic string, log *partlog.Log, high int64, env func() DriverEnv) *PartitionDriver {
	p := newPartition(id, topic, log, high)
	p.newView = func(s topicconfig.Settings) view {
		e := env()
		return view{now: e.Now, lag: e.LagMax, minISR: int(s.MinInSyncReplicas), member: func(id int32) (int64, bool) {
			b, ok := e.Image.Broker(id)
			if !ok {
				return noEpoch, false
			}
			return b.Epoch, b.Active()
		}}
	}
	p.directoryState = func(broker int32, directory fsm.UUID) (online, writable bool) {
		return directoryState(env().Image, broker, directory)
	}
	return &PartitionDriver{p: p}
}

// KeepTailsIn sets the directory for the records that the replica cuts off, which must exist.
func (d *PartitionDriver) KeepTailsIn(fsys vfs.FS, dir string) {
	d.p.tails = tailStore{fs: fsys, dir: dir}
}

// Lead makes the replica the leader, or updates its leader state. See Manager.Apply.
func (d *PartitionDriver) Lead(part fsm.Partition, settings topicconfig.Settings, self int32) error {
	return d.p.becomeLeader(registration{Partition: part, settings: &settings, self: self})
}

// Follow makes the replica a follower, or updates its follower state. It reports whether a new leader epoch began.
func (d *PartitionDriver) Follow(part fsm.Partition, settings topicconfig.Settings, self int32) (newEpoch bool, err error) {
	return d.p.becomeFollower(registration{Partition: part, settings: &settings, self: self})
}

// RecheckHighWatermark recomputes the high watermark after brokers have changed.
func (d *PartitionDriver) RecheckHighWatermark() { d.p.recheckHighWatermark() }

// Configure applies new topic configs.
func (d *PartitionDriver) Configure(settings topicconfig.Settings) { d.p.configure(&settings) }

// Close ends the role and closes the log.
func (d *PartitionDriver) Close() error { return d.p.close() }

// Append is Manager.Append for this partition.
func (d *PartitionDriver) Append(records []byte, o AppendOptions) (Appended, error) {
	return d.p.append(records, o)
}

// BeginVerification is Manager.BeginVerification for this partition.
func (d *PartitionDriver) BeginVerification(w partlog.TxnWrite) (partlog.Verification, error) {
	return d.p.beginVerification(w)
}

// AppendMarker is Manager.AppendMarker for this partition.
func (d *PartitionDriver) AppendMarker(marker recordbatch.Marker, o MarkerOptions) (Appended, error) {
	return d.p.appendMarker(marker, o)
}

// Mirror is Manager.Mirror for this partition.
func (d *PartitionDriver) Mirror(mayDelete func() bool) Mirror {
	return Mirror{p: d.p, mayDelete: mayDelete, counters: &counters{}}
}

// FlushQueued reports whether the partition has asked its directory's committer for a flush.
func (d *PartitionDriver) FlushQueued() bool {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	return d.p.flushing.queued
}

// Flush runs the queued flush, as the committer does.
func (d *PartitionDriver) Flush() { d.p.flush() }

// Replicated reports whether the result of an append is known. The error is nil if the ISR has the records (I13).
func (d *PartitionDriver) Replicated(a Appended) (decided bool, err error) { return d.p.replicated(a) }

// Read is one pass of Manager.Fetch over this partition. replicaID and epoch identify the follower. It returns a
// proposal if the follower may join the ISR.
func (d *PartitionDriver) Read(f FetchPartition, replicaID int32, epoch int64, firstPass bool) (FetchResult, *ISRProposal) {
	res, ip := d.p.read(f, reader{replicaID: replicaID, replicaEpoch: epoch, firstPass: firstPass},
		readLimit{bytes: f.MaxBytes, atLeastOne: true})
	if ip == nil {
		return res, nil
	}
	return res, &ISRProposal{*ip}
}

// ReadCommitted is one pass of a read_committed consumer's Manager.Fetch over this partition.
func (d *PartitionDriver) ReadCommitted(f FetchPartition) FetchResult {
	res, _ := d.p.read(f, reader{replicaID: ConsumerReplicaID, committed: true},
		readLimit{bytes: f.MaxBytes, atLeastOne: true})
	return res
}

// ReadFollower is one pass of a consumer's Manager.Fetch with AnyReplica over this partition.
func (d *PartitionDriver) ReadFollower(f FetchPartition, committed bool) FetchResult {
	caller := reader{replicaID: ConsumerReplicaID, committed: committed, anyReplica: true}
	caller.silenceMax = silenceMax(d.p.newView(topicconfig.Settings{}).lag, 0)
	res, _ := d.p.read(f, caller, readLimit{bytes: f.MaxBytes, atLeastOne: true})
	return res
}

// ListOffset is Manager.ListOffset for this partition.
func (d *PartitionDriver) ListOffset(q ListOffsetQuery) (ListOffsetResult, error) {
	return d.p.listOffset(q)
}

// Position returns the follower's next fetch position in a leader epoch. It fails while a durable partition waits for
// Flush.
func (d *PartitionDriver) Position(leaderEpoch int32) (FetchPartition, error) {
	return d.p.position(leaderEpoch)
}

// ApplyFetchResult applies the response to a fetch that was sent in leaderEpoch. It reports whether the log was
// truncated below the high watermark.
func (d *PartitionDriver) ApplyFetchResult(leaderEpoch int32, res FetchResult) (cutBelowHigh bool, err error) {
	c := fetchedData{leaderEpoch: leaderEpoch, records: res.Records, high: res.HighWatermark, logStart: res.LogStartOffset, diverging: res.Diverging}
	c.stable, c.responded = res.LastStableOffset, new(atomic.Pointer[time.Time])
	c.responded.Store(new(d.p.newView(topicconfig.Settings{}).now))
	switch {
	case errors.Is(res.Err, ErrOffsetOutOfRange) && res.LogStartOffset >= 0:
		c.outOfRange = true
	case res.Err != nil:
		d.p.refusedByLeader(leaderEpoch)
		return false, res.Err
	}
	t, err := d.p.applyFetch(c)
	return !t.none() && t.belowHigh(), err
}

// DeleteRecords advances the log start offset of a leader. It does not wait for the followers.
func (d *PartitionDriver) DeleteRecords(offset int64) error {
	_, err := d.p.deleteRecords(offset)
	return err
}

// Inventory describes the log of a leaderless partition to the controller.
func (d *PartitionDriver) Inventory() *controllerv1.ReplicaInventory { return d.p.electionInventory() }

// ISRProposal is an ISR change that a leader requests from the controller.
type ISRProposal struct{ proposal isrProposal }

// Item returns the proposal as an element of an AlterPartitions request from broker self.
func (ip ISRProposal) Item(id fsm.PartitionID, self int32, brokerEpoch int64) *controllerv1.AlterPartition {
	a := &controllerv1.AlterPartition{
		TopicId: id.Topic.Bytes(), PartitionId: id.Partition,
		LeaderEpoch: ip.proposal.leaderEpoch, PartitionEpoch: ip.proposal.partitionEpoch,
		OfferLeadership: ip.proposal.offersLeadership,
	}
	for _, m := range ip.proposal.isr {
		epoch := m.brokerEpoch
		if m.broker == self {
			epoch = brokerEpoch
		}
		a.NewIsr = append(a.NewIsr, &controllerv1.ISRMember{BrokerId: m.broker, BrokerEpoch: epoch})
	}
	return a
}

// AheadOf reports whether the leader must wait for the metadata at offset instead of applying r.
func (ip ISRProposal) AheadOf(img *fsm.Image, r *controllerv1.AlterPartitionResult, offset int64) bool {
	return ip.proposal.aheadOf(img, r, offset)
}

// Shrink returns a proposal that removes lagging followers from the ISR, or nil.
func (d *PartitionDriver) Shrink() *ISRProposal {
	ip, ok := d.p.shrink()
	if !ok {
		return nil
	}
	return &ISRProposal{ip}
}

// ProposalPending reports whether the partition is still waiting for the result of ip.
func (d *PartitionDriver) ProposalPending(ip *ISRProposal) bool {
	return d.p.proposalPending(ip.proposal)
}

// ProposalAccepted applies the ISR that the controller committed.
func (d *PartitionDriver) ProposalAccepted(ip *ISRProposal, r *controllerv1.AlterPartitionResult) {
	d.p.proposalAccepted(ip.proposal, r.GetIsr(), r.GetLeaderEpoch(), r.GetPartitionEpoch())
}

// ProposalRejected discards a proposal that the controller rejected.
func (d *PartitionDriver) ProposalRejected(ip *ISRProposal) { d.p.proposalRejected(ip.proposal) }

// DriverState is a copy of a partition's state, for the simulator's checks.
type DriverState struct {
	// Leader and Follower give the role. Both are false if the replica has no role.
	Leader, Follower bool
	// LeaderID is the partition's leader, or -1.
	LeaderID                    int32
	LeaderEpoch, PartitionEpoch int32
	// ISR is the committed ISR. MaximalISR also includes a follower that is joining. Both are set only on the leader.
	ISR, MaximalISR []int32
	// EnoughInSync is true on a leader whose ISR has at least min.insync.replicas members.
	EnoughInSync bool
	// Start, Stable, High and End are log start, last stable offset, high watermark and log end.
	Start, Stable, High, End int64
	// Followers is the leader's record of each follower.
	Followers map[int32]FollowerState
}

// FollowerState is what the leader recorded from a follower's last fetch.
type FollowerState struct {
	// End is the follower's log end offset, or -1 before its first fetch in this leader epoch.
	End int64
	// BrokerEpoch is the follower's broker epoch, or -1 before its first fetch.
	BrokerEpoch int64
}

// State returns a copy of the partition's state.
func (d *PartitionDriver) State() DriverState {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	st := DriverState{
		Leader: d.p.leader != nil, Follower: d.p.follower != nil, LeaderID: d.p.leaderID,
		LeaderEpoch: d.p.leaderEpoch, PartitionEpoch: d.p.partitionEpoch,
		Start: d.p.log.StartOffset(), Stable: d.p.lastStableOffset(), High: d.p.highWatermark(), End: d.p.log.EndOffset(),
	}
	if l := d.p.leader; l != nil {
		st.ISR, st.MaximalISR = slices.Clone(l.isr.committed), slices.Clone(l.isr.maximal())
		st.EnoughInSync = !l.underMinISR(d.p.view())
		st.Followers = make(map[int32]FollowerState, len(l.followers))
		for id, p := range l.followers {
			st.Followers[id] = FollowerState{End: p.end, BrokerEpoch: p.brokerEpoch}
		}
	}
	return st
}
