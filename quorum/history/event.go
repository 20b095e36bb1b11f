package history

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Filter selects changes. The zero value selects all.
type Filter struct {
	// Topic selects a topic by name. Partition selects one of its partitions, or all if it is -1.
	Topic     string
	Partition int32
	// Brokers selects these brokers and the partitions that they lead or replicate.
	Brokers []int32
	// Registrations limits the result to changes of broker registrations.
	Registrations bool
	// Security limits the result to changes of ACLs, SCRAM credentials and delegation tokens.
	Security bool
	// Principal limits the result to the requests of one principal.
	Principal string
}

func (f Filter) all() bool { return f.Topic == "" && len(f.Brokers) == 0 }

// ExistsIn reports whether img contains the selected topic, partition or broker.
func (f Filter) ExistsIn(img *fsm.Image) bool {
	if f.all() {
		return true
	}
	for _, id := range f.Brokers {
		if _, ok := img.Broker(id); ok {
			return true
		}
	}
	t, ok := img.TopicByName(f.Topic)
	return ok && f.Partition < t.NumPartitions()
}

// Events applies e to the image before it and returns one event for each batch that matches f. It reads the batches'
// deltas, because comparing whole images at every entry would be too slow.
func Events(before *fsm.Image, e *controllerv1.EntryApplied, f Filter) ([]*quorumv1.HistoryEvent, error) {
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return nil, err
	}
	var events []*quorumv1.HistoryEvent
	img, batches := before, envelope.GetBatches()
	for i, b := range batches {
		next, delta, err := foldBatch(img, envelope, i, e)
		if err != nil {
			return nil, fmt.Errorf("batch %d of the entry at metadata offset %d: %w", i, e.GetFirstMetadataOffset(), err)
		}
		if event := eventOf(img, next, delta, b, f); event != nil {
			event.ControllerEpoch = e.GetControllerEpoch()
			events = append(events, event)
		}
		img = next
	}
	return events, nil
}

// foldBatch applies batch i of an entry. An entry with a single batch is applied as a whole, because it may be a claim,
// which fsm.FoldBatches does not accept.
func foldBatch(img *fsm.Image, envelope *metadatav1.Envelope, i int, e *controllerv1.EntryApplied) (*fsm.Image, *fsm.Delta, error) {
	if len(envelope.GetBatches()) > 1 {
		return fsm.FoldBatches(img, envelope.GetBatches()[i:i+1], e.GetControllerEpoch())
	}
	r, err := followEnvelope(img, envelope, e)
	return r.Image, r.Delta, err
}

// eventOf describes the changes of one batch. It returns nil if none matches f.
func eventOf(before, after *fsm.Image, d *fsm.Delta, b *metadatav1.Batch, f Filter) *quorumv1.HistoryEvent {
	if f.Principal != "" && b.GetCause().GetPrincipal() != f.Principal {
		return nil
	}
	event := &quorumv1.HistoryEvent{
		MetadataOffset: before.NextOffset(), NextMetadataOffset: after.NextOffset(), TimeMs: b.GetTimeMs(),
		Cause: b.GetCause(), Reason: b.GetReason(), Changes: changesOf(d, before, after, f),
	}
	if len(event.GetChanges()) == 0 {
		return nil
	}
	return event
}

// Changes describes all parts of d.
func Changes(d *fsm.Delta, before, after *fsm.Image) []*quorumv1.HistoryChange {
	return changesOf(d, before, after, Filter{Partition: -1})
}

// changesOf describes the parts of d that match f.
func changesOf(d *fsm.Delta, before, after *fsm.Image, f Filter) []*quorumv1.HistoryChange {
	if f.Security {
		return securityChanges(&d.Security, before, after)
	}
	var list []*quorumv1.HistoryChange
	for _, b := range d.Brokers {
		if f.all() || slices.Contains(f.Brokers, b.ID) {
			list = append(list, brokerChange(b))
		}
	}
	for _, key := range d.Marks {
		if !key.OfPartition() && !f.Registrations && (f.all() || slices.Contains(f.Brokers, key.Broker)) {
			list = append(list, markChange(key, after))
		}
	}
	if f.Registrations {
		return list
	}
	for _, t := range d.Topics {
		list = append(list, topicChanges(t, f)...)
	}
	for _, c := range d.Configs {
		if f.all() || c == fsm.TopicResource(f.Topic) ||
			slices.ContainsFunc(f.Brokers, func(id int32) bool { return c == fsm.BrokerResource(fmt.Sprint(id)) }) {
			list = append(list, configChange(c, before, after))
		}
	}
	list = append(list, mirrorChanges(d, before, after, f)...)
	if f.all() {
		list = append(list, quorumChanges(d, before, after)...)
		list = append(list, securityChanges(&d.Security, before, after)...)
	}
	return list
}

// The codes of changes. With CodeMoving, the adding or removing replicas of a partition have changed.
const CodeRegistered, CodeFenced, CodeMoving = "registered", "fenced", "moving"

