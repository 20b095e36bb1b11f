package main

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// broker is one broker: the real lifecycle, the real fold over a follow stream, and the real partitions on model disks.
type broker struct {
	proc
	s      *Sim
	id     int32
	static topicconfig.Static

	// poweredOff is set while the host has no power.
	poweredOff bool

	// Until unwritableUntil the broker reports its disks as full, or as hung. They still accept writes.
	unwritableUntil int64
	hung            bool

	// The following fields are on disk.
	durable       *fsm.Image // the synced part of the metadata log
	logged        *fsm.Image // the whole metadata log, synced or not
	previousEpoch int64      // broker epoch of the last process if it stopped cleanly, else -1
	intactSince   int64      // broker epoch since which the host has had power, else -1
	dirs          []*logDir

	// The following fields are lost when the process exits.
	incarnation fsm.UUID
	img         *fsm.Image
	life        lifecycle.Life
	applying    bool
	stream      *stream
	heardAt     int64
	// slowAsk, if set, delays the next ISR proposal at the controller.
	slowAsk func() time.Duration
	// fromDeltas is the image rebuilt from deltas alone.
	fromDeltas *deltaImage
	// claimEpoch is the controller epoch of the last claim in the metadata.
	claimEpoch int64
	// ctrl is the presumed active controller.
	ctrl         *node
	talk         sessionState
	replicas     map[fsm.PartitionID]*hosted
	fetchers     map[int32]*fetcher
	isrProposals map[fsm.PartitionID]*replica.ISRProposal
	asking       bool
	// misplaced holds the replicas whose directory is wrong in the metadata. telling is set while a report is in
	// flight.
	misplaced map[fsm.PartitionID]fsm.UUID
	telling   bool
	// beginning is set while the partitions are given their first roles.
	beginning bool
	// unheard counts consecutive checks in which a failed directory was still registered.
	unheard int
	// reported identifies the last inventory that the controller accepted.
	reported string
	// connections is the number of the last connection of a client.
	connections uint64
	// senders has an entry for the topic of each coordinator.
	senders map[string]*shard.Senders
}

// disk is the directory of one replica, with the checker's copy of its records.
type disk struct {
	fs *partlogtest.CrashFS
	// shadow is indexed by offset. The records below start are zero.
	shadow []record
	start  int64
	// high is the checkpointed high watermark.
	high int64
	// short is set if a power failure lost records that are still in shadow. survivors is the log end offset then.
	short     bool
	survivors int64
	// stray is set if the replica is no longer assigned to the broker.
	stray bool
}

// records returns the records that are on the disk. d may be nil.
func (d *disk) records() []record {
	switch {
	case d == nil:
		return nil
	case d.short:
		return d.shadow[:d.survivors]
	}
	return d.shadow
}

// record is one record of a partition's log.
type record struct {
	epoch int32
	value uint64
}

// sessionState is the state of registration and heartbeats.
type sessionState struct {
	registering        bool
	sequence, answered int64
	waitingSince       int64
	// link is the session, nil before the first heartbeat.
	link            *link
	controllerEpoch int64
	timer           uint64
}

func (b *broker) boot() {
	b.senders = map[string]*shard.Senders{fsm.TransactionsTopic: shard.NewSenders(1 << 20), fsm.OffsetsTopic: shard.NewSenders(1 << 20)}
	b.start()
	b.incarnation = b.s.uuid()
	b.img, b.life, b.applying, b.stream = b.logged, lifecycle.New(), false, nil
	b.claimEpoch = 0
	b.talk, b.ctrl, b.asking, b.poweredOff = sessionState{}, nil, false, false
	b.replicas, b.fetchers = map[fsm.PartitionID]*hosted{}, map[int32]*fetcher{}
	b.isrProposals = map[fsm.PartitionID]*replica.ISRProposal{}
	b.misplaced, b.telling, b.unheard = map[fsm.PartitionID]fsm.UUID{}, false, 0
	b.fromDeltas = newDeltaImage()
	if b.img != nil {
		b.fromDeltas.fold(fsm.Diff(b.s.empty, b.img), b.img)
	}
	b.s.tracef("%s starts", b.name)
	b.follow()
	b.keepFollowing()
	b.runSession()
	b.every(b.s.opt.LagCheck, b.shrinkAll)
	b.every(replica.DefaultCheckpointInterval, b.checkpoint)
	b.every(time.Second, b.reportLogs)
	b.every(time.Second, func() { b.logged, b.durable = b.img, b.img })
}

// every calls fn periodically until the process exits.
func (b *broker) every(d time.Duration, fn func()) {
	b.s.agenda.after(d, &b.proc, func() {
		fn()
		b.every(d, fn)
	})
}

