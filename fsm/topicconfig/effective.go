package topicconfig

import (
	"cmp"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// NodeID is the key in Static that holds the broker id. It selects which per-broker dynamic configs apply.
const NodeID = "node.id"

// Static is the static configuration of a process, keyed by Kafka's broker config names. It may be nil.
type Static map[string]string

// On returns a copy of s with NodeID set to node.
func (s Static) On(node int32) Static {
	on := maps.Clone(s)
	if on == nil {
		on = Static{}
	}
	on[NodeID] = strconv.Itoa(int(node))
	return on
}

// MinInSyncReplicas is the value of min.insync.replicas in the configuration, or its default.
func (s Static) MinInSyncReplicas() int32 {
	key, _ := Lookup(MinInSyncReplicas)
	return int32(s.number(key)) //nolint:gosec // the schema bounds it
}

// Source is the level at which a value is set.
type Source int8

// The values match Kafka's DescribeConfigsResponse.ConfigSource.
const (
	SourceTopic          Source = 1
	SourceBroker         Source = 2
	SourceClusterDefault Source = 3
	SourceStatic         Source = 4
	SourceDefault        Source = 5
	SourceGroup          Source = 8
)

// Value is the value of a key at one level.
type Value struct {
	Key    Key
	Value  string
	Source Source
}

// Listed reports whether Kafka's responses include the value.
func (v Value) Listed() bool { return !v.Key.Unlisted || v.Source != SourceDefault }

// Number returns the value of a numeric key, rounded down.
func (v Value) Number() int64 {
	if v.Key.Type != TypeDouble {
		return whole(v.Value)
	}
	if n, err := strconv.ParseFloat(strings.TrimSpace(v.Value), 64); err == nil && n < math.MaxInt64 {
		return int64(n)
	}
	return math.MaxInt64
}

// Effective returns the effective value of a topic config, or false if the key is unknown. It skips stored values that
// are not valid in this build.
func Effective(img *fsm.Image, static Static, topic, name string) (Value, bool) {
	key, ok := Lookup(name)
	if !ok {
		return Value{}, false
	}
	return key.effective(img, static, topic), true
}

// All returns the effective values of all configs of a topic, sorted by key.
func All(img *fsm.Image, static Static, topic string) []Value {
	values := make([]Value, 0, len(schema))
	for _, k := range schema {
		values = append(values, k.effective(img, static, topic))
	}
	return values
}

func (k Key) effective(img *fsm.Image, static Static, topic string) Value {
	return k.chain(img, static, topic)[0]
}

// Chain returns a key's values at all levels, highest precedence first. Kafka calls them synonyms. The last one is
// always the built-in default.
func Chain(img *fsm.Image, static Static, topic string, key Key) []Value {
	return key.chain(img, static, topic)
}

func (k Key) chain(img *fsm.Image, static Static, topic string) []Value {
	return k.chainOf(img, static, fsm.TopicResource(topic), SourceTopic)
}

// chainOf returns the chain of a topic or a group. own is the source of the resource's own value.
func (k Key) chainOf(img *fsm.Image, static Static, r fsm.ConfigResource, own Source) []Value {
	var values []Value
	if v, ok := img.ConfigValue(r, k.Name); ok && k.Validate(v) == nil {
		values = append(values, Value{Key: k, Value: strings.TrimSpace(v), Source: own})
	}
	return append(values, k.serverChain(img, static)...)
}

// serverChain is the part of the chain that does not depend on the topic.
func (k Key) serverChain(img *fsm.Image, static Static) []Value {
	var values []Value
	add := func(v string, ok bool, source Source) {
		if ok && k.Validate(v) == nil {
			values = append(values, Value{Key: k, Value: strings.TrimSpace(v), Source: source})
		}
	}
	if node := static[NodeID]; node != "" {
		v, ok := img.ConfigValue(fsm.BrokerResource(node), k.ServerName)
		add(v, ok, SourceBroker)
	}
	v, ok := img.ConfigValue(fsm.BrokerResource(""), k.ServerName)
	add(v, ok, SourceClusterDefault)
	v, ok = static[k.ServerName]
	add(v, ok, SourceStatic)
	return append(values, Value{Key: k, Value: k.Default, Source: SourceDefault})
}

// Settings holds the parsed effective configs of a topic.
type Settings struct {
	// MaxMessageBytes is the largest record batch that is accepted.
	MaxMessageBytes int32
	// MaxDecompressedBytes is the largest record that is accepted in a compressed batch. 0 means no limit.
	MaxDecompressedBytes int
	// Compression is compression.type, or empty if batches keep the producer's codec.
	// CompressionLevel is the level of that codec.
	Compression      string
	CompressionLevel int
	// LogAppendTime is set when records get the leader's time instead of keeping the producer's.
	LogAppendTime bool
	// TimestampAfterMax and TimestampBeforeMax limit how far a record's timestamp may be ahead of or behind the
	// broker's clock. A negative value means no limit.
	TimestampAfterMax, TimestampBeforeMax time.Duration
	// MinInSyncReplicas is how many members the ISR must have for a write with acks=all.
	MinInSyncReplicas int32
	// Durable is set by flush.messages=1 or flush.ms=0: a replica counts only with the records that it has flushed.
	Durable bool
	// FlushMessages and FlushInterval start a flush in the background, by the number and by the age of the unflushed
	// records. They apply only if they are positive.
	FlushMessages int64
	FlushInterval time.Duration
	// RetentionBytes limits the size of a partition. -1 means no limit.
	RetentionBytes int64
	// Retention is how long records are kept. A negative value means forever.
	Retention time.Duration
	// SegmentBytes is the size at which a segment is closed.
	SegmentBytes int32
	// SegmentAge is the age at which a segment is closed. For a compacted topic it is at most CompactionLagMax, because
	// the active segment is never compacted (KIP-354).
	SegmentAge time.Duration
	// Compact and Delete are the cleanup policies. Any combination is valid.
	Compact, Delete bool
	// DeleteRetention is how long the tombstones of a compacted topic stay.
	DeleteRetention time.Duration
	// DirtyRatioMin is the uncompacted fraction of a log at which compaction starts.
	DirtyRatioMin float64
	// CompactionLagMin is the minimum age of a record for compaction. CompactionLagMax is the age that forces a
	// compaction. A negative value means infinite.
	CompactionLagMin, CompactionLagMax time.Duration
	// LeaderThrottled and FollowerThrottled list the replicas that are throttled on the sending and on the receiving
	// side.
	LeaderThrottled, FollowerThrottled ReplicaList
	// UncleanLeaderElection allows the controller to elect a replica outside the ISR automatically.
	UncleanLeaderElection bool
	// Mirrored is no config. It is true while the topic follows another cluster, and so refuses producers.
	Mirrored bool
}

// Of returns the settings of a topic. It is too slow to call for every request: cache the result until a delta reports
// a config change.
func Of(img *fsm.Image, static Static, topic string) Settings {
	number := func(name string) int64 { return getInt(img, static, topic, name) }
	timestamps, _ := Effective(img, static, topic, MessageTimestampType)
	s := Settings{
		MaxMessageBytes:       int32(number(MaxMessageBytes)), //nolint:gosec // the schema bounds it
		LogAppendTime:         timestamps.Value == "LogAppendTime",
		TimestampAfterMax:     milliseconds(number(MessageTimestampAfterMaxMs)),
		TimestampBeforeMax:    milliseconds(number(MessageTimestampBeforeMaxMs)),
		MinInSyncReplicas:     MinInSync(img, static, topic),
		FlushMessages:         number(FlushMessages),
		FlushInterval:         milliseconds(number(FlushMs)),
		RetentionBytes:        max(number(RetentionBytes), -1),
		Retention:             milliseconds(number(RetentionMs)),
		SegmentBytes:          int32(cmp.Or(number(InternalSegmentBytes), number(SegmentBytes))), //nolint:gosec // the schema bounds it
		SegmentAge:            milliseconds(number(SegmentMs)),
		DeleteRetention:       milliseconds(number(DeleteRetentionMs)),
		DirtyRatioMin:         getDouble(img, static, topic, MinCleanableDirtyRatio),
		CompactionLagMin:      milliseconds(number(MinCompactionLagMs)),
		CompactionLagMax:      milliseconds(number(MaxCompactionLagMs)),
		LeaderThrottled:       replicaList(img, static, topic, LeaderThrottledReplicas),
		FollowerThrottled:     replicaList(img, static, topic, FollowerThrottledReplicas),
		UncleanLeaderElection: UncleanLeaderElection(img, static, topic),
		Mirrored:              img.IsMirrored(topic),
	}
	s.Durable = s.FlushMessages == 1 || s.FlushInterval == 0
	if n := number(MaxDecompressedMessageBytes); n < javaArrayMax {
		s.MaxDecompressedBytes = int(n)
	}
	if codec, _ := Effective(img, static, topic, CompressionType); codec.Value != "producer" {
		s.Compression = codec.Value
		if level, ok := Effective(img, static, topic, "compression."+codec.Value+".level"); ok {
			s.CompressionLevel = int(level.Number())
		}
	}
	cleanup, _ := Effective(img, static, topic, CleanupPolicy)
	for policy := range strings.SplitSeq(cleanup.Value, ",") {
		s.Compact = s.Compact || strings.TrimSpace(policy) == "compact"
		s.Delete = s.Delete || strings.TrimSpace(policy) == "delete"
	}
	if s.Compact && s.CompactionLagMax >= 0 && (s.SegmentAge < 0 || s.CompactionLagMax < s.SegmentAge) {
		s.SegmentAge = s.CompactionLagMax
	}
	return s
}

// getDouble is getInt for a double.
func getDouble(img *fsm.Image, static Static, topic, name string) float64 {
	v, _ := Effective(img, static, topic, name)
	n, err := strconv.ParseFloat(strings.TrimSpace(v.Value), 64)
	if err != nil {
		n, _ = strconv.ParseFloat(v.Key.Default, 64)
	}
	return n
}

// MinInSync returns the effective value of min.insync.replicas.
func MinInSync(img *fsm.Image, static Static, topic string) int32 {
	return int32(getInt(img, static, topic, MinInSyncReplicas)) //nolint:gosec // the schema bounds it
}

// TargetReplicasOf returns the replication factor to which an internal topic still has to grow, or 0.
func TargetReplicasOf(img *fsm.Image, topic string) int {
	return int(getInt(img, nil, topic, TargetReplicas))
}

// UncleanLeaderElection returns the effective value of unclean.leader.election.enable.
func UncleanLeaderElection(img *fsm.Image, static Static, topic string) bool {
	v, _ := Effective(img, static, topic, UncleanLeaderElectionEnable)
	on, err := parseBool(v.Value)
	return err == nil && on
}

// getInt returns the effective value of an integer config.
func getInt(img *fsm.Image, static Static, topic, name string) int64 {
	v, _ := Effective(img, static, topic, name)
	return whole(v.Value)
}

// milliseconds converts ms to a duration. It returns -1, meaning infinite, if ms is negative or more than 292 years.
func milliseconds(ms int64) time.Duration {
	const most = int64(1<<63-1) / int64(time.Millisecond)
	if ms < 0 || ms > most {
		return -1
	}
	return time.Duration(ms) * time.Millisecond
}
