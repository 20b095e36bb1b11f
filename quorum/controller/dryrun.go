package controller

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxDryRunPartitions bounds the partitions that a dry run lists (I20). The reply also has the total.
const maxDryRunPartitions = 1_000

// WithDryRun wraps a decision so that it supports validate_only. The real decision runs, its batches are folded into a
// private image, and the reply describes the difference. Nothing is written. A separate validation path for each
// request could drift away from the real one (docs/internals/design/metadata.md#dry-runs).
//
// Randomness is seeded from the image. If the metadata does not change in between, the real request therefore gets the
// same topic ids and placement as its dry run.
func WithDryRun[Req, Resp any](decide func(*fsm.Image, *Env, Req) Decision[Resp]) func(*fsm.Image, *Env, Req) Decision[Resp] {
	return func(img *fsm.Image, env *Env, req Req) Decision[Resp] {
		seeded := *env
		seeded.Rand = randFor(img)
		asked, isDryRun := withoutValidateOnly(req)
		d := decide(img, &seeded, asked)
		if !isDryRun || d.Refused != nil {
			return d
		}
		r, err := seeded.dryRun(img, d.Batches)
		if err != nil {
			return refuse[Resp](controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR,
				"internal error: the dry run produced invalid metadata records: %v", err)
		}
		setDryRun(d.Reply, r)
		return Decision[Resp]{Reply: d.Reply}
	}
}

// randFor returns a random source that depends only on the image's lineage, offset and digest.
//
// The offset makes the seed differ for every decision that writes. So a topic that is deleted and created again gets a
// new id (I10). Any entry between a dry run and the real request also changes the seed.
//
// Every reader of the metadata can compute these numbers. Never use them for a secret.
func randFor(img *fsm.Image) *rand.Rand {
	lineage, digest := img.Lineage().ID, img.Digest()
	seed := append([]byte("skiff.dice.1"), lineage.UUID[:]...)
	seed = binary.BigEndian.AppendUint64(seed, uint64(img.NextOffset())) //nolint:gosec // the bits, not the number
	return rand.New(rand.NewChaCha8(sha256.Sum256(append(seed, digest[:]...))))
}

// IsDryRun reports whether a request has validate_only set.
func IsDryRun(req any) bool {
	_, isDryRun := withoutValidateOnly(req)
	return isDryRun
}

// withoutValidateOnly returns the request with validate_only cleared, and whether it was set. req is not modified.
//
// The flag must be cleared because some decisions, such as [CreateTopics], drop their batches when they see it. The
// dry run needs those batches.
func withoutValidateOnly[Req any](req Req) (Req, bool) {
	m, ok := any(req).(proto.Message)
	if !ok {
		return req, false
	}
	field := m.ProtoReflect().Descriptor().Fields().ByName("validate_only")
	if field == nil || field.Kind() != protoreflect.BoolKind || !m.ProtoReflect().Get(field).Bool() {
		return req, false
	}
	clone := proto.Clone(m)
	clone.ProtoReflect().Clear(field)
	typed, ok := any(clone).(Req)
	return typed, ok
}

// setDryRun stores the result in the reply's "dry_run" field, if it has one.
func setDryRun(reply any, r *controllerv1.DryRun) {
	m, ok := reply.(proto.Message)
	if !ok {
		return
	}
	if field := m.ProtoReflect().Descriptor().Fields().ByName("dry_run"); field != nil {
		m.ProtoReflect().Set(field, protoreflect.ValueOfMessage(r.ProtoReflect()))
	}
}

// dryRun folds the batches and compares the two images. Secrets are removed from the listed records.
func (e *Env) dryRun(img *fsm.Image, batches []*metadatav1.Batch) (*controllerv1.DryRun, error) {
	r := &controllerv1.DryRun{MetadataOffset: img.AppliedOffset(), Before: clusterState(img), After: clusterState(img)}
	if len(batches) == 0 {
		return r, nil
	}
	after, delta, err := fsm.FoldBatches(img, batches, img.ControllerEpoch())
	if err != nil {
		return nil, err
	}
	for _, b := range batches {
		for _, record := range b.GetRecords() {
			r.Records = append(r.Records, fsm.Redacted(record))
		}
	}
	r.After = clusterState(after)
	e.compareValues(r, img, after)
	e.comparePartitions(r, img, after, delta)
	r.Brokers = compareLoads(img, after)
	r.Irreversible = bounded(append(e.irreversible(img, after, delta, r.GetRecords()),
		e.newlyCompacted(img, after, r.GetRecords())...))
	return r, nil
}