// die kills the process. Written data survives. If power is true the host loses power, and only synced data survives.
func (b *broker) die(power bool) {
	if !b.up {
		return
	}
	b.s.tracef("%s dies, power lost: %v", b.name, power)
	b.poweredOff = power
	if !power { // the kernel closes the connections
		b.hangUp()
	}
	b.stop()
	b.logged = b.img
	if power {
		b.logged, b.intactSince = b.durable, -1
	}
	b.replicas, b.fetchers, b.isrProposals = nil, nil, nil
	for _, dir := range b.online() {
		for _, id := range sortedKeys(dir.disks) {
			b.crash(id, dir.disks[id], power)
		}
	}
}

// crash applies the effect of a kill or a power failure to one log.
func (b *broker) crash(id fsm.PartitionID, d *disk, power bool) {
	switch {
	case !power:
		d.fs = d.fs.Kill()
		return
	case b.s.rnd.IntN(2) == 0:
		d.fs = d.fs.PowerCut()
	default:
		d.fs = d.fs.TornPowerCut(b.s.rnd)
	}
	b.s.check.powerLost(b, id, d)
}

// metadataChanged passes a delta to the partitions, once the image contains this process's registration.
func (b *broker) metadataChanged(d *fsm.Delta) {
	b.logged = b.img
	d = b.s.plant.heard(d)
	b.s.check.heardOf(b, d)
	switch {
	case b.applying:
		b.apply(d)
	default:
		me, ok := b.img.Broker(b.id)
		if !ok || me.IncarnationID != b.incarnation {
			break
		}
		b.applying = true
		b.life = b.life.CaughtUp()
		b.beginning = true
		b.apply(fsm.Diff(b.s.empty, b.img))
		b.strayUnassigned()
		b.beginning = false
		b.life = b.life.NowReady()
		b.poke()
		return
	}
	if epoch := b.img.ControllerEpoch(); epoch != b.claimEpoch || b.life.Eager() {
		b.claimEpoch = epoch
		b.poke()
	}
}

// runSession registers or sends a heartbeat, and schedules the next one.
func (b *broker) runSession() {
	b.talk.timer++
	mine := b.talk.timer
	if b.life.MustRegister() {
		b.register()
	} else {
		b.heartbeat()
	}
	b.s.agenda.after(b.interval(), &b.proc, func() {
		if b.talk.timer == mine {
			b.runSession()
		}
	})
}

// poke sends the next heartbeat without waiting for the interval.
func (b *broker) poke() {
	if !b.life.MustRegister() {
		b.heartbeat()
	}
}

func (b *broker) interval() time.Duration {
	switch {
	case b.life.MustRegister():
		return 100 * time.Millisecond
	case b.life.Eager():
		return lifecycle.EagerInterval
	}
	return b.s.opt.Session / 6
}

// controller is the node to talk to.
func (b *broker) controller() *node {
	if b.ctrl == nil {
		b.ctrl = b.s.nodes[b.s.rnd.IntN(len(b.s.nodes))]
		if b.img != nil && b.s.rnd.IntN(2) == 0 {
			if claim, ok := b.img.Claim(); ok {
				b.ctrl = b.s.nodeByID(claim.NodeID)
			}
		}
	}
	return b.ctrl
}

func (b *broker) register() {
	if b.talk.registering {
		return
	}
	b.talk.registering = true
	req := &controllerv1.RegisterRequest{
		ClusterId: b.s.empty.ClusterID(), BrokerId: b.id,
		IncarnationId: b.incarnation.Bytes(), PreviousBrokerEpoch: b.previousEpoch,
		Directories:       b.usable(),
		Listeners:         []*metadatav1.Listener{{Name: "PLAINTEXT", Host: b.name, Port: 9092}},
		Features:          fsm.FeaturesProto(fsm.Supported()),
		MinInsyncReplicas: b.static.MinInSyncReplicas(),
	}
	if b.s.announcesFollowerReads() {
		req.Features = append(req.Features, &metadatav1.Feature{Name: fsm.FeatureFollowerReads, MaxLevel: 1})
	}
	if b.intactSince >= 0 {
		req.IntactSinceBrokerEpoch = proto.Int64(b.intactSince)
	}
	ask(b, controller.RegisterBroker, req, "Register", func(resp *controllerv1.RegisterResponse, err error) {
		b.talk.registering = false
		if err != nil {
			return
		}
		if b.intactSince < 0 {
			b.intactSince = resp.GetBrokerEpoch()
		}
		b.life = b.life.Registered(resp.GetBrokerEpoch())
		b.s.tracef("%s is registered with broker epoch %d", b.name, resp.GetBrokerEpoch())
		b.poke()
	})
}

