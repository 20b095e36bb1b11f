package fsm

import (
	"bytes"
	"errors"

	"github.com/skiffmq/skiff/internal/invariants"
)

// maxSampledObjects is the size of the largest image that assertSampled checks. A larger one would delay a single entry
// long enough to change the timing of a test.
const maxSampledObjects = 2048

// assertResult checks the result of applying e to old. The cost is proportional to the size of the change.
func assertResult(old *Image, e Entry, res Result) {
	if res.Outcome != Applied {
		if res.Image != old || res.Delta != nil {
			invariants.Failf(3, "a %s entry changed the image", res.Outcome)
		}
		return
	}
	now := res.Image
	if now.lineage.ID != old.lineage.ID || now.controllerEpoch < old.controllerEpoch || now.nextOffset <= old.nextOffset {
		invariants.Failf(6, "lineage, controller epoch and next metadata offset went from %s, %d, %d to %s, %d, %d",
			old.lineage.ID, old.controllerEpoch, old.nextOffset, now.lineage.ID, now.controllerEpoch, now.nextOffset)
	}
	if now.controllerEpoch != e.ControllerEpoch {
		invariants.Failf(19, "an entry of controller epoch %d was applied in epoch %d",
			e.ControllerEpoch, now.controllerEpoch)
	}
	records := 0
	for _, b := range e.Envelope.GetBatches() {
		records += len(b.GetRecords())
	}
	if applied := now.nextOffset - old.nextOffset; applied != int64(records) {
		invariants.Failf(2, "%d of %d records were applied", applied, records)
	}
	for i := range res.Delta.Topics {
		assertTopicChange(&res.Delta.Topics[i])
	}
	assertSampled(old, res)
}

// assertTopicChange checks that a topic kept its name and that its epochs grew. One entry can change a partition
// several times, so an epoch may grow by more than one.
func assertTopicChange(t *TopicDelta) {
	if t.Old != nil && t.Old.name != t.Name {
		invariants.Failf(10, "topic %s was renamed from %s to %s", t.ID, t.Old.name, t.Name)
	}
	for _, p := range t.Partitions {
		if p.Old == nil || p.New == nil {
			continue
		}
		if p.New.PartitionEpoch <= p.Old.PartitionEpoch || p.New.LeaderEpoch < p.Old.LeaderEpoch ||
			p.New.Leader != p.Old.Leader && p.New.LeaderEpoch == p.Old.LeaderEpoch {
			invariants.Failf(9, "partition %s-%d changed from {%s} to {%s}", t.Name, p.Partition, p.Old, p.New)
		}
	}
}

// assertSampled checks an image of n objects once every n records, so the average cost per record is constant. A wrong
// digest or index stays wrong, so a later sample still finds it. The choice depends only on the image, which keeps
// simulator runs repeatable.
func assertSampled(old *Image, res Result) {
	img := res.Image
	n := int64(1 + img.NumPartitions() + img.NumBrokers() + img.configs.Len() + img.responses.Len() +
		img.quotas.Len() + img.NumACLs() + img.NumScramCredentials() + img.NumTokens())
	if n <= maxSampledObjects && old.nextOffset/n != img.nextOffset/n {
		assertImage(img)
		assertSnapshotRoundTrip(img)
	}
}

// assertImage recomputes the digest and the indexes, and checks every object (I1, I7, I8, I10, I11).
func assertImage(img *Image) {
	if v, ok := errors.AsType[*Violation](Check(img)); ok {
		invariants.Failf(v.Invariant, "%s: %s", v.Object, v.Detail)
	}
}

// assertSnapshotRoundTrip checks that a snapshot of img reads back as img.
func assertSnapshotRoundTrip(img *Image) {
	var snapshot bytes.Buffer
	if err := WriteSnapshot(img, &snapshot); err != nil {
		invariants.Failf(5, "%v", err)
	}
	read, err := loadSnapshot(&snapshot)
	if err != nil {
		invariants.Failf(5, "cannot read the snapshot back: %v", err)
	}
	if d := Diff(img, read); !d.Empty() {
		invariants.Failf(5, "the snapshot differs from the image: %+v", d)
	}
}
