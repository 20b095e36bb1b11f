package controller

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// noLeader is the leader id of a leaderless partition.
const noLeader int32 = -1

// election selects the rules for choosing a leader.
type election int

const (
	// electOnline keeps the current leader if possible. Otherwise it picks the first ISR member in replica order.
	electOnline election = iota
	// electPreferred tries the first replica, then falls back to electOnline.
	electPreferred
	// electUnclean tries electOnline, then falls back to a live replica outside the ISR. Records may be lost.
	electUnclean
)

// change builds the PartitionChange record for one partition, like Kafka's PartitionChangeBuilder.
//
// The caller sets the targets, for example the ISR without a fenced broker, and calls record. The builder then
// completes a reassignment if it can, updates the ELR, and elects a leader, in that order. Fencing, ISR proposals,
// reassignments and failed disks all use it, so I7 to I9 are enforced in one place.
type change struct {
	id  fsm.PartitionID
	was fsm.Partition
	// isr is the target ISR.
	isr []int32
	// replicas, adding and removing are the targets of a reassignment.
	replicas, adding, removing []int32
	// recovering is the target leader recovery state (KIP-704).
	recovering bool
	election   election
	// longestLog is the live replica with the longest log, or noLeader if the logs have not been compared.
	longestLog int32
	// longestIsEligible is true if that replica has proved that it has every committed record.
	// It then counts as in the ELR.
	longestIsEligible bool
	// recall raises the leader epoch even if the leader stays; see recallsConsumers.
	recall bool
	// mayLead reports whether a broker will be available after the decision. The image alone cannot say, because the
	// same decision may fence or unfence brokers.
	mayLead func(broker int32) bool
	// directories holds the target directory of each current replica, or nil if none changes.
	directories []fsm.UUID
	// img provides the broker registrations, and env the reported logs. Both are nil in some tests.
	img *fsm.Image
	env *Env
	// drained overrides the registrations during a decision that drains or resumes a broker. It may be nil.
	drained func(broker int32) bool
	eligibility
}

// newChange returns a builder with the current state as its target.
func newChange(id fsm.PartitionID, was fsm.Partition, mayLead func(int32) bool) *change {
	return &change{
		id: id, was: was, isr: was.ISR, recovering: was.Recovering, mayLead: mayLead, longestLog: noLeader,
		replicas: was.Replicas, adding: was.Adding, removing: was.Removing,
	}
}

// record returns the record, or nil if nothing changes. It contains only the changed fields and no epochs. The fold
// increments the partition epoch for every record, and the leader epoch if Leader is set (I9).
//
// Removing a follower from the ISR keeps the leader epoch unless recall is set, so clients and other followers are not
// interrupted. Losing the leader sets Leader to -1, which raises the epoch like any election.
func (c *change) record() *metadatav1.PartitionChange {
	now := c.decide()
	rec := &metadatav1.PartitionChange{TopicId: c.id.Topic.Bytes(), PartitionId: c.id.Partition}
	if c.recall && now.Leader != noLeader || now.Leader != c.was.Leader || c.dropsReplicas(now) {
		rec.Leader = proto.Int32(now.Leader)
	}
	for _, l := range []struct {
		to       **metadatav1.BrokerIDs
		was, now []int32
	}{
		{&rec.Isr, c.was.ISR, now.ISR},
		{&rec.Replicas, c.was.Replicas, now.Replicas},
		{&rec.AddingReplicas, c.was.Adding, now.Adding},
		{&rec.RemovingReplicas, c.was.Removing, now.Removing},
		{&rec.EligibleLeaderReplicas, c.was.ELR, now.ELR},
		{&rec.LastKnownElr, c.was.LastKnownELR, now.LastKnownELR},
	} {
		if !slices.Equal(l.was, l.now) {
			*l.to = &metadatav1.BrokerIDs{Ids: slices.Clone(l.now)}
		}
	}
	if now.Recovering != c.was.Recovering {
		rec.Recovering = proto.Bool(now.Recovering)
	}
	if places := c.targetDirectories(now.Replicas); !slices.Equal(places, c.was.Directories) {
		rec.Directories = directoryIDs(places)
	}
	if !hasChanges(rec) {
		return nil
	}
	return rec
}

