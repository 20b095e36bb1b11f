package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// eligibility holds the inputs for the eligible leader replicas (ELR) of KIP-966.
//
// The high watermark stops while the ISR is smaller than min.insync.replicas. A replica that leaves the ISR at that
// point keeps every committed record, so it can still be elected safely. With min.insync.replicas=2:
//
//	event             ISR      ELR
//	start             [1 2 3]  []
//	3 is fenced       [1 2]    []     1 and 2 commit without 3
//	2 is fenced       [1]      [2]    commits stop
//	1 is fenced       []       [1 2]
//	2 is unfenced     [2]      [1]    a clean election
//
// Without the ELR, the partition would have to wait for broker 1.
type eligibility struct {
	// minISR is the topic's min.insync.replicas.
	minISR int
	// lost is a broker that must leave the ELR, or nil.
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

func (e *Env) eligibility(img *fsm.Image, topic fsm.UUID) eligibility {
	minISR := 1
	if t, ok := img.Topic(topic); ok {
		minISR = int(topicconfig.MinInSync(img, e.Defaults.Topics, t.Name()))
	}
	return eligibility{minISR: minISR}
}

// change returns a builder for a partition. It narrows mayLead to replicas in online directories.
func (e *Env) change(img *fsm.Image, id fsm.PartitionID, was fsm.Partition, mayLead func(int32) bool) *change {
	c := newChange(id, was, mayLead)
	if len(was.Directories) > 0 {
		c.mayLead = func(broker int32) bool { return mayLead(broker) && hasOnline(img, &was, broker) }
	}
	c.img, c.env = img, e
	c.eligibility = e.eligibility(img, id.Topic)
	return c
}

// eligible returns the ELR and the last known ELR for the target ISR, like Kafka's PartitionChangeBuilder. Both are
// empty once the ISR reaches min.insync.replicas again.
//
// Replicas that leave together all become eligible. With min.insync.replicas=2, a step from ISR [1 2 3] to [1] gives
// ELR [2 3]. Two separate steps give only [2], because [1 2] could commit records in between. This is why brokers that
// fail together are fenced in one decision.
func (c *change) eligible() (elr, lastKnown []int32) {
	if c.was.AwaitingInventory || c.enough(c.isr) {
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

// enough reports whether the high watermark can advance with this ISR.
func (c *change) enough(isr []int32) bool {
	return len(isr) >= (&fsm.Partition{Replicas: c.replicas, Adding: c.adding}).RequiredISR(c.minISR)
}

// sameOrder returns the current ELR if it has the same members as elr, so that order alone never causes a record.
//
// A needless record would raise the partition epoch, and an ISR proposal in flight would be rejected.
func (c *change) sameOrder(elr []int32) []int32 {
	if len(elr) != len(c.was.ELR) || len(without(c.was.ELR, elr...)) > 0 {
		return elr
	}
	return c.was.ELR
}

// lastKnownLeader returns the only replica of a partition, if it is available again after an unclean restart. It may
// have lost unflushed records, but there is no other log to compare. With several replicas, [ElectLongestLogs] decides.
func (c *change) lastKnownLeader(elr, lastKnown []int32) (int32, bool) {
	if c.was.Leader != noLeader || len(c.isr) > 0 || len(elr) > 0 || len(c.replicas) != 1 {
		return noLeader, false
	}
	id := c.replicas[0]
	return id, slices.Contains(lastKnown, id) && c.mayLead(id)
}
