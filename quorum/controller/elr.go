package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// eligibility is what an election has to know of KIP-966; the zero value is that it is off.
type eligibility struct {
	// elr says that the feature is on.
	elr bool
	// minISR is the topic's min.insync.replicas.
	minISR int
	// lost brokers came back without proof that they have what they had: they are in no list of eligible replicas.
	lost *logLoss
}

// logLoss describes a broker that cannot prove that its logs are complete. A nil *logLoss affects no broker.
type logLoss struct {
	broker int32
	kind   lossKind
}

type lossKind int

const (
	// lostUnflushed: the broker has all its directories, but the machine may have lost power.
	lostUnflushed lossKind = iota
	// lostDirectories: the broker came back without some or all of its directories.
	lostDirectories
	// lostEverything: the broker was unregistered, or the replica was created again, empty.
	lostEverything
)

func (l *logLoss) affects(broker int32) bool { return l != nil && l.broker == broker }

// empties reports whether the broker's replica of p may now be an empty log. A replica that is assigned to a missing
// directory is offline instead: the broker does not create it elsewhere, and the directory may return.
func (l *logLoss) empties(p *fsm.Partition) bool {
	return l.kind == lostEverything || l.kind == lostDirectories && p.DirectoryOf(l.broker) == fsm.UnassignedDirectory
}

// eligibility of the partitions of a topic.
func (e *Env) eligibility(img *fsm.Image, topic fsm.UUID) eligibility {
	if img.FeatureLevel(fsm.FeatureELR) == 0 {
		return eligibility{}
	}
	minISR := 1
	if t, ok := img.Topic(topic); ok {
		minISR = int(topicconfig.Of(img, e.Defaults.Topics, t.Name()).MinInSyncReplicas)
	}
	return eligibility{elr: true, minISR: minISR}
}

// change begins a change of a partition. Of the brokers that may lead those do that serve the directory of their replica.
func (e *Env) change(img *fsm.Image, id fsm.PartitionID, was fsm.Partition, mayLead func(int32) bool) *change {
	c := newChange(id, was, mayLead)
	if len(was.Directories) > 0 {
		c.mayLead = func(broker int32) bool { return mayLead(broker) && hasOnline(img, &was, broker) }
	}
	c.img = img
	c.eligibility = e.eligibility(img, id.Topic)
	return c
}

// eligible are the lists of KIP-966 for the target ISR (PartitionChangeBuilder.populateTargetElr). Whoever was in the
// ISR when it was large enough has every committed record, until it proves otherwise or the ISR is large enough again.
func (c *change) eligible() (elr, lastKnown []int32) {
	if !c.elr || c.was.AwaitingInventory || c.enough(c.isr) {
		return nil, nil
	}
	for _, id := range c.replicas {
		member := slices.Contains(c.was.ISR, id) || slices.Contains(c.was.ELR, id)
		if member && !slices.Contains(c.isr, id) && !c.lost.affects(id) {
			elr = append(elr, id)
		}
	}
	return c.sameOrder(elr), c.lastKnownELR(elr)
}

// lastKnownELR returns the replicas whose logs unclean recovery compares: the last leader, followed by the replicas
// that lost their eligibility in an unclean restart. The list is kept only while the ISR is empty.
func (c *change) lastKnownELR(elr []int32) []int32 {
	list := c.was.LastKnownELR
	if len(c.isr) > 0 {
		return list
	}
	if len(c.was.ISR) > 0 {
		list = c.lastMember()
	}
	if c.lost == nil || !mayHaveAllRecords(c.was, c.lost.broker) {
		return list
	}
	// An empty log must not count as a recent copy. It stays only if no other replica is left (I8).
	if others := without(list, c.lost.broker); c.lost.empties(&c.was) && len(others)+len(elr) > 0 {
		return others
	}
	if slices.Contains(list, c.lost.broker) {
		return list
	}
	return append(slices.Clone(list), c.lost.broker)
}

// enough tells whether an ISR has min.insync.replicas, so that its leader acknowledges records that no other replica has.
func (c *change) enough(isr []int32) bool { return len(isr) >= min(c.minISR, len(c.replicas)) }

// sameOrder keeps the order of the present list when it has the same members, so that nothing changes by it.
func (c *change) sameOrder(elr []int32) []int32 {
	if len(elr) != len(c.was.ELR) || len(without(c.was.ELR, elr...)) > 0 {
		return elr
	}
	return c.was.ELR
}

// lastKnownLeader is the leader of a partition that has neither ISR nor eligible replicas: the one that led it last, if
// it is up. It may have lost records. While somebody leads, what was known before is out of date.
func (c *change) lastKnownLeader(elr, lastKnown []int32) (int32, bool) {
	if !c.elr || c.was.Leader != noLeader || len(c.isr) > 0 || len(elr) > 0 || len(lastKnown) != 1 {
		return noLeader, false
	}
	id := lastKnown[0]
	return id, slices.Contains(c.replicas, id) && c.mayLead(id)
}

// keepLastMember writes down what is known of a partition that loses its last ISR member: with ELR off that member itself,
// else who led last.
func (c *change) keepLastMember(now *fsm.Partition) {
	now.ISR, now.ELR, now.LastKnownELR = c.lastMember(), nil, nil
	if len(now.ISR) == 0 { // it was empty when ELR was on, and what is known stays known
		now.ELR, now.LastKnownELR = c.was.ELR, c.was.LastKnownELR
	}
}
