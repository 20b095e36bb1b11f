package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Record is one record of __consumer_offsets, in Kafka's own format. A nil value ends what the key stands for.
type Record struct{ Key, Value []byte }

// Versions of keys and values. The key's says what the record is.
const (
	// offsetKeyOld and offsetKey are of committed offsets; they are laid out alike.
	offsetKeyOld, offsetKey int16 = 0, 1
	// groupKey is of groups.
	groupKey int16 = 2
	// expiringOffsetValue is the one version that has a time of its own to expire at.
	expiringOffsetValue int16 = 1
	// offsetValue can hold a topic id, as a tag that brokers of Kafka before 4.1 skip.
	offsetValue int16 = 4
	// groupValue is what Kafka writes.
	groupValue int16 = 3
)

// ErrMalformed is returned for a record that is none of Kafka's.
var ErrMalformed = errors.New("malformed record of __consumer_offsets")

// Partition is a partition by the name of its topic, as consumers commit it.
type Partition struct {
	Topic  string
	Number int32
}

// Offset is what was committed for a partition.
type Offset struct {
	Offset      int64
	LeaderEpoch int32
	Metadata    string
	// TopicID of the topic that was read; zero if the record has none. A topic of the same name may have come after it.
	TopicID [16]byte
	// CommittedMs is when it was committed, and ExpiresMs when it expires, -1 for by the general rule; in milliseconds since 1970.
	CommittedMs, ExpiresMs int64
}

// entry is a decoded record. Exactly one of partition and whole says what it is about.
type entry struct {
	group string
	// partition of a committed offset; offset is nil for none any more.
	partition *Partition
	offset    *Offset
	// isGroup says that the record is the group's own; members is nil when there is no group any more.
	isGroup bool
	value   *kmsg.GroupMetadataValue
}

// offsetRecord encodes a committed offset, or with nil its end.
func offsetRecord(group string, p Partition, o *Offset) Record {
	key := kmsg.OffsetCommitKey{Version: offsetKey, Group: group, Topic: p.Topic, Partition: p.Number}
	r := Record{Key: key.AppendTo(nil)}
	if o == nil {
		return r
	}
	value := kmsg.OffsetCommitValue{
		Version: offsetValue, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata, CommitTimestamp: o.CommittedMs,
		ExpireTimestamp: o.ExpiresMs, TopicID: o.TopicID,
	}
	if o.ExpiresMs >= 0 {
		value.Version = expiringOffsetValue
	}
	r.Value = value.AppendTo(nil)
	return r
}

// groupTombstone encodes that there is no group any more.
func groupTombstone(group string) Record {
	return Record{Key: (&kmsg.GroupMetadataKey{Version: groupKey, Group: group}).AppendTo(nil)}
}

// record encodes the group with these assignments, or with nil with those that its members have.
func (g *group) record(now time.Time, assignments map[string][]byte) Record {
	value := kmsg.GroupMetadataValue{
		Version: groupValue, ProtocolType: g.protocolType, Generation: g.generation, Protocol: nullable(g.protocol), Leader: nullable(g.leader),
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
	return Record{Key: (&kmsg.GroupMetadataKey{Version: groupKey, Group: g.id}).AppendTo(nil), Value: value.AppendTo(nil)}
}

// decode reads a record. One of a kind that a newer broker, or Kafka's new protocol, has written is a zero entry.
func decode(r Record) (entry, error) {
	if len(r.Key) < 2 {
		return entry{}, fmt.Errorf("%w: key of %d bytes", ErrMalformed, len(r.Key))
	}
	switch version := int16(binary.BigEndian.Uint16(r.Key)); version { //nolint:gosec // the bits are the number
	case offsetKeyOld, offsetKey:
		return decodeOffset(r)
	case groupKey:
		return decodeGroup(r)
	default:
		return entry{}, nil
	}
}

func decodeOffset(r Record) (entry, error) {
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil {
		return entry{}, fmt.Errorf("%w: key of an offset: %w", ErrMalformed, err)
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
	return e, nil
}

func decodeGroup(r Record) (entry, error) {
	var key kmsg.GroupMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return entry{}, fmt.Errorf("%w: key of a group: %w", ErrMalformed, err)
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
