package past

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Limits bound a [Builder] (I20). Zero values select the defaults.
type Limits struct {
	// Bytes is the estimated memory of the history. The oldest blocks are dropped first, and the newest always stays.
	Bytes int
	// BlockRecords is the number of records after which a new block starts.
	BlockRecords int64
}

const (
	// defaultBytes holds about 120,000 changes of single partitions.
	// With its garbage, the console then stays below 200 MB.
	defaultBytes = 64 << 20
	// defaultBlockRecords keeps the fold of a block near 10 ms.
	defaultBlockRecords = 4096

	// These estimate the memory of an image. A record copies a chunk of 64 partitions and the path to it.
	bytesPerPartition = 64
	bytesPerTopic     = 512
	bytesPerACL       = 64
	bytesPerRecord    = 2048
)

// block is a part of the history without a gap.
type block struct {
	// base and end are the images before and after the steps.
	base, end *fsm.Image
	// steps only grows, so copies of the block stay valid.
	steps []step
	bytes int
	// flags has those of all steps.
	flags stepFlags
}

// continues reports whether b starts where previous ends.
// After a rollback of the quorum's disks, only the time differs.
func (b *block) continues(previous *block) bool {
	base, end := b.base, previous.end
	return base.NextOffset() == end.NextOffset() && base.Lineage().ID == end.Lineage().ID &&
		base.LastBatchTimeMs() == end.LastBatchTimeMs()
}

// Builder collects the history from the streams of the quorum. It is not safe for concurrent use.
type Builder struct {
	limits Limits
	// blocks are sorted by metadata offset, and do not overlap.
	blocks []block
	bytes  int
	// dropped is the first metadata offset after the blocks that did not fit.
	dropped int64
	memo    *memo
}

// NewBuilder returns an empty Builder.
func NewBuilder(l Limits) *Builder {
	return &Builder{limits: Limits{cmp.Or(l.Bytes, defaultBytes), cmp.Or(l.BlockRecords, defaultBlockRecords)}, memo: &memo{}}
}

// Image returns the newest image, or nil before the first call of Begin.
func (b *Builder) Image() *fsm.Image {
	if len(b.blocks) == 0 {
		return nil
	}
	return b.blocks[len(b.blocks)-1].end
}

// Begin continues the history with a public image. It discards the history unless the image is a later one of the same
// cluster, because a metadata offset must name one moment.
func (b *Builder) Begin(img *fsm.Image) {
	switch last := b.Image(); {
	case last == nil:
	case last.Digest() == img.Digest():
		return
	case last.ClusterID() != img.ClusterID() || last.NextOffset() >= img.NextOffset():
		*b = *NewBuilder(b.limits)
	}
	b.open(img, b.limits.Bytes/4)
	b.trim()
}

// open starts a block. Its image counts with at most bytesMax.
func (b *Builder) open(img *fsm.Image, bytesMax int) {
	bytes := min(bytesMax,
		bytesPerRecord+img.NumPartitions()*bytesPerPartition+img.NumTopics()*bytesPerTopic+img.NumACLs()*bytesPerACL)
	b.blocks, b.bytes = append(b.blocks, block{base: img, end: img, bytes: bytes}), b.bytes+bytes
}

// Append adds an entry of a public stream. After an error, continue with Begin.
func (b *Builder) Append(e *controllerv1.EntryApplied) error {
	img := b.Image()
	if img == nil {
		return errors.New("received an entry before the snapshot")
	}
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		return err
	}
	lineage, err := fsm.LineageIDFromProto(envelope.GetLineage())
	if err != nil {
		return err
	}
	if lineage != img.Lineage().ID || e.GetFirstMetadataOffset() != img.NextOffset() {
		return fmt.Errorf("received metadata offset %d of lineage %s, expected %d of %s",
			e.GetFirstMetadataOffset(), lineage, img.NextOffset(), img.Lineage().ID)
	}
	for _, batch := range envelope.GetBatches() {
		if err := b.appendBatch(batch, e.GetControllerEpoch()); err != nil {
			return err
		}
	}
	b.trim()
	return nil
}

func (b *Builder) appendBatch(batch *metadatav1.Batch, controllerEpoch int64) error {
	before := b.Image()
	after, delta, err := fsm.FoldPublic(before, []*metadatav1.Batch{batch}, controllerEpoch, true)
	if err != nil {
		return err
	}
	s, err := newStep(batch, delta, before, after)
	if err != nil {
		return err
	}
	last := &b.blocks[len(b.blocks)-1]
	if records := before.NextOffset() - last.base.NextOffset(); records >= b.limits.BlockRecords {
		last.steps = slices.Clone(last.steps) // frees the spare capacity
		b.open(before, int(records)*bytesPerRecord)
		last = &b.blocks[len(b.blocks)-1]
	}
	bytes := s.bytes()
	last.flags |= s.flags
	last.steps, last.end, last.bytes, b.bytes = append(last.steps, s), after, last.bytes+bytes, b.bytes+bytes
	return nil
}

func (b *Builder) trim() {
	for b.bytes > b.limits.Bytes && len(b.blocks) > 1 {
		b.bytes, b.dropped = b.bytes-b.blocks[0].bytes, b.blocks[1].base.NextOffset()
		b.blocks = slices.Delete(b.blocks, 0, 1)
	}
}

// Range is the metadata offsets [From, Next).
type Range struct{ From, Next int64 }

// Missing returns the gaps among the latest records, newest first. It omits those that the history has no room for.
func (b *Builder) Missing(records int64) (list []Range) {
	if len(b.blocks) == 0 {
		return nil
	}
	oldest := max(1, b.dropped, b.Image().NextOffset()-records)
	for i := len(b.blocks) - 1; i >= 0; i-- {
		r := Range{oldest, b.blocks[i].base.NextOffset()}
		if i > 0 {
			r.From = max(oldest, b.blocks[i-1].end.NextOffset())
		}
		if r.From < r.Next {
			list = append(list, r)
		}
	}
	return list
}

// Fill adds the blocks of older that fit into the gaps, or before the start.
func (b *Builder) Fill(older *Builder) {
	if b.Image() == nil || older.Image() == nil || b.Image().ClusterID() != older.Image().ClusterID() {
		return
	}
	for _, o := range older.blocks {
		i := slices.IndexFunc(b.blocks, func(own block) bool { return own.base.NextOffset() >= o.end.NextOffset() })
		if len(o.steps) > 0 && (i == 0 || i > 0 && b.blocks[i-1].end.NextOffset() <= o.base.NextOffset()) {
			b.blocks, b.bytes = slices.Insert(b.blocks, i, o), b.bytes+o.bytes
		}
	}
	b.dropped = max(b.dropped, older.dropped)
	b.trim()
}

// Timeline returns the history so far, or nil before the first call of Begin. Later calls of b do not change it.
func (b *Builder) Timeline() *Timeline {
	if len(b.blocks) == 0 {
		return nil
	}
	t := &Timeline{blocks: slices.Clone(b.blocks), memo: b.memo}
	t.now = sync.OnceValue(func() *Moment {
		m := t.Of(t.Image())
		m.Live = true
		return m
	})
	return t
}