func brokerChange(b fsm.BrokerDelta) *quorumv1.HistoryChange {
	c := &quorumv1.HistoryChange{Kind: "broker", Subject: fmt.Sprint(b.ID), Before: formatBroker(b.Old), After: formatBroker(b.New)}
	switch {
	case b.Old == nil:
		c.Code, c.Text = CodeRegistered, fmt.Sprintf("broker %d registered, %s", b.ID, c.GetAfter())
	case b.New == nil:
		c.Text = fmt.Sprintf("broker %d was unregistered", b.ID)
	case b.Old.Epoch != b.New.Epoch:
		c.Code, c.Text = CodeRegistered, fmt.Sprintf("broker %d registered again, %s", b.ID, c.GetAfter())
	case b.Old.Fenced && !b.New.Fenced:
		c.Text = fmt.Sprintf("broker %d was unfenced", b.ID)
	case b.Old.Fenced != b.New.Fenced:
		c.Code, c.Text = CodeFenced, fmt.Sprintf("broker %d was fenced", b.ID)
		if b.New.HeldFenced() {
			c.Text += " by an operator"
		}
	default:
		c.Text = fmt.Sprintf("broker %d: %s -> %s", b.ID, c.GetBefore(), c.GetAfter())
	}
	return c
}

func markChange(key fsm.MarkKey, after *fsm.Image) *quorumv1.HistoryChange {
	c := &quorumv1.HistoryChange{Kind: "broker", Subject: fmt.Sprint(key.Broker), After: key.String(), Text: key.String()}
	if _, set := after.Mark(key); !set {
		c.Before, c.After, c.Text = key.String(), "", fmt.Sprintf("broker %d is no longer being emptied", key.Broker)
	}
	return c
}

// formatBroker summarises a registration, for example "broker epoch 12, fenced".
func formatBroker(b *fsm.Broker) string {
	if b == nil {
		return ""
	}
	state := "unfenced"
	if b.Fenced {
		state = "fenced"
	}
	if b.InControlledShutdown {
		state += ", in controlled shutdown"
	}
	switch {
	case b.Drained():
		state += ", drained"
	case b.HeldFenced():
		state += ", held fenced"
	}
	if len(b.Directories) != 1 {
		state += fmt.Sprintf(", %d log directories", len(b.Directories))
	}
	if n := len(b.CordonedDirectories); n > 0 {
		state += fmt.Sprintf(", %d of them cordoned", n)
	}
	if len(b.UnwritableDirectories) > 0 {
		state += ", cannot write"
	}
	return fmt.Sprintf("broker epoch %d, %s", b.Epoch, state)
}

func topicChanges(t fsm.TopicDelta, f Filter) []*quorumv1.HistoryChange {
	if f.Topic != "" && t.Name != f.Topic {
		return nil
	}
	var list []*quorumv1.HistoryChange
	wholeTopic := t.Old == nil || t.New == nil
	if wholeTopic && len(f.Brokers) == 0 && hasPartition(t, f.Partition) {
		list = append(list, wholeTopicChange(t))
	}
	if f.all() && wholeTopic {
		return list // do not list every partition of a created or deleted topic
	}
	for _, p := range t.Partitions {
		if f.Topic != "" && f.Partition >= 0 && p.Partition != f.Partition || len(f.Brokers) > 0 && !concerns(p, f.Brokers) {
			continue
		}
		list = append(list, PartitionChange(t.Name, p))
	}
	return list
}

// hasPartition reports whether the partition exists before or after the change. -1 matches any.
func hasPartition(t fsm.TopicDelta, partition int32) bool {
	return t.Old != nil && partition < t.Old.NumPartitions() || t.New != nil && partition < t.New.NumPartitions()
}

func wholeTopicChange(t fsm.TopicDelta) *quorumv1.HistoryChange {
	c := &quorumv1.HistoryChange{Kind: "topic", Subject: t.Name}
	if t.New == nil {
		c.Before = fmt.Sprintf("id %s, %d partitions", t.ID, t.Old.NumPartitions())
		c.Text = fmt.Sprintf("topic %s (%s) was deleted", t.Name, c.GetBefore())
		return c
	}
	c.After = fmt.Sprintf("id %s, %d partitions", t.ID, t.New.NumPartitions())
	c.Text = fmt.Sprintf("topic %s (%s) was created", t.Name, c.GetAfter())
	return c
}

// concerns reports whether one of the brokers is a replica of the partition, before or after the change.
func concerns(p fsm.PartitionDelta, brokers []int32) bool {
	for _, side := range []*fsm.Partition{p.Old, p.New} {
		if side == nil {
			continue
		}
		if slices.ContainsFunc(brokers, func(id int32) bool { return side.Leader == id || slices.Contains(side.Replicas, id) }) {
			return true
		}
	}
	return false
}

