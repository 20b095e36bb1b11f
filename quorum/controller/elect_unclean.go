package controller

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// An unclean election picks a leader that may lack acknowledged records. It happens in three cases:
//
//   - An operator requests it (ElectLeaders).
//   - The topic has unclean.leader.election.enable=true.
//   - The last in-sync replicas have restarted after a power failure, so none of them can prove that its log is
//     complete. KIP-966 calls this unclean recovery.
//
// Kafka elects the first live replica, or the last leader, even if another replica still has every record. Here brokers
// report their logs whenever a partition loses its leader, and the longest log wins.
//
// In the last case, a replica of a durable partition can prove that its log is complete. The election is then clean,
// and does not wait long for the others (docs/internals/design/elections.md#complete-logs).

// logReportTimeout is how long an unclean election waits for a live replica to report its log. A broker reports within
// about a second, unless its disk or its network is slow.
const logReportTimeout = 5 * time.Second

// lateBrokerWait is how long unclean recovery waits for out-of-sync replicas on brokers that are down. Such a replica
// may have more than the in-sync ones have kept, and brokers that start together do not register at the same moment.
const lateBrokerWait = 5 * time.Second

// completeLogWait is how long a complete log waits for the other last in-sync replicas. A disk that was rolled back to
// a snapshot also looks complete, and only a longer log can show that.
const completeLogWait = 30 * time.Second

// electionWait holds the timers of one leaderless partition.
type electionWait struct {
	// leaderEpoch identifies the outage. A partition that loses its leader again starts new timers.
	leaderEpoch int32
	// since is when this controller first saw a live member of the last known ELR. Other replicas do not start the
	// timeout: it could expire during the power failure, and the first broker to return would win.
	since time.Time
	// unreportedSince is when this controller began to wait for a live replica's report. It is zero if all have
	// reported.
	unreportedSince time.Time
	// completeSince is when this controller first had the logs of all last in-sync replicas. It is zero before.
	completeSince time.Time
}

// liveLogs describes the live replicas of a leaderless partition.
type liveLogs struct {
	id fsm.PartitionID
	p  fsm.Partition
	// reported holds the readable logs, longest first. Equal logs stay in replica order.
	reported []reportedReplica
	// unreported and unreadable are the other live replicas.
	unreported, unreadable []int32
	// starting are the replicas whose brokers run, but are not unfenced yet.
	starting []int32
	// fencedLate are the replicas that are down, and whose brokers were fenced after all last in-sync replicas had failed.
	// A killed process is fenced at once, but a machine without power only after a session timeout. So such a replica has
	// left the ISR first, although it may be the only one that kept its power.
	fencedLate []int32
	wait       electionWait
}

// liveLogs collects the reports for a partition. It returns nil if an unclean election has no one to choose from.
func (e *Env) liveLogs(img *fsm.Image, id fsm.PartitionID, p fsm.Partition) *liveLogs {
	isActive := active(img)
	isLive := func(broker int32) bool { return isActive(broker) && hasOnline(img, &p, broker) }
	if p.Leader != noLeader || p.AwaitingInventory || !slices.ContainsFunc(p.Replicas, isLive) {
		return nil
	}
	l := &liveLogs{id: id, p: p, wait: e.Inventories.electionWait(id, p.LeaderEpoch)}
	if slices.ContainsFunc(p.LastKnownELR, isLive) {
		l.wait.since = cmp.Or(l.wait.since, e.Now)
	} else {
		l.wait.since = time.Time{}
	}
	for _, broker := range p.Replicas {
		log, ok := e.Inventories.currentLog(img, broker, id, p.LeaderEpoch)
		switch {
		case e.isStarting(img, broker):
			l.starting = append(l.starting, broker)
		case !mayHaveAllRecords(p, broker) && e.isFencedLate(img, broker, p):
			l.fencedLate = append(l.fencedLate, broker)
		case !isLive(broker):
		case !ok:
			l.unreported = append(l.unreported, broker)
		case log.unreadable:
			l.unreadable = append(l.unreadable, broker)
		default:
			l.reported = append(l.reported, reportedReplica{broker: broker, present: true, active: true, held: log})
		}
	}
	slices.SortStableFunc(l.reported, func(a, b reportedReplica) int { return b.held.compare(&a.held) })
	if len(l.unreported) == 0 {
		l.wait.unreportedSince = time.Time{}
	} else {
		l.wait.unreportedSince = cmp.Or(l.wait.unreportedSince, e.Now)
	}
	if len(l.missing()) == 0 {
		l.wait.completeSince = cmp.Or(l.wait.completeSince, e.Now)
	} else {
		l.wait.completeSince = time.Time{}
	}
	return l
}

