package explain

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// noLeader is the leader id of a leaderless partition.
const noLeader = -1

// Partition explains a partition. The topic must be in the image.
func Partition(f Facts, topic *fsm.Topic, number int32, p fsm.Partition) Explanation {
	subject := fmt.Sprintf("%s-%d", topic.Name(), number)
	e := Explanation{Subject: subject, Healthy: true, Because: []string{}, Needs: []string{}, Story: story(f.Events, "partition", subject)}
	e.State = fmt.Sprintf("leader %s (leader epoch %d), ISR %v of replicas %v", formatLeader(p.Leader), p.LeaderEpoch, p.ISR, p.Replicas)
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
		e.needs("replica %d is in the ISR and can lead: wait for the automatic rebalance, or run skiff elect --preferred", preferred)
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