// PartitionChange describes the change of one partition.
func PartitionChange(topic string, p fsm.PartitionDelta) *quorumv1.HistoryChange {
	c := &quorumv1.HistoryChange{Kind: "partition", Subject: fmt.Sprintf("%s-%d", topic, p.Partition)}
	if p.Old != nil {
		c.Before = p.Old.String()
	}
	if p.New != nil {
		c.After = p.New.String()
	}
	switch {
	case p.Old == nil:
		c.Text = fmt.Sprintf("%s was created: %s", c.GetSubject(), c.GetAfter())
	case p.New == nil:
		c.Text = c.GetSubject() + " was deleted"
	default:
		c.Text = c.GetSubject() + ": " + formatPartitionChange(p.Old, p.New)
		if !slices.Equal(p.Old.Adding, p.New.Adding) || !slices.Equal(p.Old.Removing, p.New.Removing) {
			c.Code = CodeMoving
		}
	}
	return c
}

func configChange(r fsm.ConfigResource, before, after *fsm.Image) *quorumv1.HistoryChange {
	c := &quorumv1.HistoryChange{Kind: "config", Subject: r.String(), Before: formatConfigs(before.Configs(r)), After: formatConfigs(after.Configs(r))}
	c.Text = fmt.Sprintf("config of %s: %s -> %s", r, orNone(c.GetBefore()), orNone(c.GetAfter()))
	return c
}

func quorumChanges(d *fsm.Delta, before, after *fsm.Image) []*quorumv1.HistoryChange {
	var list []*quorumv1.HistoryChange
	add := func(kind, subject, text string) {
		list = append(list, &quorumv1.HistoryChange{Kind: kind, Subject: subject, After: text, Text: text})
	}
	for _, id := range d.Controllers {
		if _, ok := after.Controller(id); ok {
			add("controller", fmt.Sprint(id), fmt.Sprintf("quorum node %d registered", id))
		}
	}
	for _, id := range d.Voters {
		if v, ok := after.QuorumVoter(id); ok {
			add("voter", fmt.Sprint(id), fmt.Sprintf("quorum voter %d: %s", id, v))
		}
	}
	// Skip claims that keep the epoch: the controller repeats its claim only to prove that it still leads.
	if claim, ok := after.Claim(); ok && d.Claimed && before.ControllerEpoch() != after.ControllerEpoch() {
		add("claim", fmt.Sprint(claim.NodeID),
			fmt.Sprintf("quorum node %d is the active controller, controller epoch %d", claim.NodeID, after.ControllerEpoch()))
	}
	if d.ProducerIDs {
		add("producer ids", "", fmt.Sprintf("producer ids below %d are allocated", after.NextProducerID()))
	}
	if d.Confirmed {
		add("lineage", after.Lineage().ID.String(), "the restore was confirmed")
	}
	return list
}

// formatPartitionChange lists the fields that differ, for example "ISR [1 2 3] -> [1 2]".
func formatPartitionChange(old, now *fsm.Partition) string {
	var parts []string
	if old.Leader != now.Leader || old.LeaderEpoch != now.LeaderEpoch {
		parts = append(parts, fmt.Sprintf("leader %s -> %s (leader epoch %d -> %d)",
			formatLeader(old.Leader), formatLeader(now.Leader), old.LeaderEpoch, now.LeaderEpoch))
	}
	for _, l := range []struct {
		name     string
		old, now []int32
	}{
		{"ISR", old.ISR, now.ISR},
		{"replicas", old.Replicas, now.Replicas},
		{"adding", old.Adding, now.Adding},
		{"removing", old.Removing, now.Removing},
		{"eligible leader replicas", old.ELR, now.ELR},
	} {
		if !slices.Equal(l.old, l.now) {
			parts = append(parts, fmt.Sprintf("%s %v -> %v", l.name, l.old, l.now))
		}
	}
	if old.AwaitingInventory != now.AwaitingInventory {
		parts = append(parts, map[bool]string{true: "waiting for replicas to report their logs", false: "no longer waiting for replica reports"}[now.AwaitingInventory])
	}
	if old.Recovering != now.Recovering {
		parts = append(parts, map[bool]string{true: "unclean election (acknowledged records may be lost)", false: "leader has recovered"}[now.Recovering])
	}
	if len(parts) == 0 {
		parts = append(parts, fmt.Sprintf("partition epoch %d -> %d", old.PartitionEpoch, now.PartitionEpoch))
	}
	return strings.Join(parts, ", ")
}

func formatLeader(id int32) string {
	if id < 0 {
		return "none"
	}
	return fmt.Sprint(id)
}

func formatConfigs(entries []fsm.ConfigEntry) string {
	words := make([]string, 0, len(entries))
	for _, e := range entries {
		words = append(words, e.Key+"="+e.Value)
	}
	return strings.Join(words, " ")
}

func orNone(text string) string {
	if text == "" {
		return "none"
	}
	return text
}
