package consumer

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// kind is the type of a record, which starts its key. The records are Kafka's; see
// docs/internals/formats/consumer-offsets.md.
type kind int16

const (
	epochKey       kind = 3
	profileKey     kind = 5
	targetEpochKey kind = 6
	targetKey      kind = 7
	assignmentKey  kind = 8
	resolutionKey  kind = 16
)

// isNamed reports whether the key has a member id or a regular expression after the group id.
func (k kind) isNamed() bool { return k != epochKey && k != targetEpochKey }

// The states of a member in an assignment record.
const (
	stateStable int8 = iota
	stateRevoking
	stateIncomplete
)

// value is the value of a record, without its version.
type value interface {
	appendTo(b []byte) []byte
	readFrom(r *kbin.Reader)
}

// newValue returns an empty value for a kind, or nil if the kind is unknown.
func newValue(k kind) value {
	switch k {
	case epochKey:
		return &groupEpoch{}
	case profileKey:
		return &profile{}
	case targetEpochKey:
		return &targetEpoch{}
	case targetKey:
		return &target{}
	case assignmentKey:
		return &assignment{}
	case resolutionKey:
		return &resolution{}
	}
	return nil
}

// change is a record of a known group. A nil value is a tombstone.
type change struct {
	kind kind
	// name is a member id or a regular expression.
	name  string
	value value
}

// Record is a decoded record.
type Record struct {
	Group string
	change
}

func (c change) encode(group string) machine.Record {
	r := machine.Record{Key: kbin.AppendString(kbin.AppendInt16(nil, int16(c.kind)), group)}
	if c.kind.isNamed() {
		r.Key = kbin.AppendString(r.Key, c.name)
	}
	if c.value != nil {
		r.Value = c.value.appendTo(kbin.AppendInt16(nil, 0))
	}
	return r
}

// Decode parses a record. It returns nil and no error for a record of another type. The result does not point into r.
func Decode(r machine.Record) (*Record, error) {
	key := kbin.Reader{Src: r.Key}
	c := change{kind: kind(key.Int16())}
	if c.value = newValue(c.kind); c.value == nil {
		return nil, nil
	}
	group := key.String()
	if c.kind.isNamed() {
		c.name = key.String()
	}
	if err := key.Complete(); err != nil {
		return nil, fmt.Errorf("key of type %d: %w", c.kind, err)
	}
	if c.kind.isNamed() && c.name == "" {
		return nil, fmt.Errorf("key of type %d of group %.60q has an empty name", c.kind, group)
	}
	if r.Value == nil {
		c.value = nil
		return &Record{group, c}, nil
	}
	in := kbin.Reader{Src: r.Value}
	if version := in.Int16(); version != 0 {
		return nil, fmt.Errorf("value of type %d of group %.60q has version %d, expected 0", c.kind, group, version)
	}
	c.value.readFrom(&in)
	if err := in.Complete(); err != nil {
		return nil, fmt.Errorf("value of type %d of group %.60q: %w", c.kind, group, err)
	}
	return &Record{group, c}, nil
}

// appendTag ends a struct. No struct has more than one tagged field, and its tag is 0.
// field is nil if it has the default.
func appendTag(b, field []byte) []byte {
	if field == nil {
		return append(b, 0)
	}
	return append(kbin.AppendUvarint(append(b, 1, 0), uint32(len(field))), field...)
}

// readTag reads the end of a struct. It calls read, which may be nil, for the field with tag 0.
func readTag(r *kbin.Reader, read func(field *kbin.Reader)) {
	for n := r.Uvarint(); n > 0 && r.Ok(); n-- {
		tag := r.Uvarint()
		field := kbin.Reader{Src: r.Span(int(r.Uvarint()))}
		if tag == 0 && read != nil {
			if read(&field); !field.Ok() {
				r.Span(-1) // fails r
			}
		}
	}
}

// int64Field encodes a tagged field whose default is 0.
func int64Field(n int64) []byte {
	if n == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, uint64(n))
}

func appendList[T any](b []byte, list []T, appendOne func([]byte, T) []byte) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, item := range list {
		b = appendOne(b, item)
	}
	return b
}

func readList[T any](r *kbin.Reader, readOne func() T) []T {
	var list []T
	for n := r.CompactArrayLen(); n > 0 && r.Ok(); n-- {
		list = append(list, readOne())
	}
	return list
}

func appendStrings(b []byte, list []string) []byte {
	return appendList(b, list, kbin.AppendCompactString)
}

func (e *groupEpoch) appendTo(b []byte) []byte {
	return appendTag(kbin.AppendInt32(b, e.number), int64Field(e.topicsHash))
}

func (e *groupEpoch) readFrom(r *kbin.Reader) {
	e.number = r.Int32()
	readTag(r, func(field *kbin.Reader) { e.topicsHash = field.Int64() })
}

func (e *targetEpoch) appendTo(b []byte) []byte {
	return appendTag(kbin.AppendInt32(b, e.number), int64Field(e.timeMs))
}

func (e *targetEpoch) readFrom(r *kbin.Reader) {
	e.number = r.Int32()
	readTag(r, func(field *kbin.Reader) { e.timeMs = field.Int64() })
}