// isStarting reports whether a broker sends heartbeats and is still fenced, for example while it recovers its logs.
func (e *Env) isStarting(img *fsm.Image, id int32) bool {
	b, ok := img.Broker(id)
	return ok && b.Fenced && !b.HeldFenced() && !b.InControlledShutdown && e.Liveness.Alive(id, b.Epoch, e.Now)
}

// isFencedLate reports whether a registered broker belongs to liveLogs.fencedLate of p.
func (e *Env) isFencedLate(img *fsm.Image, id int32, p fsm.Partition) bool {
	b, ok := img.Broker(id)
	return ok && b.Fenced && e.Liveness.fencedAfter(id, p.LastKnownELR)
}

// awaitsReports reports whether a report that could change the result may still arrive.
//
// A single candidate wins whatever its log is, so there is no reason to wait for its report.
func (l *liveLogs) awaitsReports(now time.Time) bool {
	return len(l.unreported) > 0 && len(l.reported)+len(l.unreported) > 1 &&
		now.Sub(l.wait.unreportedSince) < logReportTimeout
}

// winner returns the replica with the longest known log.
func (l *liveLogs) winner() int32 {
	if len(l.reported) > 0 {
		return l.reported[0].broker
	}
	return slices.Concat(l.unreported, l.unreadable)[0]
}

// recoveryWinner returns the replica that unclean recovery elects, or noLeader if no last in-sync replica has reported.
//
// It starts with the longest log of the last in-sync replicas, and then prefers any log that extends it. A replica that
// left the ISR shortly before a power failure may have records that the others had not flushed. A higher rank is not
// enough: a former leader with a diverged log can rank highest and lack committed records. A damaged log loses
// against an equal one.
func (l *liveLogs) recoveryWinner() int32 {
	var inSync, others []reportedReplica
	for _, r := range l.reported {
		if slices.Contains(l.p.LastKnownELR, r.broker) {
			inSync = append(inSync, r)
		} else {
			others = append(others, r)
		}
	}
	if len(inSync) == 0 {
		return noLeader
	}
	if i := slices.IndexFunc(inSync, func(r reportedReplica) bool { return r.held.complete }); i >= 0 {
		// A log that is not complete and starts later may have lost its first segments.
		start := inSync[i].held.start
		lacksHead := func(r reportedReplica) bool { return !r.held.complete && r.held.start > start }
		inSync, others = slices.DeleteFunc(inSync, lacksHead), slices.DeleteFunc(others, lacksHead)
	}
	best, all := inSync[0], slices.Concat(inSync, others)
	for {
		i := slices.IndexFunc(all, func(r reportedReplica) bool {
			return r.held.extends(&best.held) || best.held.damaged && !r.held.damaged && r.held.compare(&best.held) == 0
		})
		if i < 0 {
			return best.broker
		}
		best = all[i]
	}
}

// winnerHasAllRecords reports whether the log of recoveryWinner contains the complete log of a last in-sync replica.
func (l *liveLogs) winnerHasAllRecords() bool {
	winner := l.recoveryWinner()
	i := slices.IndexFunc(l.reported, func(r reportedReplica) bool { return r.broker == winner })
	return i >= 0 && slices.ContainsFunc(l.reported, func(r reportedReplica) bool {
		best := &l.reported[i].held
		return r.held.complete && slices.Contains(l.p.LastKnownELR, r.broker) &&
			(best.compare(&r.held) == 0 || best.extends(&r.held))
	})
}

func (l *liveLogs) hasReported(broker int32) bool {
	return slices.ContainsFunc(l.reported, func(r reportedReplica) bool { return r.broker == broker })
}

// String lists the log of every replica, for the history and for dry runs.
func (l *liveLogs) String() string {
	var parts []string
	for _, r := range l.reported[:min(len(l.reported), maxNamedInReason)] {
		parts = append(parts, fmt.Sprintf("%d on broker %d (leader epoch %d)", r.held.end, r.broker, r.held.lastLeaderEpoch))
	}
	if unknown := slices.DeleteFunc(slices.Clone(l.p.Replicas), l.hasReported); len(unknown) > 0 {
		parts = append(parts, fmt.Sprintf("unknown on brokers %v", unknown))
	}
	return "log end offsets: " + strings.Join(parts, ", ")
}

