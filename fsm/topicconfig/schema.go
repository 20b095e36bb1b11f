// Package topicconfig defines the dynamic configs of topics, groups and brokers, and resolves their effective values.
// It is pure.
//
// The controller uses it to validate configs, and brokers use it to look them up, so both agree on every default.
//
// The order of precedence is that of Kafka (KIP-226): topic config, dynamic broker config, dynamic cluster default,
// static config of the process, built-in default. Below the topic level a key has its broker name, for example
// log.retention.ms for retention.ms.
//
// Every topic config of Kafka is accepted. Key.NoEffect marks those that do nothing in Skiff. A value is rejected if
// ignoring it would change what consumers see (docs/internals/design/metadata.md#topic-configs).
package topicconfig

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/agnivade/levenshtein"
)

// Names of the topic configs that other code refers to.
const (
	CleanupPolicy               = "cleanup.policy"
	CompressionType             = "compression.type"
	DeleteRetentionMs           = "delete.retention.ms"
	FlushMessages               = "flush.messages"
	FlushMs                     = "flush.ms"
	InternalSegmentBytes        = "internal.segment.bytes"
	MaxCompactionLagMs          = "max.compaction.lag.ms"
	MaxDecompressedMessageBytes = "max.decompressed.message.bytes"
	MaxMessageBytes             = "max.message.bytes"
	MessageTimestampAfterMaxMs  = "message.timestamp.after.max.ms"
	MessageTimestampBeforeMaxMs = "message.timestamp.before.max.ms"
	MessageTimestampType        = "message.timestamp.type"
	MinCleanableDirtyRatio      = "min.cleanable.dirty.ratio"
	MinCompactionLagMs          = "min.compaction.lag.ms"
	MinInSyncReplicas           = "min.insync.replicas"
	RetentionBytes              = "retention.bytes"
	RetentionMs                 = "retention.ms"
	SegmentBytes                = "segment.bytes"
	SegmentMs                   = "segment.ms"
	TargetReplicas              = "internal.target.replicas"
	UncleanLeaderElectionEnable = "unclean.leader.election.enable"
)

// maxValueLength is the longest value that Kafka stores for a key.
const maxValueLength = 32767

// javaArrayMax is the longest array in Java. Kafka uses it for "no limit".
const javaArrayMax = math.MaxInt32 - 8

// Type is the data type of a config.
type Type int8

// The values match the config types in Kafka's DescribeConfigs response.
const (
	TypeBoolean Type = 1
	TypeString  Type = 2
	TypeInt     Type = 3
	TypeLong    Type = 5
	TypeDouble  Type = 6
	TypeList    Type = 7
)

// Key is the definition of a config.
type Key struct {
	// Name is the topic-level name, for example "retention.ms".
	Name string
	// ServerName is the broker-level name, for example "log.retention.ms". It is empty for topic-only configs.
	ServerName string
	Type       Type
	// Default applies if the key is not set at any level.
	Default string
	// Doc is the description that DescribeConfigs returns.
	Doc string
	// NoEffect explains why the key has no effect in Skiff. It is empty for keys that work.
	NoEffect string
	// Unlisted is set if Kafka describes the key only while it has a value, and never with its default.
	Unlisted bool

	min, max int64    // valid range of a numeric type
	values   []string // valid values of a string or list element
	// check, if not nil, validates a string or a list instead of values.
	check func(string) error
	// refused holds values that Kafka accepts and this version does not, with the reason.
	refused map[string]string
}

// schema has every topic configuration of Kafka 4.4, by name.
var schema = slices.SortedFunc(slices.Values(slices.Concat(effective, ineffective)), func(a, b Key) int { return strings.Compare(a.Name, b.Name) })