// clusterState summarizes an image for a dry run. QuorumMargin is how many registered quorum nodes may fail: 1 of 3,
// or 2 of 5. It does not consider whether they are running.
func clusterState(img *fsm.Image) *controllerv1.DryRunCluster {
	s := &controllerv1.DryRunCluster{Leaderless: int32(img.NumLeaderless())} //nolint:gosec // no image has so many partitions
	for b := range img.Brokers() {
		if b.Active() {
			s.ActiveBrokers++
		}
	}
	for range img.Controllers() {
		s.Controllers++
	}
	s.QuorumMargin = max(0, s.GetControllers()-1) / 2
	return s
}

func (e *Env) comparePartitions(r *controllerv1.DryRun, before, after *fsm.Image, delta *fsm.Delta) {
	for _, t := range delta.Topics {
		for _, p := range t.Partitions {
			r.PartitionsChanged++
			change := &controllerv1.DryRunPartition{
				Topic: t.Name, PartitionId: p.Partition, Before: e.partitionState(before, t.Name, p.Old),
				After: e.partitionState(after, t.Name, p.New),
			}
			if len(r.GetPartitions()) < maxDryRunPartitions {
				r.Partitions = append(r.Partitions, change)
			}
			countMargin(r.GetBefore(), change.GetBefore())
			countMargin(r.GetAfter(), change.GetAfter())
		}
	}
}

// countMargin updates the smallest margin with one changed partition. The margin is the number of ISR members that can
// fail before acks=all writes are refused. s is nil if the partition does not exist.
func countMargin(c *controllerv1.DryRunCluster, s *controllerv1.DryRunState) {
	if s == nil {
		return
	}
	if c.GetChangedPartitions() == 0 || s.GetMargin() < c.GetMinMargin() {
		c.MinMargin = s.GetMargin()
	}
	c.ChangedPartitions++
}

// partitionState summarizes a partition for a dry run. It returns nil if p is nil.
func (e *Env) partitionState(img *fsm.Image, topic string, p *fsm.Partition) *controllerv1.DryRunState {
	if p == nil {
		return nil
	}
	racks := map[string]bool{}
	for _, id := range p.Replicas {
		if b, ok := img.Broker(id); ok {
			racks[b.Rack] = true
		}
	}
	minISR := int(topicconfig.MinInSync(img, e.Defaults.Topics, topic))
	return &controllerv1.DryRunState{
		Leader: p.Leader, Replicas: p.Replicas, Isr: p.ISR, Adding: p.Adding, Removing: p.Removing,
		Racks: int32(len(racks)), Margin: int32(len(p.ISR) - p.RequiredISR(minISR)), //nolint:gosec // both are small
	}
}

// compareLoads lists the brokers that gain or lose leaderships or replicas.
func compareLoads(before, after *fsm.Image) []*controllerv1.DryRunBroker {
	racks := map[int32]string{}
	for _, img := range []*fsm.Image{after, before} {
		for b := range img.Brokers() {
			racks[b.ID] = b.Rack
		}
	}
	var list []*controllerv1.DryRunBroker
	for id, rack := range racks {
		b := &controllerv1.DryRunBroker{
			BrokerId: id, Rack: rack,
			LeadersBefore: int32(before.NumLedBy(id)), LeadersAfter: int32(after.NumLedBy(id)), //nolint:gosec // no broker has so many
			ReplicasBefore: int32(before.NumReplicasOf(id)), ReplicasAfter: int32(after.NumReplicasOf(id)), //nolint:gosec // the same
		}
		if b.GetLeadersBefore() != b.GetLeadersAfter() || b.GetReplicasBefore() != b.GetReplicasAfter() {
			list = append(list, b)
		}
	}
	slices.SortFunc(list, func(a, b *controllerv1.DryRunBroker) int { return int(a.GetBrokerId()) - int(b.GetBrokerId()) })
	return list
}

