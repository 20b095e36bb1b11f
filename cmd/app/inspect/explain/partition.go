package explain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// noLeader is the leader id of a leaderless partition.
const noLeader = -1

// Partition explains a partition. The topic must be in the image.
func Partition(f Facts, topic *fsm.Topic, number int32, p fsm.Partition) Explanation {
	subject := fmt.Sprintf("%s-%d", topic.Name(), number)
	e := Explanation{Subject: subject, Healthy: true, Because: []string{}, Needs: []string{}, Story: story(f.Events, "partition", subject)}
	e.State = fmt.Sprintf("leader %s (leader epoch %d), ISR %v of replicas %v",
		formatLeader(p.Leader), p.LeaderEpoch, p.ISR, p.Replicas)
	e.Prepend(f.AboutPartition(topic.Name(), number, p))
	switch {
	case p.AwaitingInventory:
		e.awaiting(f, p)
	case p.Leader == noLeader:
		e.leaderless(f, number, p)
	}
	if leader, ok := f.Image.Broker(p.Leader); ok {
		e.sharedAddress(f, leader)
	}
	e.fewInternalReplicas(f, topic.Name(), p)
	e.underMinISR(f, topic.Name(), p)
	e.reassigned(f, p)
	if p.Leader != noLeader {
		e.underReplicated(f, p)
	}
	e.imbalanced(f, p)
	if e.Healthy {
		e.Because = append(e.Because, "every replica is in the ISR, and the preferred leader leads")
	}
	return e
}

func formatLeader(id int32) string {
	if id == noLeader {
		return "none"
	}
	return fmt.Sprint(id)
}

func (e *Explanation) awaiting(f Facts, p fsm.Partition) {
	e.because("after a restore or an undelete, it has no leader until replicas %v have reported their logs", p.Replicas)
	for _, id := range p.Replicas {
		if !f.Running(id) {
			e.needs("broker %d must report: %s", id, f.OfBroker(id).Recorded)
		}
	}
	e.needs("or elect a leader without the missing brokers: check skiff quorum awaiting, then run skiff elect --awaiting %s", e.Subject)
}

// fewInternalReplicas reports an internal topic that has too few replicas, and does not grow by itself.
func (e *Explanation) fewInternalReplicas(f Facts, topic string, p fsm.Partition) {
	const recommended = 3
	content := map[string]string{fsm.OffsetsTopic: "committed offsets", fsm.TransactionsTopic: "transactions"}[topic]
	if content == "" || topicconfig.TargetReplicasOf(f.Image, topic) > 0 {
		return
	}
	wanted := 0
	for range f.Image.Brokers() {
		wanted = min(wanted+1, recommended)
	}
	if len(p.Replicas) < wanted {
		e.because("%s have replication factor %d, although the cluster has brokers for %d", content, len(p.Replicas), wanted)
		e.needs("add replicas: skiff topic alter %s --config %s=%d", topic, topicconfig.TargetReplicas, recommended)
	}
}

// underMinISR reports an ISR that is too small for acks=all. It cannot see values in the brokers' config files.
func (e *Explanation) underMinISR(f Facts, topic string, p fsm.Partition) {
	needed := p.RequiredISR(int(topicconfig.Of(f.Image, nil, topic).MinInSyncReplicas))
	if p.Leader == noLeader || len(p.ISR) >= needed {
		return
	}
	e.because("the ISR has %d members, but min.insync.replicas requires %d: writes with acks=all are refused, and consumers see no new records", len(p.ISR), needed)
}

func (e *Explanation) underReplicated(f Facts, p fsm.Partition) {
	told := awaited(p)
	for _, id := range p.Replicas {
		if slices.Contains(p.ISR, id) || slices.Contains(told, id) {
			continue
		}
		s := f.OfReplica(p, id)
		e.because("replica %d is not in the ISR: %s", id, s.Recorded)
		e.needs("%s", s.Fix)
	}
}

func (e *Explanation) imbalanced(f Facts, p fsm.Partition) {
	if p.Leader == noLeader || len(p.Replicas) == 0 || p.Leader == p.Replicas[0] || len(p.Adding) > 0 {
		return
	}
	preferred := p.Replicas[0]
	e.because("leader %d is not the preferred leader %d", p.Leader, preferred)
	b, ok := f.Image.Broker(preferred)
	switch {
	case ok && b.Drained():
		e.needs("an operator has drained broker %d; run skiff broker resume %d to let it lead again", preferred, preferred)
	case !slices.Contains(p.ISR, preferred):
		e.needs("replica %d must be in the ISR before it can lead", preferred)
	case f.blocker(p, preferred) != nil:
		e.needs("replica %d should lead only after the fault of its broker is repaired", preferred)
	default:
		e.MayElectPreferred = true
		e.needs("replica %d is in the ISR and can lead: wait for the automatic rebalance, or run skiff elect --preferred",
			preferred)
	}
}