var effective = []Key{
	{
		Name: CleanupPolicy, ServerName: "log.cleanup.policy", Type: TypeList, Default: "delete",
		Doc:    "What is done with old segments: delete them, compact them to the last record of each key, or both; empty to keep them.",
		values: []string{"compact", "delete"},
	},
	{
		Name: "compression.gzip.level", ServerName: "compression.gzip.level", Type: TypeInt, Default: "-1",
		Doc: "The level at which the leader compresses for compression.type=gzip, from 1 to 9, or -1 for the default.",
		min: -1, max: 9,
	},
	{
		Name: "compression.lz4.level", ServerName: "compression.lz4.level", Type: TypeInt, Default: "9",
		Doc: "The level at which the leader compresses for compression.type=lz4, from 1 to 17. As in Kafka, 9 selects the fast compressor.",
		min: 1, max: 17,
	},
	{
		Name: CompressionType, ServerName: CompressionType, Type: TypeString, Default: "producer",
		Doc:    "The codec of stored record batches, or producer to keep the producer's codec. The leader converts a batch that has another codec.",
		values: []string{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"},
	},
	{
		Name: "compression.zstd.level", ServerName: "compression.zstd.level", Type: TypeInt, Default: "3",
		Doc: "The level at which the leader compresses for compression.type=zstd, from -131072 to 22. There are three steps: below 3, 3 to 5, and above 5.",
		min: -131072, max: 22,
	},
	{
		Name: DeleteRetentionMs, ServerName: "log.cleaner.delete.retention.ms", Type: TypeLong, Default: "86400000",
		Doc: "The minimum time for which a tombstone stays after its first compaction, in milliseconds. The next compaction after that removes it.",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: FlushMessages, ServerName: "log.flush.interval.messages", Type: TypeLong, Default: "9223372036854775807",
		Doc: "How many unflushed records start a flush on each replica. With 1, a record is on disk before it is acknowledged.",
		min: 1, max: math.MaxInt64,
	},
	{
		Name: FlushMs, ServerName: "log.flush.interval.ms", Type: TypeLong, Default: "9223372036854775807",
		Doc: "How long a record may wait for a flush on each replica, in milliseconds. With 0, it is on disk before it is acknowledged.",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: FollowerThrottledReplicas, Type: TypeList,
		Doc:   "Follower replicas that are limited by " + FollowerThrottledRate + ": * or a list of PARTITION:BROKER.",
		check: validateThrottled,
	},
	{
		Name: InternalSegmentBytes, Type: TypeInt, Default: "0", Unlisted: true,
		Doc: "For tests: replaces segment.bytes if it is above 0, and may be less than 1 MiB.",
		min: 0, max: math.MaxInt32,
	},
	{
		Name: LeaderThrottledReplicas, Type: TypeList,
		Doc:   "Leader replicas that are limited by " + LeaderThrottledRate + ": * or a list of PARTITION:BROKER.",
		check: validateThrottled,
	},
	{
		Name: MaxCompactionLagMs, ServerName: "log.cleaner.max.compaction.lag.ms",
		Type: TypeLong, Default: "9223372036854775807",
		Doc: "How long a record may wait to be compacted, in milliseconds. It also holds if no more records are written.",
		min: 1, max: math.MaxInt64,
	},
	{
		Name: MaxDecompressedMessageBytes, ServerName: MaxDecompressedMessageBytes,
		Type: TypeInt, Default: strconv.Itoa(javaArrayMax),
		Doc: "The largest record that is accepted in a compressed batch, in bytes.",
		min: 1, max: javaArrayMax,
	},
	{
		Name: MaxMessageBytes, ServerName: "message.max.bytes", Type: TypeInt, Default: "1048588",
		Doc: "The largest record batch that is accepted, in bytes.",
		min: 0, max: math.MaxInt32,
	},
	{
		Name: MessageTimestampAfterMaxMs, ServerName: "log.message.timestamp.after.max.ms",
		Type: TypeLong, Default: "3600000",
		Doc: "How far a record's time may be ahead of the broker's clock, in milliseconds. A record beyond it is refused.",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: MessageTimestampBeforeMaxMs, ServerName: "log.message.timestamp.before.max.ms",
		Type: TypeLong, Default: "9223372036854775807",
		Doc: "How far a record's time may be behind the broker's clock, in milliseconds. A record beyond it is refused.",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: MessageTimestampType, ServerName: "log.message.timestamp.type", Type: TypeString, Default: "CreateTime",
		Doc:    "Whether records keep the producer's time (CreateTime) or get the leader's (LogAppendTime).",
		values: []string{"CreateTime", "LogAppendTime"},
	},
	{
		Name: MinCleanableDirtyRatio, ServerName: "log.cleaner.min.cleanable.ratio", Type: TypeDouble, Default: "0.5",
		Doc: "The uncompacted fraction of a log at which compaction starts, from 0 to 1.",
		min: 0, max: 1,
	},
	{
		Name: MinCompactionLagMs, ServerName: "log.cleaner.min.compaction.lag.ms", Type: TypeLong, Default: "0",
		Doc: "The minimum age of a record before it can be compacted, in milliseconds.",
		min: 0, max: math.MaxInt64,
	},
	{
		Name: MinInSyncReplicas, ServerName: MinInSyncReplicas, Type: TypeInt, Default: "1",
		Doc: "How many members the ISR must have for a write with acks=all.",
		min: 1, max: math.MaxInt32,
	},
	{
		Name: RetentionBytes, ServerName: "log.retention.bytes", Type: TypeLong, Default: "-1",
		Doc: "How many bytes of a partition are kept before old segments are deleted; a negative value for no limit.",
		min: math.MinInt64, max: math.MaxInt64,
	},
	{
		Name: RetentionMs, ServerName: "log.retention.ms", Type: TypeLong, Default: "604800000",
		Doc: "How long records are kept before their segment is deleted, in milliseconds; -1 for no limit.",
		min: -1, max: math.MaxInt64,
	},
	{
		Name: SegmentBytes, ServerName: "log.segment.bytes", Type: TypeInt, Default: "1073741824",
		Doc: "The size at which a segment is closed and a new one begun, in bytes.",
		min: 1 << 20, max: math.MaxInt32,
	},
	{
		Name: SegmentMs, ServerName: "log.roll.ms", Type: TypeLong, Default: "604800000",
		Doc: "How long after its first record a segment is closed by the next append, in milliseconds.",
		min: 1, max: math.MaxInt64,
	},
	{
		Name: TargetReplicas, Type: TypeInt, Default: "0", Unlisted: true,
		Doc: "Only for __consumer_offsets and __transaction_state: the controller adds replicas up to this number as brokers join, and then deletes the key.",
		min: 0, max: math.MaxInt16,
	},
	{
		Name: UncleanLeaderElectionEnable, ServerName: UncleanLeaderElectionEnable, Type: TypeBoolean, Default: "false",
		Doc: "Whether a replica outside the ISR may become leader when no ISR member is up. Acknowledged records can be lost.",
	},
}

// Keys returns all topic configs, sorted by name.
func Keys() []Key { return slices.Clone(schema) }

// Lookup finds a key by its topic-level name.
func Lookup(name string) (Key, bool) { return find(schema, name) }

func find(keys []Key, name string) (Key, bool) {
	for _, k := range keys {
		if k.Name == name {
			return k, true
		}
	}
	return Key{}, false
}

// Validate checks a topic config. The error describes the valid values or, for an unknown key, suggests a similar one.
func Validate(name, value string) error {
	key, ok := Lookup(name)
	if !ok {
		return unknownKey(name)
	}
	return key.Validate(value)
}

// ValidateTogether checks the constraints between the configs of one resource.
func ValidateTogether(values map[string]string) error {
	if err := validateConnections(values); err != nil {
		return err
	}
	least, hasLeast := values[MinCompactionLagMs]
	most, hasMost := values[MaxCompactionLagMs]
	if !hasLeast || !hasMost {
		return nil // the defaults never conflict with a value
	}
	l, err := strconv.ParseInt(strings.TrimSpace(least), 10, 64)
	m, other := strconv.ParseInt(strings.TrimSpace(most), 10, 64)
	if err == nil && other == nil && l > m {
		return fmt.Errorf("%s=%d is above %s=%d", MinCompactionLagMs, l, MaxCompactionLagMs, m)
	}
	return nil
}

func unknownKey(name string) error {
	if slices.Contains(removed, name) {
		return fmt.Errorf("%s was removed in Kafka 4; leave it out", name)
	}
	if near := nearest(name); near != "" {
		return fmt.Errorf("%.60q is not a topic configuration; did you mean %s?", name, near)
	}
	return fmt.Errorf("%.60q is not a topic configuration", name)
}

// Validate checks that value is valid for the key.
func (k Key) Validate(value string) error {
	if len(value) > maxValueLength {
		return fmt.Errorf("%s: the value has %d bytes, the limit is %d", k.Name, len(value), maxValueLength)
	}
	switch k.Type {
	case TypeBoolean:
		on, err := parseBool(value)
		if err != nil {
			return fmt.Errorf("%s=%.60q: must be true or false", k.Name, value)
		}
		if why, ok := k.refused[strconv.FormatBool(on)]; ok {
			return fmt.Errorf("%s=%t is not supported: %s", k.Name, on, why)
		}
	case TypeInt, TypeLong:
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil || n < k.min || n > k.max {
			return fmt.Errorf("%s=%.60q: must be a whole number from %d to %d", k.Name, value, k.min, k.max)
		}
	case TypeDouble:
		n, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		n = min(n, math.MaxInt64)                                        // Kafka writes "no limit" as the largest double
		if err != nil || !(n >= float64(k.min) && n <= float64(k.max)) { // negated to reject NaN
			return fmt.Errorf("%s=%.60q: must be a number from %d to %d", k.Name, value, k.min, k.max)
		}
	case TypeString:
		if k.check == nil {
			return k.validateWord(strings.TrimSpace(value))
		}
		fallthrough
	case TypeList:
		return k.validateList(value)
	}
	return nil
}

// validateList accepts an empty list, as Kafka does.
func (k Key) validateList(value string) error {
	switch {
	case strings.TrimSpace(value) == "":
	case k.check != nil:
		if err := k.check(value); err != nil {
			return fmt.Errorf("%s=%w", k.Name, err)
		}
	default:
		for word := range strings.SplitSeq(value, ",") {
			if err := k.validateWord(strings.TrimSpace(word)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (k Key) validateWord(word string) error {
	if slices.Contains(k.values, word) {
		return nil
	}
	return fmt.Errorf("%s=%.60q: must be one of %s", k.Name, word, strings.Join(k.values, ", "))
}

// parseBool accepts only "true" and "false", ignoring case, as Kafka does.
func parseBool(value string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(value)) {
	case "true":
		return true, nil
	case "false":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false", value)
}

// maxTypo is the length of the longest name that gets a suggestion. It limits the cost of the edit distance (I20).
const maxTypo = 64

// nearest returns the topic config whose name is most similar to name, or "" if none is close.
func nearest(name string) string { return nearestOf(schema, name) }

// nearestOf is like nearest, but searches the given keys.
func nearestOf(keys []Key, name string) string {
	if len(name) > maxTypo {
		return ""
	}
	best, bestDistance := "", len(name)/3+1
	for _, k := range keys {
		if d := levenshtein.ComputeDistance(name, k.Name); d < bestDistance {
			best, bestDistance = k.Name, d
		}
	}
	return best
}