// irreversible returns a warning for each effect that no later request can undo.
func (e *Env) irreversible(before, after *fsm.Image, delta *fsm.Delta, records []*metadatav1.Record) []string {
	var lines []string
	for _, t := range delta.Topics {
		switch {
		case t.New == nil:
			lines = append(lines, fmt.Sprintf("topic %s and its %d partitions are deleted; `skiff topic undelete` can recover them for 24 hours, or less if a broker runs low on disk space",
				t.Name, t.Old.NumPartitions()))
			if t.Name == fsm.OffsetsTopic {
				lines = append(lines,
					"every consumer group loses its committed offsets and restarts according to auto.offset.reset")
			}
			continue
		case t.Old != nil && t.New.NumPartitions() > t.Old.NumPartitions():
			lines = append(lines, fmt.Sprintf("topic %s grows to %d partitions and cannot shrink again; existing keys may map to different partitions",
				t.Name, t.New.NumPartitions()))
		}
		for _, p := range t.Partitions {
			if p.Old != nil && p.New != nil && p.New.Recovering && !p.Old.Recovering {
				text := fmt.Sprintf("%s-%d: records that broker %d lacks are lost, including acknowledged ones",
					t.Name, p.Partition, p.New.Leader)
				if l := e.liveLogs(before, fsm.PartitionID{Topic: t.New.ID(), Partition: p.Partition}, *p.Old); l != nil {
					text += "; " + l.String()
				}
				lines = append(lines, text)
			}
		}
	}
	for _, b := range delta.Brokers {
		if b.New == nil {
			lines = append(lines, fmt.Sprintf("broker %d is unregistered but stays in %d replica lists",
				b.ID, after.NumReplicasOf(b.ID)))
			lines = append(lines, soleCopies(before, b.ID)...)
		}
	}
	if len(records) > 0 && records[0].GetTopicMirror().GetPromoted() {
		lines = append(lines, "a promoted topic cannot follow its source again; records that reach the source later are not copied")
	}
	lines = append(lines, e.pendingUncleanElections(before, after)...)
	lines = append(lines, lostELRs(delta, records)...)
	if after.Level() > before.Level() {
		lines = append(lines, fmt.Sprintf("%s cannot be downgraded, and builds that do not support level %d will refuse to start", FeatureName, after.Level()))
	}
	return lines
}

// pendingUncleanElections warns of the elections that follow when a request turns unclean.leader.election.enable on.
func (e *Env) pendingUncleanElections(before, after *fsm.Image) []string {
	var lines []string
	for id := range after.Leaderless() {
		if e.automatic(after, id.Topic) != electUnclean || e.automatic(before, id.Topic) == electUnclean {
			continue
		}
		topic, _ := after.Topic(id.Topic)
		p, _ := topic.Partition(id.Partition)
		if l := e.liveLogs(after, id, p); l != nil {
			lines = append(lines, fmt.Sprintf("%s-%d: an unclean election follows immediately and may lose acknowledged records; %s", topic.Name(), id.Partition, l))
		}
	}
	return lines
}

// soleCopies warns of the partitions that lose records if the unregistered broker returns with an empty disk.
func soleCopies(before *fsm.Image, broker int32) []string {
	var lines []string
	for id := range before.PartitionsOf(broker) {
		p, ok := before.Partition(id)
		if !ok || !p.OnlyOn(broker) {
			continue
		}
		if t, ok := before.Topic(id.Topic); ok {
			lines = append(lines, fmt.Sprintf("%s-%d: only broker %d has all records; they are lost if it starts again with an empty disk", t.Name(), id.Partition, broker))
		}
	}
	return lines
}

// newlyCompacted warns of existing topics for which the records turn compaction on.
func (e *Env) newlyCompacted(before, after *fsm.Image, records []*metadatav1.Record) []string {
	var lines []string
	check := func(static topicconfig.Static, topic string) {
		_, ok := before.TopicByName(topic)
		if ok && !topicconfig.Of(before, static, topic).Compact && topicconfig.Of(after, static, topic).Compact {
			lines = append(lines, fmt.Sprintf("topic %s becomes compacted: only the newest record of each key is kept, and records without a key are removed", topic))
		}
	}
	for _, r := range records {
		c, static := r.GetConfig(), e.Defaults.Topics
		switch c.GetKey() {
		case topicconfig.CleanupPolicy:
			check(static, c.GetResourceName())
		case "log." + topicconfig.CleanupPolicy:
			if id, err := strconv.ParseInt(c.GetResourceName(), 10, 32); err == nil {
				static = static.On(int32(id)) // use the value as this broker sees it
			}
			for t := range after.Topics() {
				check(static, t.Name())
			}
		}
	}
	return lines
}

// lostELRs warns of the partitions whose eligible leader replicas are cleared. A partition without an ISR keeps them.
func lostELRs(delta *fsm.Delta, records []*metadatav1.Record) []string {
	if !slices.ContainsFunc(records, func(r *metadatav1.Record) bool { return r.GetClearElr() != nil }) {
		return nil
	}
	var lines []string
	for _, t := range delta.Topics {
		for _, p := range t.Partitions {
			if p.Old != nil && p.New != nil && len(p.Old.ELR) > 0 && len(p.New.ELR) == 0 {
				lines = append(lines, fmt.Sprintf("%s-%d: the eligible leader replicas %v are cleared; they can lead without an unclean election only after they rejoin the ISR",
					t.Name, p.Partition, p.Old.ELR))
			}
		}
	}
	return lines
}

// maxWarnings bounds the warnings of a dry run (I20).
const maxWarnings = 100

func bounded(lines []string) []string {
	if len(lines) <= maxWarnings {
		return lines
	}
	return append(lines[:maxWarnings], fmt.Sprintf("and %d more warnings", len(lines)-maxWarnings))
}