// alive returns the replicas that are on an active broker and in an online directory.
func alive(img *fsm.Image, p fsm.Partition) []int32 {
	list := []int32{}
	for _, id := range p.Replicas {
		if b, ok := img.Broker(id); ok && b.Active() && b.Online(p.DirectoryOf(id)) {
			list = append(list, id)
		}
	}
	return list
}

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
			text = fmt.Sprintf("the log on broker %d ends at offset %d, in leader epoch %d",
				log.GetBrokerId(), log.GetLogEndOffset(), log.GetLastLeaderEpoch())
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

// leaderless lists the replicas that could lead, why each is unavailable, and what an unclean election would choose
// from.
func (e *Explanation) leaderless(f Facts, number int32, p fsm.Partition) {
	el := PendingElection(f, e.Subject, number, p)
	if el.Complete {
		e.because("it has no leader: all in-sync replicas failed, and the controller gives brokers %v some time to return",
			el.Brokers)
		e.needs("%s", el.Wait)
		return
	}
	if complete := slices.Concat(p.ISR, p.ELR); len(complete) > 0 {
		e.because("it has no leader: only replicas %v can lead without losing records, and none of them is available",
			complete)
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

// Waits lists what a partition's reassignment is waiting for. The list is empty if no reassignment is running.
func Waits(f Facts, p fsm.Partition) []string {
	waits := []string{}
	if !moving(p) {
		return waits
	}
	if p.Leader == noLeader {
		waits = append(waits, "a leader to copy from")
	}
	for _, id := range awaited(p) {
		waits = append(waits, fmt.Sprintf("replica %d: %s", id, f.OfReplica(p, id).Recorded))
	}
	if p.Recovering {
		waits = append(waits, "the leader to recover from an unclean election")
	}
	return waits
}

const copying = "it is copying from leader %d, or waiting for its turn"

// Copying is the element of [Waits] for a new replica without a fault.
func Copying(replica, leader int32) string {
	return fmt.Sprintf("replica %d: "+copying, replica, leader)
}

func moving(p fsm.Partition) bool { return len(p.Adding)+len(p.Removing) > 0 }

// awaited returns the replicas that a reassignment waits for. These are the added replicas. They are all target
// replicas if the replication factor shrinks, or if the added ones are in sync but fewer than min.insync.replicas. The
// controller applies the same rule.
func awaited(p fsm.Partition) []int32 {
	inSync := func(id int32) bool { return slices.Contains(p.ISR, id) }
	added := slices.DeleteFunc(slices.Clone(p.Adding), inSync)
	if !moving(p) || len(added) > 0 && len(p.Adding) >= len(p.Removing) {
		return added
	}
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return inSync(id) || slices.Contains(p.Removing, id) })
}

// reassigned explains a running reassignment.
func (e *Explanation) reassigned(f Facts, p fsm.Partition) {
	if !moving(p) {
		return
	}
	e.because("its replicas are being reassigned: adding %v, removing %v", p.Adding, p.Removing)
	for _, event := range slices.Backward(f.Events) {
		code := event.GetReason().GetCode()
		chosen := strings.HasPrefix(code, controller.BalanceReasonPrefix)
		if !slices.ContainsFunc(event.GetChanges(), func(c *quorumv1.HistoryChange) bool { return c.GetSubject() == e.Subject }) {
			continue
		}
		if chosen {
			e.because("the balancer moves it, because %s", Reason(event))
		}
		if chosen || code == "reassignment_started" {
			break
		}
	}
	for _, wait := range Waits(f, p) {
		e.because("the reassignment waits for %s", wait)
	}
	for _, id := range awaited(p) {
		if f.Running(id) {
			e.needs("replica %d must catch up and join the ISR; this happens automatically", id)
		} else {
			e.needs("broker %d must come back so that replica %d can catch up; see skiff explain broker %d", id, id, id)
		}
	}
	e.needs("or return to the original replicas: skiff reassign cancel %s", e.Subject)
}