// missing returns the last in-sync replicas whose logs are unknown, including those that were fenced late. If the
// best log so far is damaged or cut, any other replica may have what it lacks, so all of them count.
func (l *liveLogs) missing() []int32 {
	winner := l.recoveryWinner()
	if slices.ContainsFunc(l.reported, func(r reportedReplica) bool { return r.broker == winner && r.held.damaged }) {
		return slices.DeleteFunc(slices.Clone(l.p.Replicas), l.hasReported)
	}
	return slices.DeleteFunc(slices.Clone(l.p.Replicas), func(id int32) bool {
		return !slices.Contains(l.fencedLate, id) && (!mayHaveAllRecords(l.p, id) || l.hasReported(id))
	})
}

// recoveryIn returns the time until unclean recovery elects a leader. It returns false if the partition waits
// indefinitely, for a replica or for an operator.
//
// Recovery needs one of the last in-sync replicas, because those lack at most their unflushed records. A replica that
// had dropped out of the ISR earlier can be hours behind.
//
// Suppose that all three in-sync replicas lose power while broker 1 leads:
//
//	event                           ELR       last known ELR   result
//	all are fenced                  [1 2 3]   [1]              wait
//	2 returns, its log ends at 90   [1 3]     [1 2]            wait for brokers 1 and 3
//	3 returns, its log ends at 95   [1]       [1 2 3]          wait for broker 1
//	1 returns, its log ends at 80   []        [1 2 3]          elect broker 3
//
// Electing the last leader would lose 15 more records. If broker 1 did not lose power, it returns as an ELR member and
// is elected cleanly. If it stays away, the partition waits, unless unclean.recovery.timeout.ms is set or the log of
// broker 2 or 3 is complete.
//
// The timers are soft state, so a controller failover restarts them.
func (e *Env) recoveryIn(img *fsm.Image, l *liveLogs) (time.Duration, bool) {
	if len(l.p.ISR) > 0 || l.recoveryWinner() == noLeader || len(l.starting) > 0 {
		return 0, false
	}
	if len(l.reported) == len(l.p.Replicas) {
		return 0, true
	}
	missing := l.missing()
	if len(missing) == 0 {
		return max(0, lateBrokerWait-e.Now.Sub(l.wait.completeSince)), true
	}
	timeout := e.Limits.UncleanRecoveryTimeout
	if slices.ContainsFunc(missing, func(id int32) bool { return e.isExpectedBack(img, l.p, id) }) {
		timeout = -1
	}
	if l.winnerHasAllRecords() && (timeout < 0 || timeout > completeLogWait) {
		timeout = completeLogWait
	}
	return max(0, timeout-e.Now.Sub(l.wait.since)), timeout >= 0
}

// isExpectedBack reports whether a missing replica will probably return: its broker was taken out of service on
// purpose, or has the complete log in an offline directory.
// Unclean recovery waits for such a replica without a timeout.
func (e *Env) isExpectedBack(img *fsm.Image, p fsm.Partition, id int32) bool {
	b, ok := img.Broker(id)
	if !ok {
		return false
	}
	running := e.Liveness.Alive(id, b.Epoch, e.Now)
	return b.InControlledShutdown || b.HeldFenced() || running && slices.Contains(p.ELR, id)
}

// ElectLongestLogs holds the elections that compare logs and need no operator. The active controller runs it after
// every inventory and at every tick while a partition has no leader. An election outside the ELR is a batch of its own,
// so that the history of a partition shows its log end offsets. The reply is true if another run has more to do.
//
// The loop continues after the limit is reached, because it also rebuilds the timers. A partition that it skipped would
// lose its timer and start to wait again.
func ElectLongestLogs(img *fsm.Image, env *Env) Decision[bool] {
	waits := map[fsm.PartitionID]electionWait{}
	d := Decision[bool]{Update: func(s *SoftState) { s.Inventories.waits = waits }}
	var eligible []fsm.PartitionID
	for id := range img.Leaderless() {
		p, _ := img.Partition(id)
		l := env.liveLogs(img, id, p)
		if l == nil {
			continue
		}
		waits[id] = l.wait
		if next, ok := env.nextEligible(img, l); ok && (next.wait > 0 || slices.Contains(p.ELR, next.winner)) {
			eligible = append(eligible, id)
			continue
		}
		if d.Reply || l.awaitsReports(env.Now) {
			continue
		}
		c := env.change(img, id, p, active(img))
		why := env.chooseLongestLog(img, l, c)
		if why == nil {
			continue
		}
		if d.Reply = len(d.Batches) == env.Limits.MaxElectionsPerRun; d.Reply {
			continue
		}
		if rec := c.record(); rec != nil {
			d.Batches = append(d.Batches, env.batches(img, why, []*metadatav1.Record{changeRecord(rec)})...)
		}
	}
	if len(eligible) > 0 {
		why := reason("logs_compared",
			"eligible replicas returned from a crash, and no other eligible replica has returned with a longer log")
		clean := env.electSome(img, slices.Values(eligible), why, func(id fsm.PartitionID) election { return env.automatic(img, id.Topic) })
		d.Batches, d.Reply = append(d.Batches, clean.Batches...), d.Reply || clean.Reply
	}
	return d
}

