package controller

import (
	"iter"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// active returns a predicate for brokers that are registered, unfenced and not shutting down.
func active(img *fsm.Image) func(int32) bool {
	return func(id int32) bool {
		b, ok := img.Broker(id)
		return ok && b.Active()
	}
}

// activeWithout is like active, but treats the given brokers as inactive. Decisions that remove brokers from service
// use it.
func activeWithout(img *fsm.Image, gone []int32) func(int32) bool {
	now := active(img)
	return func(id int32) bool { return !slices.Contains(gone, id) && now(id) }
}

// activeWith is like active, but treats the given broker as active. The decision that unfences a broker uses it.
func activeWith(img *fsm.Image, back int32) func(int32) bool {
	now := active(img)
	return func(id int32) bool { return id == back || now(id) }
}

// automatic returns the rules for elections that no operator requested. They depend on the topic's
// unclean.leader.election.enable.
func (e *Env) automatic(img *fsm.Image, topic fsm.UUID) election {
	t, ok := img.Topic(topic)
	if ok && topicconfig.UncleanLeaderElection(img, e.Defaults.Topics, t.Name()) {
		return electUnclean
	}
	return electOnline
}

// electLeaderless tries to elect a leader for every leaderless partition.
func (e *Env) electLeaderless(img *fsm.Image, mayLead func(int32) bool) []*metadatav1.Record {
	var records []*metadatav1.Record
	for id := range img.Leaderless() {
		p, ok := img.Partition(id)
		if !ok {
			continue
		}
		c := e.change(img, id, p, mayLead)
		c.election = e.automatic(img, id.Topic)
		if rec := c.record(); rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	return records
}

// BalanceLeaders is the periodic task that moves leadership back to the preferred replicas, like Kafka's electPreferred
// task. Without it, a restarted broker would lead nothing. It does nothing if auto.leader.rebalance.enable is false.
// The reply is true if another run has more to do.
//
// Unlike Kafka, it requires a recent heartbeat that shows the broker to be caught up with the metadata. A lagging
// broker would learn late that it leads, and the partition would be unavailable until then.
func BalanceLeaders(img *fsm.Image, env *Env) Decision[bool] {
	if !env.Defaults.AutoLeaderRebalance {
		return Decision[bool]{}
	}
	prefer := func(fsm.PartitionID) election { return electPreferred }
	why := reason("leaders_balanced", "leadership was moved back to the preferred replicas")
	return env.electSome(img, env.readyForPreferred(img), why, prefer)
}

// readyForPreferred yields the partitions that their preferred replica could lead now.
func (e *Env) readyForPreferred(img *fsm.Image) iter.Seq[fsm.PartitionID] {
	able := map[int32]bool{}
	for b := range img.Brokers() {
		able[b.ID] = b.Active() && !b.Drained() && len(b.UnwritableDirectories) == 0 &&
			!e.Liveness.offeredRecently(b.ID, e.Now) && e.Liveness.CaughtUp(b, img.AppliedOffset(), e.Now)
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

// A broker that its followers cannot reach may still fetch from them, and so rejoin the ISRs. Only leading again shows
// whether the fault is over, and that can stop writes for replica.lag.time.max.ms. So the pause before each attempt
// doubles. A restart of the broker or a new controller ends it, and an operator's election ignores it.
const (
	offerPauseMin = 30 * time.Minute
	offerPauseMax = 24 * time.Hour
)

func (l *Liveness) offeredRecently(id int32, now time.Time) bool {
	return now.Sub(l.brokers[id].offered) < l.brokers[id].offerPause
}

func (l *Liveness) noteOffer(id int32, now time.Time) {
	if c, ok := l.brokers[id]; ok && !l.offeredRecently(id, now) {
		c.offered, c.offerPause = now, min(max(2*c.offerPause, offerPauseMin), offerPauseMax)
		l.brokers[id] = c
	}
}

// ElectLeaderless is the periodic task that elects leaders for leaderless partitions, and moves leadership off drained
// brokers. The reply is true if another run has more to do.
//
// It is a safety net. Every event holds its own elections, but a decision can span several batches, and the previous
// controller may have committed only the first ones.
func ElectLeaderless(img *fsm.Image, env *Env) Decision[bool] {
	automatic := func(id fsm.PartitionID) election { return env.automatic(img, id.Topic) }
	why := reason("leaderless_elected", "a periodic check found replicas that can lead offline partitions")
	if d := env.electSome(img, img.Leaderless(), why, automatic); len(d.Batches) > 0 {
		for range ledByDrained(img) {
			d.Reply = true
			break
		}
		return d
	}
	why = reason("leaders_drained", "leadership was moved off drained brokers")
	return env.electSome(img, ledByDrained(img), why, automatic)
}

// electSome holds up to MaxElectionsPerRun elections. The limit keeps other requests from waiting behind a long run.
//
// It needs no cursor. An elected partition drops out of ids, so the next run continues with the rest. Only elections
// that produce a record count against the limit, so partitions without a candidate cannot starve the others.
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
