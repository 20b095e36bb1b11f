package controller

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// reportsUnwritableChange reports whether a heartbeat has other unwritable directories than the registration.
func reportsUnwritableChange(b *fsm.Broker, req *controllerv1.SessionRequest) bool {
	return req.GetDiskHung() != b.DiskHung ||
		!slices.Equal(among(b.Directories, req.GetUnwritableDirectories()), b.UnwritableDirectories)
}

// mayBeReplaced reports whether [RemoveUnwritable] can take leaderships from b. A hung disk keeps a broker from
// applying that change, so the heartbeat response warns it.
func mayBeReplaced(img *fsm.Image, b *fsm.Broker) bool {
	if len(b.UnwritableDirectories) == 0 {
		return false
	}
	for other := range img.Brokers() {
		if other.ID != b.ID && other.Active() && !other.Unwritable(fsm.UnassignedDirectory) {
			return true
		}
	}
	return false
}

// RemoveUnwritable is the periodic task that removes the replicas in full or hung directories from their ISRs, and
// elects new leaders (docs/internals/design/replication.md#unwritable-disks). A replica leaves only if
// min.insync.replicas other members can write, so every election is clean.
// Leaders add it again when its broker withdraws the report.
//
// It is periodic because many events can allow a removal: a follower catches up, a config changes, a topic is created.
// One run visits the partitions of one broker, so that a cluster of full disks does not keep the controller busy.
func RemoveUnwritable(img *fsm.Image, env *Env) Decision[bool] {
	if env.Now.Sub(env.Liveness.since) < fsm.UnwritableGrace {
		return Decision[bool]{} // the previous controller may have recorded only the first of several reports
	}
	var candidates []*fsm.Broker
	for b := range img.Brokers() {
		if b.Active() && mayBeReplaced(img, b) && env.Liveness.disksSettled(b.ID, env.Now) {
			candidates = append(candidates, b)
		}
	}
	if len(candidates) == 0 {
		return Decision[bool]{}
	}
	b := candidates[env.Rand.IntN(len(candidates))]
	var records []*metadatav1.Record
	for id := range img.PartitionsOf(b.ID) {
		p, ok := img.Partition(id)
		if !ok || !slices.Contains(p.ISR, b.ID) || !b.Unwritable(p.DirectoryOf(b.ID)) {
			continue
		}
		c, ok := env.continueWithout(img, id, p, b.ID)
		if !ok && b.DiskHung && p.Leader == b.ID {
			c, ok = env.replaceHungLeader(img, id, p)
		}
		if ok {
			records = append(records, changeRecord(c.record()))
		}
	}
	why := reason("unwritable_replaced", "broker %d has a full or hung disk, and other replicas can write", b.ID)
	return Decision[bool]{Batches: env.batches(img, why, records)}
}

// continueWithout returns the change that removes a running broker from an ISR. It returns false unless
// min.insync.replicas other members can write.
func (e *Env) continueWithout(img *fsm.Image, id fsm.PartitionID, p fsm.Partition, broker int32) (*change, bool) {
	c, writers := e.leaveISR(img, id, p, []int32{broker}, nil), e.otherWriters(img, &p, broker)
	c.election = electOnline
	if p.Leader == broker {
		c.mayLead = func(member int32) bool { return slices.Contains(writers, member) }
	}
	// The change can complete a reassignment that removes the writers.
	return c, c.enough(writers) && c.after().Leader != noLeader
}

// replaceHungLeader returns the change that elects an ISR member that can write, and keeps the ISR. Consumers can then
// read again, and other replicas can catch up.
func (e *Env) replaceHungLeader(img *fsm.Image, id fsm.PartitionID, p fsm.Partition) (*change, bool) {
	writers := e.otherWriters(img, &p, p.Leader)
	c := e.change(img, id, p, func(member int32) bool { return slices.Contains(writers, member) })
	return c, c.after().Leader != noLeader
}

// otherWriters returns the ISR members besides broker that can write. One that has stopped sending heartbeats does not
// count, even before it is fenced.
func (e *Env) otherWriters(img *fsm.Image, p *fsm.Partition, broker int32) []int32 {
	return slices.DeleteFunc(without(p.ISR, broker), func(member int32) bool {
		b, ok := img.Broker(member)
		return !ok || !b.Active() || !hasOnline(img, p, member) || b.Unwritable(p.DirectoryOf(member)) ||
			!e.Liveness.disksSettled(member, e.Now) || !e.Liveness.CaughtUp(b, img.AppliedOffset(), e.Now)
	})
}

// disksSettled reports whether a broker's unwritable directories have been the same for [fsm.UnwritableGrace].
func (l *Liveness) disksSettled(id int32, now time.Time) bool {
	return now.Sub(l.brokers[id].disksChanged) >= fsm.UnwritableGrace
}

func (l *Liveness) noteDisksChanged(id int32, now time.Time) {
	if c, ok := l.brokers[id]; ok {
		c.disksChanged = now
		l.brokers[id] = c
	}
}