// heartbeat sends a heartbeat. The broker tries another node after half a session without a response.
func (b *broker) heartbeat() {
	t, s := &b.talk, b.s
	if t.sequence > t.answered && s.agenda.now-t.waitingSince > int64(s.opt.Session/2) || b.overtaken() {
		b.forgetController()
	}
	if t.sequence == t.answered {
		t.waitingSince = s.agenda.now
	}
	t.sequence++
	says := b.life.NextHeartbeat()
	applied := int64(-1)
	if b.img != nil {
		applied = b.img.AppliedOffset()
	}
	if s.rnd.IntN(8) == 0 && !says.WantShutDown {
		says.WantFence = false // ask too early: the controller must check that the broker has caught up
	}
	req := &controllerv1.SessionRequest{
		BrokerId: b.id, BrokerEpoch: b.life.Epoch, MetadataOffset: applied,
		WantFence: says.WantFence, WantShutDown: says.WantShutDown, Sequence: t.sequence,
		OfflineDirectories: b.outages(),
	}
	if s.agenda.now < b.unwritableUntil {
		req.UnwritableDirectories, req.DiskHung = b.usable(), b.hung
	}
	n, life := b.controller(), b.proc.life
	l := b.linkTo(n)
	s.net.send(&b.proc, &n.proc, func() {
		n.heartbeat(l, req, func(resp *controllerv1.SessionResponse) {
			s.net.send(&n.proc, &b.proc, func() {
				if b.proc.life == life && b.talk.link == l {
					b.answered(resp)
				}
			})
		})
	})
}

// forgetController forgets the presumed active controller.
func (b *broker) forgetController() {
	b.hangUp()
	b.ctrl = nil
	b.talk = sessionState{timer: b.talk.timer, registering: b.talk.registering}
}

func (b *broker) overtaken() bool {
	return b.talk.controllerEpoch > 0 && b.img != nil && b.img.ControllerEpoch() > b.talk.controllerEpoch
}

// answered handles a heartbeat response. Nil means that the node is not the active controller.
func (b *broker) answered(resp *controllerv1.SessionResponse) {
	if resp == nil {
		b.forgetController()
		b.s.agenda.after(50*time.Millisecond, &b.proc, b.poke)
		return
	}
	b.talk.answered = max(b.talk.answered, resp.GetSequence())
	b.talk.waitingSince = b.s.agenda.now
	b.talk.controllerEpoch = max(b.talk.controllerEpoch, resp.GetControllerEpoch())
	before := b.life
	if resp.GetError().GetCode() == controllerv1.ErrorCode_ERROR_CODE_STALE_BROKER_EPOCH {
		b.life = b.life.Stale()
	} else if resp.GetError() == nil {
		b.life = b.life.Answered(resp.GetIsFenced(), resp.GetShouldShutDown())
	}
	if before.State != b.life.State {
		b.s.tracef("%s is %s", b.name, b.life.State)
		if b.life.State == lifecycle.StateShuttingDown {
			b.stopCleanly()
			return
		}
	}
	if before != b.life {
		b.runSession()
	}
}

// shutDown starts a controlled shutdown.
func (b *broker) shutDown() {
	if !b.up {
		return
	}
	b.s.tracef("%s wants to stop", b.name)
	b.life = b.life.Stop()
	if b.life.State == lifecycle.StateShuttingDown {
		b.stopCleanly()
		return
	}
	b.runSession()
	b.s.agenda.after(20*time.Second, &b.proc, b.stopCleanly)
}

// stopCleanly closes the logs, sends the final heartbeat and exits.
func (b *broker) stopCleanly() {
	epoch := b.life.Epoch
	for _, id := range sortedKeys(b.replicas) {
		h := b.replicas[id]
		h.disk.high = h.solo.State().High
		if err := h.solo.Close(); err != nil {
			b.s.fail(17, "%s cannot close the log of %s: %v", b.name, b.s.check.name(id), err)
		}
	}
	if n := b.ctrl; n != nil && epoch >= 0 {
		req := &controllerv1.SessionRequest{
			BrokerId: b.id, BrokerEpoch: epoch, MetadataOffset: b.img.AppliedOffset(),
			WantFence: true, WantShutDown: true, Goodbye: true,
		}
		l := b.linkTo(n)
		ignore := func(*controllerv1.SessionResponse) {}
		if b.s.rnd.IntN(2) == 0 { // another heartbeat is still in flight
			before := &controllerv1.SessionRequest{
				BrokerId: b.id, BrokerEpoch: epoch, MetadataOffset: b.img.AppliedOffset(), WantShutDown: true,
			}
			b.s.net.send(&b.proc, &n.proc, func() { n.heartbeat(l, before, ignore) })
		}
		b.s.net.send(&b.proc, &n.proc, func() { n.heartbeat(l, req, ignore) })
	}
	b.die(false)
	b.previousEpoch = epoch
}
