package explain

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Election describes what a leaderless partition waits for.
type Election struct {
	// Brokers are the awaited brokers, in replica order.
	Brokers []int32
	// Logs describes the log of each available replica that has reported, longest first.
	Logs []string
	// GiveUp says how to elect a leader without the awaited brokers. It is empty if no replica is available.
	GiveUp string
	// Wait says when the controller elects a leader by itself, or is empty. If Complete is true, that loses no record.
	Wait     string
	Complete bool
}

// PendingElection describes a partition that has no leader and does not await inventories. name is, for example,
// "orders-0".
func PendingElection(f Facts, name string, number int32, p fsm.Partition) Election {
	var el Election
	live, available := f.leaderless(number), alive(f.Image, p)
	for _, id := range p.Replicas {
		needed := slices.Contains(slices.Concat(p.ISR, p.ELR, p.LastKnownELR, live.GetAwaitedBrokers()), id)
		if needed && !slices.Contains(available, id) {
			el.Brokers = append(el.Brokers, id)
		}
	}
	for _, log := range live.GetLogs() {
		text := fmt.Sprintf("the log on broker %d is empty", log.GetBrokerId())
		if log.GetLogEndOffset() > 0 {
			text = fmt.Sprintf("the log on broker %d ends at offset %d, in leader epoch %d", log.GetBrokerId(), log.GetLogEndOffset(), log.GetLastLeaderEpoch())
		}
		el.Logs = append(el.Logs, text)
	}
	if len(available) > 0 {
		el.GiveUp = fmt.Sprintf("elect the longest log of brokers %v, and lose the records that it lacks: skiff elect --unclean %s", available, name)
	}
	if live != nil && live.ElectionInMs != nil {
		left, winner := (time.Duration(live.GetElectionInMs()) * time.Millisecond).Round(time.Second), "the most complete available log"
		if el.Complete = live.GetHasCompleteLog(); el.Complete {
			winner = "a replica that has every committed record on disk"
		}
		el.Wait = fmt.Sprintf("wait %s: the controller then elects %s", left, winner)
	}
	return el
}

// leaderless returns the controller's view of a leaderless partition, or nil.
func (f Facts) leaderless(number int32) *controllerv1.LeaderlessPartition {
	for _, p := range f.Live.GetLeaderless() {
		if p.GetPartitionId() == number {
			return p
		}
	}
	return nil
}

// leaderless lists the replicas that could lead, why each is unavailable, and what an unclean election would choose from.
func (e *Explanation) leaderless(f Facts, number int32, p fsm.Partition) {
	el := PendingElection(f, e.Subject, number, p)
	if el.Complete {
		e.because("it has no leader: all in-sync replicas failed, and the controller gives brokers %v some time to return", el.Brokers)
		e.needs("%s", el.Wait)
		return
	}
	if complete := slices.Concat(p.ISR, p.ELR); len(complete) > 0 {
		e.because("it has no leader: only replicas %v can lead without losing records, and none of them is available", complete)
	} else {
		e.because("it has no leader: the last in-sync replicas %v restarted and may have lost unflushed records, so all their logs must be compared", p.LastKnownELR)
	}
	for _, log := range el.Logs {
		e.because("%s", log)
	}
	for _, id := range el.Brokers {
		e.needs("broker %d must come back: %s", id, f.OfReplica(p, id).Recorded)
	}
	if el.GiveUp != "" {
		e.needs("or %s", el.GiveUp)
	}
	if el.Wait != "" {
		e.needs("or %s", el.Wait)
	}
}
