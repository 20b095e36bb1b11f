package fsm

import (
	"fmt"
	"strings"
)

// Describe returns the image as text, with one line per object, for tests and tools. The format may change between
// builds.
func Describe(img *Image) string {
	var b strings.Builder
	fmt.Fprintf(&b, "cluster %s lineage %s next offset %d epoch base %d\n",
		img.clusterID, img.lineage.ID, img.nextOffset, img.epochBase)
	for _, a := range img.lineage.Ancestors {
		fmt.Fprintf(&b, "ancestor %s forked at %d\n", a.UUID, a.ForkOffset)
	}
	if !img.Confirmed() {
		b.WriteString("unconfirmed\n")
	}
	if claim, ok := img.Claim(); ok {
		fmt.Fprintf(&b, "claim at %d by node %d controller epoch %d\n", img.claimOffset, claim.NodeID, img.controllerEpoch)
	}
	for n := range img.Controllers() {
		fmt.Fprintf(&b, "controller %d%s\n", n.ID, describeListeners(n.Listeners))
	}
	for v := range img.QuorumVoters() {
		fmt.Fprintf(&b, "voter %d %s\n", v.ID, v)
	}
	for broker := range img.Brokers() {
		fmt.Fprintf(&b, "broker %d epoch %d %s%s%s%s\n", broker.ID, broker.Epoch, broker.state(),
			describeRack(broker), describeListeners(broker.Listeners), describeCordonsAndHold(broker))
	}
	for m := range sortedValues(img.marks) {
		fmt.Fprintf(&b, "mark %s %s\n", m.MarkKey, m.word())
	}
	for t := range img.Topics() {
		fmt.Fprintf(&b, "topic %s id %s\n", t.name, t.id)
		for i, p := range t.Partitions() {
			fmt.Fprintf(&b, "  %d %s\n", i, p.String())
		}
	}
	for it := img.configs.Iterator(); !it.Done(); {
		r, entries, _ := it.Next()
		for _, e := range entries {
			fmt.Fprintf(&b, "config %s %s=%s\n", r, e.Key, e.Value)
		}
	}
	for _, t := range tables {
		t.describe(&b, img)
	}
	if img.nextProducerID > 0 {
		fmt.Fprintf(&b, "next producer id %d\n", img.nextProducerID)
	}
	return b.String()
}

// String formats the election and its late inventories on one line.
func (e *RecoveryElection) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "leader %d epoch %d log end %d/%d missing %v",
		e.Leader, e.LeaderEpoch, e.LastLeaderEpoch, e.LogEndOffset, e.Missing)
	for _, l := range e.Late {
		fmt.Fprintf(&b, " late %d with %d..%d/%d", l.Broker, l.LogStartOffset, l.LastLeaderEpoch, l.LogEndOffset)
	}
	return b.String()
}

// String formats the partition on one line. It omits optional fields that are empty.
func (p Partition) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "leader %d epoch %d/%d replicas %v isr %v",
		p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.ISR)
	for _, l := range []struct {
		name string
		ids  []int32
	}{{"adding", p.Adding}, {"removing", p.Removing}, {"elr", p.ELR}, {"last known elr", p.LastKnownELR}} {
		if len(l.ids) > 0 {
			fmt.Fprintf(&b, " %s %v", l.name, l.ids)
		}
	}
	if p.Recovering {
		b.WriteString(" recovering")
	}
	if p.UncleanEpoch != 0 {
		fmt.Fprintf(&b, " unclean epoch %d", p.UncleanEpoch)
	}
	if p.AwaitingInventory {
		b.WriteString(" awaiting inventory")
	}
	if len(p.Directories) > 0 {
		fmt.Fprintf(&b, " directories %v", p.Directories)
	}
	return b.String()
}

// state returns the broker's state as text, for example "fenced".
func (b *Broker) state() string {
	switch {
	case b.Fenced && b.InControlledShutdown:
		return "fenced in controlled shutdown"
	case b.Fenced:
		return "fenced"
	case b.InControlledShutdown:
		return "in controlled shutdown"
	default:
		return "active"
	}
}

func describeRack(b *Broker) string {
	if !b.HasRack {
		return ""
	}
	return fmt.Sprintf(" rack %q", b.Rack)
}

func describeCordonsAndHold(b *Broker) string {
	text := ""
	if hold := b.holdWord(); hold != "" {
		text = " held " + hold
	}
	if len(b.CordonedDirectories) > 0 {
		text += fmt.Sprintf(" directories %v cordoned %v", b.Directories, b.CordonedDirectories)
	}
	if len(b.UnwritableDirectories) > 0 {
		text += fmt.Sprintf(" unwritable %v hung %t", b.UnwritableDirectories, b.DiskHung)
	}
	return text
}

func describeListeners(list []Listener) string {
	var b strings.Builder
	for _, l := range list {
		fmt.Fprintf(&b, " %s://%s", l.Name, l.Address())
	}
	return b.String()
}