// chooseLongestLog sets the winner in c, and returns the reason for the election.
// It returns nil if none is allowed now.
func (e *Env) chooseLongestLog(img *fsm.Image, l *liveLogs, c *change) *metadatav1.Reason {
	if next, ok := e.nextEligible(img, l); ok {
		return l.electExtension(c, next.winner)
	}
	c.election, c.longestLog = electUnclean, l.recoveryWinner()
	if e.automatic(img, l.id.Topic) == electUnclean && !l.onlyAddedByBalancer(img) {
		c.longestLog = l.winner()
		return reason("unclean_election_enabled",
			"no in-sync replica is available and unclean.leader.election.enable is true; %s", l)
	}
	if left, ok := e.recoveryIn(img, l); !ok || left > 0 {
		return nil
	}
	// A shorter unclean.recovery.timeout.ms ends the wait early, and the election is then unclean.
	if l.winnerHasAllRecords() && (len(l.missing()) == 0 || e.Now.Sub(l.wait.since) >= completeLogWait) {
		if c.longestIsEligible = slices.Contains(l.p.LastKnownELR, c.longestLog); c.longestIsEligible {
			return reason("complete_log", "all in-sync replicas failed, and broker %d has every committed record on disk; %s",
				c.longestLog, l)
		}
		return reason("unclean_recovery",
			"all in-sync replicas failed, and broker %d has more records than their complete log; %s", c.longestLog, l)
	}
	if missing := l.missing(); len(missing) > 0 {
		return reason("unclean_recovery", "brokers %v did not return within unclean.recovery.timeout.ms, and the other in-sync "+
			"replicas may have lost unflushed records; %s", missing, l)
	}
	return reason("unclean_recovery", "all in-sync replicas restarted and may have lost unflushed records; %s", l)
}

// addedByBalancer reports whether a move of the balancer adds a broker's replica. unclean.leader.election.enable does
// not elect such a replica while no other is live. It may be empty, and without the move the partition would wait too.
func addedByBalancer(img *fsm.Image, id fsm.PartitionID, p *fsm.Partition, broker int32) bool {
	if img == nil || !slices.Contains(p.Adding, broker) {
		return false
	}
	mark, ok := img.Mark(movedKey(id))
	return ok && !mark.ByOperator
}

// onlyAddedByBalancer reports whether the balancer has added all live replicas.
func (l *liveLogs) onlyAddedByBalancer(img *fsm.Image) bool {
	return allOf(l.p.Replicas, func(id int32) bool {
		live := l.hasReported(id) || slices.Contains(l.unreported, id) || slices.Contains(l.unreadable, id)
		return !live || addedByBalancer(img, l.id, &l.p, id)
	})
}

// IsUncleanElection reports whether a change gives the partition a leader that may lack acknowledged records.
func IsUncleanElection(before *fsm.Image, c *metadatav1.PartitionChange) bool {
	if c.GetRecovering() {
		return true
	}
	// Records contain only changed fields. If the partition was already recovering, Recovering is absent, so check the
	// ISR instead.
	if len(c.GetIsr().GetIds()) != 1 || c.Leader == nil || c.GetLeader() == noLeader {
		return false
	}
	p, ok := before.Partition(fsm.PartitionID{Topic: fsm.UUID(c.GetTopicId()), Partition: c.GetPartitionId()})
	return ok && p.Recovering && !slices.Contains(p.ISR, c.GetLeader()) && !slices.Contains(p.ELR, c.GetLeader())
}
