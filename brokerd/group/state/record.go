package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// Schema versions of keys and values. The key version identifies the record type.
const (
	// offsetKeyOld and offsetKey mark a committed offset. Both have the same layout.
	offsetKeyOld, offsetKey int16 = 0, 1
	// groupKey marks group metadata.
	groupKey int16 = 2
	// expiringOffsetValue is the only version with an explicit expiry time. It is not written, because it has no topic id.
	expiringOffsetValue int16 = 1
	// offsetValue has the topic id in a tagged field, which Kafka ignores before 4.1.
	offsetValue int16 = 4
	// groupValue is the version that Kafka writes.
	groupValue int16 = 3
)

// The private tags of an offset. The numbers are far above those that Kafka assigns.
const (
	// tagExpiry holds Offset.ExpiresMs.
	tagExpiry = 20000
	// tagCopied is Offset.copied.
	tagCopied = 20001
)

// ErrMalformed is returned for a record that cannot be decoded.
var ErrMalformed = errors.New("malformed record in __consumer_offsets")

// Partition identifies a partition by topic name, as OffsetCommit does.
type Partition struct {
	Topic  string
	Number int32
}

// Offset is a committed offset.
type Offset struct {
	Offset      int64
	LeaderEpoch int32
	Metadata    string
	// TopicID distinguishes the topic from a later one with the same name. It is zero if the record has no id.
	TopicID [16]byte
	// CommittedMs and ExpiresMs are Unix times in milliseconds. ExpiresMs is -1 if Limits.OffsetRetention applies.
	CommittedMs, ExpiresMs int64
	// position is the offset of the record in __consumer_offsets.
	position int64
	// copied is set if a mirror has stored the offset, and not a client.
	copied bool
}

// entry is a decoded record. At most one of partition, isGroup and consumer is set.
type entry struct {
	group string
	// partition is set for an offset record. offset is nil for a tombstone.
	partition *Partition
	offset    *Offset
	// isGroup is set for a group metadata record. value is nil for a tombstone.
	isGroup bool
	value   *kmsg.GroupMetadataValue
	// consumer is set for a record of a KIP-848 group.
	consumer *consumer.Record
}

// offsetRecord encodes a committed offset, or a tombstone if o is nil.
func offsetRecord(group string, p Partition, o *Offset) machine.Record {
	key := kmsg.OffsetCommitKey{Version: offsetKey, Group: group, Topic: p.Topic, Partition: p.Number}
	r := machine.Record{Key: key.AppendTo(nil)}
	if o == nil {
		return r
	}
	value := kmsg.OffsetCommitValue{
		Version: offsetValue, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch,
		Metadata: o.Metadata, CommitTimestamp: o.CommittedMs,
		TopicID: o.TopicID,
	}
	if o.ExpiresMs >= 0 {
		value.UnknownTags.Set(tagExpiry, kbin.AppendInt64(nil, o.ExpiresMs))
	}
	if o.copied {
		value.UnknownTags.Set(tagCopied, []byte{1})
	}
	r.Value = value.AppendTo(nil)
	return r
}

func groupTombstone(group string) machine.Record {
	return machine.Record{Key: (&kmsg.GroupMetadataKey{Version: groupKey, Group: group}).AppendTo(nil)}
}

// record encodes the group's metadata. If assignments is nil, it uses the members' current assignments.
func (g *group) record(now time.Time, assignments map[string][]byte) machine.Record {
	value := kmsg.GroupMetadataValue{
		ProtocolType: g.protocolType, Generation: g.generation, Protocol: nullable(g.protocol), Leader: nullable(g.leader),
		CurrentStateTimestamp: now.UnixMilli(),
	}
	for _, m := range g.inOrder() {
		entry := kmsg.NewGroupMetadataValueMember()
		entry.MemberID, entry.InstanceID, entry.ClientID, entry.ClientHost = m.id, nullable(m.instance), m.clientID, m.host
		entry.SessionTimeoutMillis, entry.RebalanceTimeoutMillis = int32(m.session.Milliseconds()), int32(m.rebalanceTimeout.Milliseconds())
		entry.Subscription = m.metadataFor(g.protocol)
		entry.Assignment = m.assignment
		if assignments != nil {
			entry.Assignment = assignments[m.id]
		}
		value.Members = append(value.Members, entry)
	}
	return groupRecord(g.id, &value)
}

func groupRecord(group string, value *kmsg.GroupMetadataValue) machine.Record {
	value.Version = groupValue
	return machine.Record{Key: groupTombstone(group).Key, Value: value.AppendTo(nil)}
}

// decode parses a record. It returns a zero entry for unknown record types, such as those of share groups.
func decode(r machine.Record) (entry, error) {
	if len(r.Key) < 2 {
		return entry{}, fmt.Errorf("%w: key of %d bytes", ErrMalformed, len(r.Key))
	}
	switch version := int16(binary.BigEndian.Uint16(r.Key)); version { //nolint:gosec // the field is a signed integer
	case offsetKeyOld, offsetKey:
		return decodeOffset(r)
	case groupKey:
		return decodeGroup(r)
	}
	record, err := consumer.Decode(r)
	if err != nil {
		return entry{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if record == nil {
		return entry{}, nil
	}
	return entry{group: record.Group, consumer: record}, nil
}

func decodeOffset(r machine.Record) (entry, error) {
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil {
		return entry{}, fmt.Errorf("%w: offset key: %w", ErrMalformed, err)
	}
	e := entry{group: key.Group, partition: &Partition{Topic: key.Topic, Number: key.Partition}}
	if r.Value == nil {
		return e, nil
	}
	value := kmsg.OffsetCommitValue{}
	value.Default()
	if err := value.ReadFrom(r.Value); err != nil || value.Version < 0 || value.Version > offsetValue {
		return entry{}, fmt.Errorf("%w: offset of group %.60q, version %d: %w", ErrMalformed, key.Group, value.Version, err)
	}
	e.offset = &Offset{
		Offset: value.Offset, LeaderEpoch: value.LeaderEpoch, Metadata: value.Metadata, TopicID: value.TopicID,
		CommittedMs: value.CommitTimestamp, ExpiresMs: -1,
	}
	if value.Version < 3 {
		e.offset.LeaderEpoch = -1
	}
	if value.Version == expiringOffsetValue {
		e.offset.ExpiresMs = max(-1, value.ExpireTimestamp)
	}
	value.UnknownTags.Each(func(tag uint32, b []byte) {
		e.offset.copied = e.offset.copied || tag == tagCopied
		if tag == tagExpiry && len(b) == 8 {
			e.offset.ExpiresMs = max(-1, (&kbin.Reader{Src: b}).Int64())
		}
	})
	return e, nil
}

func decodeGroup(r machine.Record) (entry, error) {
	var key kmsg.GroupMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return entry{}, fmt.Errorf("%w: group key: %w", ErrMalformed, err)
	}
	e := entry{group: key.Group, isGroup: true}
	if r.Value == nil {
		return e, nil
	}
	value := &kmsg.GroupMetadataValue{}
	value.Default()
	if err := value.ReadFrom(r.Value); err != nil || value.Version < 0 || value.Version > 4 {
		return entry{}, fmt.Errorf("%w: group %.60q, version %d: %w", ErrMalformed, key.Group, value.Version, err)
	}
	e.value = value
	return e, nil
}
