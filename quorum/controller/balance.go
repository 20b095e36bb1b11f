package controller

import (
	"iter"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// BalanceLeaders gives partitions back to their preferred leaders (Kafka's electPreferred task), no more of them in one
// run than the limits allow. The reply tells whether another run has more to do. Nothing moves when the controller's
// auto.leader.rebalance.enable is off.
//
// Unlike Kafka's, it moves only to a broker that was heard lately and has caught up with the metadata: another one would
// learn late that it leads, and until then nobody would.
func BalanceLeaders(img *fsm.Image, env *Env) Decision[bool] {
	if !env.Defaults.AutoLeaderRebalance {
		return Decision[bool]{}
	}
	prefer := func(fsm.PartitionID) election { return electPreferred }
	why := reason("leaders_balanced", "partitions went back to their preferred leaders")
	return env.electSome(img, env.readyForPreferred(img), why, prefer)
}

// readyForPreferred yields the partitions whose preferred leader is able to lead them.
func (e *Env) readyForPreferred(img *fsm.Image) iter.Seq[fsm.PartitionID] {
	able := map[int32]bool{}
	for b := range img.Brokers() {
		able[b.ID] = b.Active() && !b.Drained() && e.Liveness.CaughtUp(b, img.AppliedOffset(), e.Now)
	}
	return func(yield func(fsm.PartitionID) bool) {
		for id := range img.Imbalanced() {
			p, ok := img.Partition(id)
			if ok && able[p.Replicas[0]] && slices.Contains(p.ISR, p.Replicas[0]) && !yield(id) {
				return
			}
		}
	}
}

// ElectLeaderless finds leaders for partitions that have none: clean ones, and unclean ones where the topic allows them
// (Kafka's electUnclean task). The events that take leaders away elect at once. This one is for topics whose
// configuration has changed since, and for a fencing of which a controller before this one committed only the first
// batches. For the same reason it takes leaderships off drained brokers. The reply tells whether another run has more to
// do.
func ElectLeaderless(img *fsm.Image, env *Env) Decision[bool] {
	automatic := func(id fsm.PartitionID) election { return env.automatic(img, id.Topic) }
	why := reason("leaderless_elected", "partitions without a leader may have one")
	if d := env.electSome(img, img.Leaderless(), why, automatic); len(d.Batches) > 0 {
		for range ledByDrained(img) {
			d.Reply = true
			break
		}
		return d
	}
	why = reason("leaders_drained", "leaderships left brokers that are drained")
	return env.electSome(img, ledByDrained(img), why, automatic)
}

// electSome holds elections until the run's limit is reached.
func (e *Env) electSome(img *fsm.Image, ids iter.Seq[fsm.PartitionID], why *metadatav1.Reason, kind func(fsm.PartitionID) election) Decision[bool] {
	mayLead := active(img)
	var records []*metadatav1.Record
	more := false
	for id := range ids {
		p, ok := img.Partition(id)
		if !ok {
			continue
		}
		c := e.change(img, id, p, mayLead)
		c.election = kind(id)
		rec := c.record()
		if rec == nil {
			continue
		}
		if more = len(records) == e.Limits.MaxElectionsPerRun; more {
			break
		}
		records = append(records, changeRecord(rec))
	}
	return Decision[bool]{Batches: e.batches(img, why, records), Reply: more}
}
