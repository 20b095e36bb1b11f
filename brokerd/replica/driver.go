package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// PartitionDriver drives one Partition by hand, for a caller who brings clock, metadata and network of his own and is the only
// goroutine: the simulator. Its methods are what Manager, the fetchers and the proposer do with a partition, without
// their goroutines. The high watermark's checkpoint and the strays are Manager's and not here.
type PartitionDriver struct{ p *Partition }

// DriverEnv is what a partition may know of the world at the moment of a call.
type DriverEnv struct {
	Now    time.Time
	LagMax time.Duration
	// Image is the metadata as this broker has applied it.
	Image *fsm.Image
}

// NewPartitionDriver wraps an open log. High is the checkpointed high watermark, a hint. World is asked in every call.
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
	p.directoryOnline = func(broker int32, directory fsm.UUID) bool { return directoryOnline(env().Image, broker, directory) }
	return &PartitionDriver{p: p}
}

// Lead takes the role of the leader, or news of it; see Manager.Apply.
func (d *PartitionDriver) Lead(part fsm.Partition, settings topicconfig.Settings, self int32) error {
	return d.p.becomeLeader(registration{Partition: part, settings: settings, self: self})
}

// Follow takes the role of a follower, or news of it, and tells whether fetching starts anew.
func (d *PartitionDriver) Follow(part fsm.Partition, settings topicconfig.Settings, self int32) (newEpoch bool, err error) {
	return d.p.becomeFollower(registration{Partition: part, settings: settings, self: self})
}

// RecheckHighWatermark judges the high watermark anew because brokers changed.
func (d *PartitionDriver) RecheckHighWatermark() { d.p.recheckHighWatermark() }

// Configure takes the topic's new configs.
func (d *PartitionDriver) Configure(settings topicconfig.Settings) { d.p.configure(settings) }

// Close ends the role and closes the log.
func (d *PartitionDriver) Close() error { return d.p.close() }

// Append is Manager.Append of this partition.
func (d *PartitionDriver) Append(records []byte, o AppendOptions) (Appended, error) {
	return d.p.append(records, o)
}

// Replicated tells whether an append is decided, and how; nil when the ISR has it (I13).
func (d *PartitionDriver) Replicated(a Appended) (decided bool, err error) { return d.p.replicated(a) }

// Read is one look of Manager.Fetch at this partition. Who and epoch are the follower's, note is set on the first look
// at a request. A wish is returned when the follower may join the ISR.
func (d *PartitionDriver) Read(f FetchPartition, replicaID int32, epoch int64, firstPass bool) (FetchResult, *ISRProposal) {
	res, ip := d.p.read(f, reader{replicaID: replicaID, replicaEpoch: epoch, firstPass: firstPass}, readLimit{bytes: f.MaxBytes, atLeastOne: true})
	if ip == nil {
		return res, nil
	}
	return res, &ISRProposal{*ip}
}

// Position tells what to fetch next in a leader epoch.
func (d *PartitionDriver) Position(leaderEpoch int32) (FetchPartition, error) {
	return d.p.position(leaderEpoch)
}

// ApplyFetchResult takes the leader's answer to a fetch that was sent in a leader epoch, and tells whether it cut records that
// had been below the high watermark.
func (d *PartitionDriver) ApplyFetchResult(leaderEpoch int32, res FetchResult) (cutBelowHigh bool, err error) {
	c := fetchedData{leaderEpoch: leaderEpoch, records: res.Records, high: res.HighWatermark, logStart: res.LogStartOffset, diverging: res.Diverging}
	switch {
	case errors.Is(res.Err, ErrOffsetOutOfRange) && res.LogStartOffset >= 0:
		c.outOfRange = true
	case res.Err != nil:
		return false, res.Err
	}
	t, err := d.p.applyFetch(c)
	return !t.none() && t.belowHigh(), err
}

// ISRProposal is an ISR that a leader asks the controller for.
type ISRProposal struct{ proposal isrProposal }

// Item is the wish as the controller hears it from broker self in its broker epoch.
func (ip ISRProposal) Item(id fsm.PartitionID, self int32, brokerEpoch int64) *controllerv1.AlterPartition {
	a := &controllerv1.AlterPartition{
		TopicId: id.Topic.Bytes(), PartitionId: id.Partition, LeaderEpoch: ip.proposal.leaderEpoch, PartitionEpoch: ip.proposal.partitionEpoch,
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

// AheadOf tells whether an answer that is true at a metadata offset has to wait for that metadata.
func (ip ISRProposal) AheadOf(img *fsm.Image, r *controllerv1.AlterPartitionResult, offset int64) bool {
	return ip.proposal.aheadOf(img, r, offset)
}

// Shrink wishes late members out of the ISR.
func (d *PartitionDriver) Shrink() *ISRProposal {
	ip, ok := d.p.shrink()
	if !ok {
		return nil
	}
	return &ISRProposal{ip}
}

// ProposalPending tells whether ip is still what the partition waits for.
func (d *PartitionDriver) ProposalPending(ip *ISRProposal) bool {
	return d.p.proposalPending(ip.proposal)
}

// ProposalAccepted takes the controller's answer to a wish: the partition as committed.
func (d *PartitionDriver) ProposalAccepted(ip *ISRProposal, r *controllerv1.AlterPartitionResult) {
	d.p.proposalAccepted(ip.proposal, r.GetIsr(), r.GetLeaderEpoch(), r.GetPartitionEpoch())
}

// ProposalRejected drops a wish that the controller refused for good.
func (d *PartitionDriver) ProposalRejected(ip *ISRProposal) { d.p.proposalRejected(ip.proposal) }

// DriverState is what a partition believes.
type DriverState struct {
	// Leader and Follower tell the role; neither is set while there is none.
	Leader, Follower bool
	// LeaderID is the broker that is copied, -1 if there is none.
	LeaderID                    int32
	LeaderEpoch, PartitionEpoch int32
	// ISR is the committed one and MaximalISR the one that the high watermark waits for; a leader's only.
	ISR, MaximalISR []int32
	// EnoughInSync tells a leader that the ISR has min.insync.replicas.
	EnoughInSync bool
	// Start, High and End are log start, high watermark and log end.
	Start, High, End int64
	// Followers is what a leader knows of the others.
	Followers map[int32]FollowerState
}

// FollowerState is what a leader knows of a follower by its fetches.
type FollowerState struct {
	// End is its log end, -1 until it fetched in this leader epoch.
	End int64
	// BrokerEpoch of its last fetch, -1 until it fetched.
	BrokerEpoch int64
}

// State tells what the partition believes.
func (d *PartitionDriver) State() DriverState {
	d.p.mu.Lock()
	defer d.p.mu.Unlock()
	st := DriverState{
		Leader: d.p.leader != nil, Follower: d.p.follower != nil, LeaderID: d.p.leaderID,
		LeaderEpoch: d.p.leaderEpoch, PartitionEpoch: d.p.partitionEpoch,
		Start: d.p.log.StartOffset(), High: d.p.highWatermark(), End: d.p.log.EndOffset(),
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