func hasChanges(rec *metadatav1.PartitionChange) bool {
	return rec.Leader != nil || rec.Isr != nil || rec.Replicas != nil ||
		rec.AddingReplicas != nil || rec.RemovingReplicas != nil ||
		rec.EligibleLeaderReplicas != nil || rec.LastKnownElr != nil || rec.Recovering != nil || rec.Directories != nil
}

// decide returns the partition's next state, with the epochs unchanged.
//
// Each step needs the result of the one before. Completing a reassignment can remove the leader and shrink the ISR.
// The final ISR determines the ELR, and the election chooses from both.
//
// An unclean election clears the ELR. The new leader's log now defines the partition, and the former members may
// differ from it.
func (c *change) decide() fsm.Partition {
	c.maybeCompleteReassignment()
	now := c.was
	now.Replicas, now.Adding, now.Removing = c.replicas, c.adding, c.removing
	now.ELR, now.LastKnownELR = c.eligible()
	if c.longestIsEligible {
		now.ELR = append(without(now.ELR, c.longestLog), c.longestLog)
	}
	leader, how := c.electAmong(now.ELR, now.LastKnownELR)
	now.Leader, now.ISR, now.Recovering = leader, c.isr, c.recovering
	switch how {
	case fromELR: // a clean election: the replica has every committed record
		now.ISR, now.ELR = []int32{leader}, without(now.ELR, leader)
		if c.enough(now.ISR) {
			now.ELR = nil // the leader now commits records that the others lack
		}
	case uncleanly:
		now.ISR, now.Recovering, now.ELR, now.LastKnownELR = []int32{leader}, true, nil, nil
	case fromISR, notElected:
	}
	if now.Leader != noLeader {
		now.LastKnownELR = nil // only needed while there is no leader
	}
	return now
}

// dropsReplicas reports whether the change removes a replica. The record then sets Leader even if the leader stays,
// because the new leader epoch fences the fetches of the removed replica (I9).
func (c *change) dropsReplicas(now fsm.Partition) bool {
	return slices.ContainsFunc(c.was.Replicas, func(id int32) bool { return !slices.Contains(now.Replicas, id) })
}

// targetDirectories returns the directory of each target replica. An existing replica keeps its directory. A new one
// gets its broker's only directory, or is unassigned. The result is nil if all directories are implied.
func (c *change) targetDirectories(replicas []int32) []fsm.UUID {
	was := c.was
	if c.directories != nil {
		was.Directories = c.directories
	}
	if slices.Equal(replicas, was.Replicas) {
		return was.Directories
	}
	list := make([]fsm.UUID, len(replicas))
	stated := len(was.Directories) > 0
	for i, id := range replicas {
		if stays := slices.Contains(was.Replicas, id); stays && len(was.Directories) > 0 {
			list[i] = was.DirectoryOf(id)
		} else if b, ok := c.registered(id); ok {
			list[i] = b.OnlyDirectory()
			stated = stated || (!stays && len(b.Directories) > 1)
		}
	}
	if !stated {
		return nil
	}
	return list
}

func (c *change) registered(id int32) (*fsm.Broker, bool) {
	if c.img == nil {
		return nil, false
	}
	return c.img.Broker(id)
}

// elected is the outcome of an election.
type elected int

const (
	notElected elected = iota
	fromISR
	fromELR
	uncleanly
)