func (p *profile) appendTo(b []byte) []byte {
	b = kbin.AppendCompactNullableString(b, nullable(p.instance))
	b = kbin.AppendCompactNullableString(b, nullable(p.rack))
	b = kbin.AppendCompactString(b, p.clientID)
	b = kbin.AppendCompactString(b, p.host)
	b = appendStrings(b, p.topics)
	b = kbin.AppendCompactString(b, p.regex)
	b = kbin.AppendInt32(b, int32(p.rebalanceTimeout.Milliseconds()))
	b = kbin.AppendCompactNullableString(b, nullable(p.preferred))
	if !p.isClassic() {
		return appendTag(b, nil)
	}
	classic := kbin.AppendInt32([]byte{1}, int32(p.session.Milliseconds())) // 1 says that the struct is not null
	classic = appendList(classic, p.protocols, func(b []byte, protocol kmsg.JoinGroupRequestProtocol) []byte {
		return appendTag(kbin.AppendCompactBytes(kbin.AppendCompactString(b, protocol.Name), protocol.Metadata), nil)
	})
	return appendTag(b, appendTag(classic, nil))
}

func (p *profile) readFrom(r *kbin.Reader) {
	p.instance, p.rack = text(r.CompactNullableString()), text(r.CompactNullableString())
	p.clientID, p.host = r.CompactString(), r.CompactString()
	p.subscribe(readList(r, r.CompactString), text(r.CompactNullableString()))
	p.rebalanceTimeout, p.preferred = millis(r.Int32()), text(r.CompactNullableString())
	readTag(r, func(classic *kbin.Reader) {
		if classic.Uvarint() == 0 {
			return
		}
		p.session = millis(classic.Int32())
		p.protocols = readList(classic, func() kmsg.JoinGroupRequestProtocol {
			protocol := kmsg.JoinGroupRequestProtocol{Name: classic.CompactString(), Metadata: slices.Clone(classic.CompactBytes())}
			readTag(classic, nil)
			return protocol
		})
	})
	if !p.isClassic() {
		p.session = 0
	}
}

func (t *target) appendTo(b []byte) []byte {
	return appendTag(appendList(b, byTopic(t.wanted), func(b []byte, topic topicPartitions) []byte {
		return appendTag(appendList(kbin.AppendUuid(b, topic.id), topic.numbers, kbin.AppendInt32), nil)
	}), nil)
}

func (t *target) readFrom(r *kbin.Reader) {
	t.wanted = partitionsOf(readGrants(r, 0))
	readTag(r, nil)
}

func (a *assignment) appendTo(b []byte) []byte {
	state := stateStable
	if len(a.revoking) > 0 {
		state = stateRevoking
	} else if a.incomplete {
		state = stateIncomplete
	}
	b = kbin.AppendInt8(kbin.AppendInt32(kbin.AppendInt32(b, a.epoch), a.previousEpoch), state)
	return appendTag(appendGrants(appendGrants(b, a.assigned), a.revoking), nil)
}

func (a *assignment) readFrom(r *kbin.Reader) {
	a.epoch, a.previousEpoch = r.Int32(), r.Int32()
	state := r.Int8()
	a.assigned, a.revoking = readGrants(r, a.epoch), readGrants(r, a.epoch)
	a.incomplete = state != stateStable && len(a.revoking) == 0 // also for a state that a later version has added
	readTag(r, nil)
}

func appendGrants(b []byte, grants []grant) []byte {
	return appendList(b, byTopic(partitionsOf(grants)), func(b []byte, topic topicPartitions) []byte {
		epochs := appendList(nil, grants[:len(topic.numbers)], func(b []byte, g grant) []byte { return kbin.AppendInt32(b, g.since) })
		grants = grants[len(topic.numbers):]
		return appendTag(appendList(kbin.AppendUuid(b, topic.id), topic.numbers, kbin.AppendInt32), epochs)
	})
}

// readGrants reads and sorts a list of topics with their partitions. since is for partitions without their own epoch.
func readGrants(r *kbin.Reader, since int32) []grant {
	var grants []grant
	for n := r.CompactArrayLen(); n > 0 && r.Ok(); n-- {
		topic, numbers := r.Uuid(), readList(r, r.Int32)
		var epochs []int32
		readTag(r, func(field *kbin.Reader) { epochs = readList(field, field.Int32) })
		for i, number := range numbers {
			g := grant{assignor.Partition{Topic: topic, Number: number}, since}
			if i < len(epochs) {
				g.since = epochs[i]
			}
			grants = append(grants, g)
		}
	}
	return sortGrants(grants)
}

// sortGrants sorts grants and removes duplicates.
func sortGrants(grants []grant) []grant {
	slices.SortFunc(grants, compareGrants)
	return slices.CompactFunc(grants, func(a, b grant) bool { return a.Partition == b.Partition })
}

func (v *resolution) appendTo(b []byte) []byte {
	return appendTag(kbin.AppendInt64(kbin.AppendInt64(appendStrings(b, v.topics), v.metadataOffset), v.timeMs), nil)
}

func (v *resolution) readFrom(r *kbin.Reader) {
	v.topics = slices.Compact(slices.Sorted(slices.Values(readList(r, r.CompactString))))
	v.metadataOffset, v.timeMs = r.Int64(), r.Int64()
	readTag(r, nil)
}
