package state

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// copyRefresh is the age at which an unchanged copy is written again, so that it does not expire.
const copyRefresh = 24 * time.Hour

// Copy is a mirror's request to store the offsets that a group has on the source. Its response is a [CopyResult].
type Copy struct {
	kmsg.ListGroupsRequest // empty; it only provides the methods of a request
	Group                  string
	// Offsets has each partition at most once.
	Offsets []SourceOffset
}

// SourceOffset is a committed offset of the source. Its TopicID is the id in this cluster, and its times are not used.
type SourceOffset struct {
	Partition
	Offset
	// High is the high watermark of the mirrored partition.
	High int64
	// SeenMs is when a request with the same offset last got a result other than HeldNone, or 0. If that is recent and
	// the group has no offset now, it was deleted and has not expired. The copy must not bring it back.
	SeenMs int64
}

// CopyResult is the response to [Copy].
type CopyResult struct {
	kmsg.ListGroupsResponse // only ErrorCode is used
	// Held is parallel to Copy.Offsets.
	Held []Held
	// MetadataDropped is set if an offset has more than Limits.MetadataBytesMax of metadata. It is copied without it.
	MetadataDropped bool
}

// Held says which offset a group has for a partition.
type Held int8

// The values of Held. HeldCommit is an offset that a client has committed in this cluster.
const (
	HeldNone Held = iota
	HeldCopy
	HeldCommit
	HeldDeleted
)

// copyOffsets stores the copies that have changed, upwards or downwards. A copy replaces only a copy (I38).
func (s *Groups) copyOffsets(c *machine.Call, req *Copy) {
	g := s.group(req.Group)
	inUse := !g.isEmpty() || g.deciding || len(g.pending) > 0
	stale := s.now.Add(-min(copyRefresh, s.limits.OffsetRetention/2)).UnixMilli()
	result := &CopyResult{Held: make([]Held, len(req.Offsets))}
	var records []machine.Record
	var partitions []Partition
	for i, from := range req.Offsets {
		if _, exists := s.image.Topic(from.TopicID); !exists {
			continue
		}
		o, old, held := from.copied(s.now), g.offsets[from.Partition], g.held(from, stale)
		if len(o.Metadata) > s.limits.MetadataBytesMax {
			o.Metadata, result.MetadataDropped = "", true
		}
		current := held == HeldCopy && old.Offset == o.Offset && old.Metadata == o.Metadata && old.CommittedMs > stale
		if result.Held[i] = held; held == HeldCommit || held == HeldDeleted || current {
			continue
		}
		if inUse || g.changing(from.Partition) {
			continue
		}
		result.Held[i] = HeldCopy
		records, partitions = append(records, offsetRecord(g.id, from.Partition, &o)), append(partitions, from.Partition)
	}
	if len(records) == 0 {
		s.reply(c, result)
		s.dropIfUnused(g)
		return
	}
	s.writeOffsets(g, &machine.Write{Records: records}, partitions, func(refusal *kerr.Error) {
		if refusal != nil {
			s.refuse(c, refusal)
			return
		}
		s.reply(c, result)
	})
}

// held ignores the offset of a deleted topic of the same name.
func (g *group) held(from SourceOffset, staleMs int64) Held {
	switch o, exists := g.offsets[from.Partition]; {
	case !exists && from.SeenMs > staleMs:
		return HeldDeleted
	case !exists || otherTopic(o, from.TopicID):
		return HeldNone
	case o.copied:
		return HeldCopy
	}
	return HeldCommit
}

// copied returns the offset to store. It has no leader epoch, because a Java consumer would compare the source's with
// those of this cluster, and see a truncation. Above the high watermark, a consumer would apply auto.offset.reset.
func (from SourceOffset) copied(now time.Time) Offset {
	o := from.Offset
	o.CommittedMs, o.ExpiresMs, o.copied = now.UnixMilli(), -1, true
	o.LeaderEpoch = -1
	if o.Offset > from.High {
		o.Offset, o.Metadata = from.High, "" // the metadata describes another offset
	}
	return o
}