// electAmong picks the leader. In order of preference:
//
//  1. An ISR member, or an ELR member if the ISR is empty. Drained brokers come last.
//  2. The only replica, if it is in the last known ELR. This is unclean.
//  3. With electUnclean, the live replica with the longest log.
//
// A clean election compares logs only after a crash (elect_crashed.go), because every candidate has all committed
// records.
//
// With replicas [1 2 3], when leader 1 is fenced:
//
//	target ISR   ELR     other conditions              result
//	[3 2]        []                                    2: replica order counts, not ISR order
//	[3 2]        []      2 is drained                  3
//	[2]          [1]     2 is drained                  2: a drain never takes a partition offline
//	[]           [1 3]                                 3, from the ELR
//	[]           [1]                                   no leader
//	[]           [1]     electUnclean, only 2 is up    2, unclean
//	[]           [1]     electUnclean, 2 and 3 are up  no leader until their logs are compared
//
// The new leader may lack uncommitted records that another replica has. That replica truncates them (KIP-101).
func (c *change) electAmong(elr, lastKnown []int32) (int32, elected) {
	if c.was.AwaitingInventory {
		return c.was.Leader, notElected // the ISR is unknown; see ElectFromInventories
	}
	leader, how := c.electCleanly(elr, c.mayLead)
	if how != notElected && c.isDrained(leader) {
		willing := func(id int32) bool { return c.mayLead(id) && !c.isDrained(id) }
		if other, otherHow := c.electCleanly(elr, willing); otherHow != notElected {
			return other, otherHow
		}
	}
	if how != notElected {
		return leader, how
	}
	if id, ok := c.lastKnownLeader(elr, lastKnown); ok {
		return id, uncleanly
	}
	if c.election != electUnclean {
		return noLeader, notElected
	}
	if c.longestLog != noLeader {
		return c.longestLog, uncleanly
	}
	// With several live replicas, the partition stays leaderless until ElectLongestLogs has their reports.
	live := slices.DeleteFunc(slices.Clone(c.replicas), func(id int32) bool { return !c.mayLead(id) })
	if len(live) == 1 &&
		!addedByBalancer(c.img, c.id, &c.was, live[0]) {
		return live[0], uncleanly
	}
	return noLeader, notElected
}

// electCleanly picks a leader that has every committed record.
func (c *change) electCleanly(elr []int32, mayLead func(int32) bool) (int32, elected) {
	for _, id := range c.candidates() {
		switch {
		case !slices.Contains(c.replicas, id) || !mayLead(id):
		case slices.Contains(c.isr, id):
			return id, fromISR
		case len(c.isr) == 0 && slices.Contains(elr, id) && c.compareAfterCrash(id, elr) == comparison{winner: id}:
			return id, fromELR
		}
	}
	return noLeader, notElected
}

func (c *change) isDrained(id int32) bool {
	if c.drained != nil {
		return c.drained(id)
	}
	b, ok := c.registered(id)
	return ok && b.Drained()
}

// candidates returns the replicas in order of preference. The current leader comes early, because every leader change
// interrupts clients.
func (c *change) candidates() []int32 {
	order := make([]int32, 0, len(c.replicas)+2)
	if c.election == electPreferred {
		order = append(order, c.replicas[0])
	}
	if c.was.Leader != noLeader {
		order = append(order, c.was.Leader)
	}
	return append(order, c.replicas...)
}

// lastMember picks the member to remember when all leave the ISR at once. It is the leader, which has the longest log,
// or else the first member in replica order.
func (c *change) lastMember() []int32 {
	if slices.Contains(c.was.ISR, c.was.Leader) {
		return []int32{c.was.Leader}
	}
	for _, id := range c.was.Replicas {
		if slices.Contains(c.was.ISR, id) {
			return []int32{id}
		}
	}
	return nil // the ISR was empty
}

// after returns the partition's state after the change.
func (c *change) after() fsm.Partition { return after(c.was, c.record()) }

// after applies rec to one partition, without building a new image. rec may be nil.
//
// An invalid record changes nothing here. The fold of the decision then fails with the same error, so the result is
// never proposed or sent.
func after(was fsm.Partition, rec *metadatav1.PartitionChange) fsm.Partition {
	if rec != nil {
		if now, err := was.Changed(rec); err == nil {
			return now
		}
	}
	return was
}

func changeRecord(rec *metadatav1.PartitionChange) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: rec}}
}

func without(ids []int32, gone ...int32) []int32 {
	kept := make([]int32, 0, len(ids))
	for _, id := range ids {
		if !slices.Contains(gone, id) {
			kept = append(kept, id)
		}
	}
	return kept
}
