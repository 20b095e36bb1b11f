package topicconfig

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// image returns an image with the topic foo, the given topic configs and the given cluster defaults.
func image(t *testing.T, topic, cluster map[string]string) *fsm.Image {
	t.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(),
		Lineage:   &metadatav1.LineageID{Number: 1, Uuid: fsm.UUID{2}.Bytes()}, NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	id := fsm.UUID{3}
	records := []*metadatav1.Record{
		{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "foo", TopicId: id.Bytes()}}},
		{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Bytes(), Replicas: []int32{1}, EligibleLeaderReplicas: []int32{1}, Leader: -1,
		}}},
	}
	add := func(kind metadatav1.ConfigResourceType, name string, configs map[string]string) {
		for key, value := range configs {
			records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Config{
				Config: &metadatav1.Config{ResourceType: kind, ResourceName: name, Key: key, Value: proto.String(value)},
			}})
		}
	}
	add(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC, "foo", topic)
	add(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER, "", cluster)
	img, _, err = fsm.FoldBatches(img, []*metadatav1.Batch{{RequestId: fsm.UUID{4}.Bytes(), Records: records}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

// The precedence is topic, cluster, static, built-in default.
func TestTheNearestLevelWins(t *testing.T) {
	own := map[string]string{RetentionMs: "1"}
	cluster := map[string]string{"log.retention.ms": "2"}
	static := Static{"log.retention.ms": "3"}
	for _, row := range []struct {
		name           string
		topic, cluster map[string]string
		static         Static
		want           string
		source         Source
	}{
		{"topic", own, cluster, static, "1", SourceTopic},
		{"cluster", nil, cluster, static, "2", SourceClusterDefault},
		{"static", nil, nil, static, "3", SourceStatic},
		{"default", nil, nil, nil, "604800000", SourceDefault},
		{"the topic's name does not count on a broker", nil, map[string]string{RetentionMs: "9"}, Static{RetentionMs: "9"}, "604800000", SourceDefault},
		{"what the schema does not take is passed over", map[string]string{
			RetentionMs: "soon",
		}, map[string]string{"log.retention.ms": "-7"}, static, "3", SourceStatic},
	} {
		t.Run(row.name, func(t *testing.T) {
			v, ok := Effective(image(t, row.topic, row.cluster), row.static, "foo", RetentionMs)
			if !ok || v.Value != row.want || v.Source != row.source {
				t.Errorf("%q from %d, want %q from %d", v.Value, v.Source, row.want, row.source)
			}
		})
	}
	if _, ok := Effective(image(t, nil, nil), nil, "foo", "no.such.key"); ok {
		t.Error("a key that does not exist has a value")
	}
}

// All defaults must be valid, the keys must be sorted and unique, and All must list every key.
func TestEveryKeyIsLegalAndInForce(t *testing.T) {
	keys := Keys()
	if !slices.IsSortedFunc(keys, func(a, b Key) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("the schema is not sorted")
	}
	all := All(image(t, nil, nil), nil, "foo")
	if len(all) != len(keys) {
		t.Fatalf("%d values for %d keys", len(all), len(keys))
	}
	for i, k := range keys {
		if err := k.Validate(k.Default); err != nil {
			t.Errorf("the default is not legal: %v", err)
		}
		if k.Doc == "" {
			t.Errorf("%s has no doc", k.Name)
		}
		if all[i].Key.Name != k.Name || all[i].Value != k.Default || all[i].Source != SourceDefault {
			t.Errorf("%s is in force as %+v", k.Name, all[i])
		}
	}
}

// Tools copy all configs between clusters, so Kafka's default of every key must be valid.
func TestEveryTopicConfigOfKafkaIsAccepted(t *testing.T) {
	// The output of `kafka-configs.sh --describe --all` for a topic in Kafka 4.4.
	const kafka = `cleanup.policy=delete compression.gzip.level=-1 compression.lz4.level=9 compression.type=producer compression.zstd.level=3
		delete.retention.ms=86400000 file.delete.delay.ms=60000 flush.messages=9223372036854775807 flush.ms=9223372036854775807
		follower.replication.throttled.replicas= index.interval.bytes=4096 leader.replication.throttled.replicas= local.retention.bytes=-2
		local.retention.ms=-2 max.compaction.lag.ms=9223372036854775807 max.message.bytes=1048588 message.timestamp.after.max.ms=3600000
		message.timestamp.before.max.ms=9223372036854775807 message.timestamp.type=CreateTime min.cleanable.dirty.ratio=0.5
		min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false remote.copy.lag.bytes=-1 remote.copy.lag.ms=0
		remote.log.copy.disable=false remote.log.delete.on.disable=false remote.storage.enable=false retention.bytes=-1
		retention.ms=604800000 segment.bytes=1073741824 segment.index.bytes=10485760 segment.jitter.ms=0 segment.ms=604800000
		unclean.leader.election.enable=false errors.deadletterqueue.group.enable=false max.decompressed.message.bytes=2147483639`
	pairs := strings.Fields(kafka)
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		if key, ok := Lookup(name); !ok || key.Default != value || key.Validate(value) != nil {
			t.Errorf("%s: the default is %q: %v", pair, key.Default, Validate(name, value))
		}
	}
	if listed := slices.DeleteFunc(Keys(), func(k Key) bool { return k.Unlisted }); len(pairs) != len(listed) {
		t.Errorf("Kafka has %d topic configurations, the schema %d", len(pairs), len(listed))
	}
}

// Brokers accept Kafka's dynamic configs, so that tools that tune thread pools do not fail. Each default must be valid.
func TestBrokersTakeKafkasDynamicConfigs(t *testing.T) {
	for _, key := range ServerKeys() {
		if err := ValidateServer(key.Name, key.Default); err != nil || key.Doc == "" || key.Name != key.ServerName {
			t.Errorf("%+v: %v", key, err)
		}
	}
	for _, name := range []string{
		"num.io.threads", "log.cleaner.threads", "log.cleaner.backoff.ms",
		"leader.replication.throttled.rate", "log.preallocate",
	} {
		if _, ok := LookupServer(name); !ok {
			t.Errorf("%s is unknown", name)
		}
	}
	if n := ServerNumber(image(t, nil, map[string]string{CleanerBackoffMs: "7"}), nil, CleanerBackoffMs); n != 7 {
		t.Errorf("%s is %d", CleanerBackoffMs, n)
	}
}

// The error must list the accepted values, or suggest the closest key.
func TestValidateSaysWhatIsAccepted(t *testing.T) {
	for _, row := range []struct{ key, value, want string }{
		{RetentionMs, "-1", ""},
		{RetentionMs, " 5 ", ""},
		{RetentionMs, "-2", "from -1"},
		{RetentionMs, "9223372036854775807", ""},
		{RetentionMs, "9223372036854775808", "whole number"},
		{RetentionMs, "", "whole number"},
		{RetentionMs, "1.5", "whole number"},
		{SegmentBytes, "1048575", "from 1048576 to 2147483647"},
		{SegmentBytes, "2147483648", "from 1048576 to 2147483647"},
		{MinInSyncReplicas, "0", "from 1"},
		{MaxMessageBytes, "0", ""},
		{UncleanLeaderElectionEnable, "True", ""},
		{UncleanLeaderElectionEnable, "1", "true or false"},
		{CleanupPolicy, "delete", ""},
		{CleanupPolicy, "delete, delete", ""},
		{CleanupPolicy, "delete,compact", ""},
		{CleanupPolicy, "", ""},
		{CleanupPolicy, "delete,", "must be one of compact, delete"},
		{MinCleanableDirtyRatio, "1e-1", ""},
		{MinCleanableDirtyRatio, "1.01", "a number from 0 to 1"},
		{MinCleanableDirtyRatio, "NaN", "a number from 0 to 1"},
		{CompressionType, "lz4", ""},
		{CompressionType, "brotli", "must be one of uncompressed, zstd"},
		{"remote.storage.enable", "false", ""},
		{"remote.storage.enable", "TRUE", "there is no tiered storage"},
		{MessageTimestampType, "LogAppendTime", ""},
		{MessageTimestampType, "logappendtime", "CreateTime, LogAppendTime"},
		{CompressionType, strings.Repeat("x", 40_000), "limit is 32767"},
		{"retention.m", "1", "did you mean retention.ms?"},
		{"min.insync.replica", "1", "did you mean min.insync.replicas?"},
		{"flush.ms", "1", ""},
		{"message.format.version", "2.8", "removed in Kafka 4"},
		{strings.Repeat("retention.ms", 100_000), "1", "is not a topic configuration"},
		{"", "1", "is not a topic configuration"},
		{"qwertyuiop", "1", `"qwertyuiop" is not a topic configuration`},
	} {
		err := Validate(row.key, row.value)
		switch {
		case err == nil && row.want != "":
			t.Errorf("%s=%.20q is accepted, want %q", row.key, row.value, row.want)
		case err != nil && (row.want == "" || !strings.Contains(err.Error(), row.want)):
			t.Errorf("%.20s=%.20q: %v, want %q", row.key, row.value, err, row.want)
		case err != nil && len(err.Error()) > 300:
			t.Errorf("%.20s=%.20q: the error has %d bytes", row.key, row.value, len(err.Error()))
		}
	}
}

func TestSettingsAreTheValuesInForce(t *testing.T) {
	img := image(t, map[string]string{
		RetentionMs: "60000", UncleanLeaderElectionEnable: "TRUE", MessageTimestampType: "LogAppendTime",
		CleanupPolicy: "delete, compact", MaxCompactionLagMs: "60000",
		MinCleanableDirtyRatio: " .25", CompressionType: "zstd",
	}, map[string]string{MinInSyncReplicas: "2"})
	got := Of(img, Static{"log.segment.bytes": "2097152", "message.max.bytes": "17", "compression.zstd.level": "7"}, "foo")
	want := Settings{
		MaxMessageBytes: 17, LogAppendTime: true, MinInSyncReplicas: 2, RetentionBytes: -1, Retention: time.Minute,
		SegmentBytes: 2097152, UncleanLeaderElection: true, SegmentAge: time.Minute, Compact: true, Delete: true,
		DeleteRetention: 24 * time.Hour, DirtyRatioMin: .25,
		CompactionLagMax: time.Minute, Compression: "zstd", CompressionLevel: 7,
		TimestampAfterMax: time.Hour, TimestampBeforeMax: -1, FlushMessages: math.MaxInt64, FlushInterval: -1,
	}
	if got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	got = Of(image(t, nil, nil), nil, "foo")
	want = Settings{
		MaxMessageBytes: 1048588, MinInSyncReplicas: 1, RetentionBytes: -1,
		Retention: 7 * 24 * time.Hour, SegmentBytes: 1 << 30,
		SegmentAge: 7 * 24 * time.Hour, Delete: true,
		DeleteRetention: 24 * time.Hour, DirtyRatioMin: .5, CompactionLagMax: -1,
		TimestampAfterMax: time.Hour, TimestampBeforeMax: -1, FlushMessages: math.MaxInt64, FlushInterval: -1,
	}
	if got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// An int64 of milliseconds can overflow a time.Duration.
func TestARetentionBeyondDurationIsForEver(t *testing.T) {
	for ms, want := range map[int64]time.Duration{
		-1: -1, 0: 0, 1: time.Millisecond, math.MaxInt64: -1,
		math.MaxInt64 / 1_000_000: math.MaxInt64 / 1_000_000 * time.Millisecond,
	} {
		if got := milliseconds(ms); got != want {
			t.Errorf("%d ms is %d, want %d", ms, got, want)
		}
	}
}

func TestInternalSegmentBytesReplacesSegmentBytes(t *testing.T) {
	s := Of(image(t, map[string]string{SegmentBytes: "2000000", InternalSegmentBytes: "200"}, nil), nil, "foo")
	if s.SegmentBytes != 200 {
		t.Errorf("segments have %d bytes", s.SegmentBytes)
	}
}

// FuzzValidate checks that Effective returns every value that Validate accepts.
func FuzzValidate(f *testing.F) {
	for _, seed := range [][2]string{
		{RetentionMs, "-1"}, {UncleanLeaderElectionEnable, "tRuE"},
		{CleanupPolicy, "delete,,"}, {CleanupPolicy, " "}, {"x", ""},
	} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		if Validate(name, value) != nil {
			return
		}
		img := image(t, map[string]string{name: value}, nil)
		v, ok := Effective(img, nil, "foo", name)
		if !ok || v.Value != strings.TrimSpace(value) || v.Source != SourceTopic { // Kafka trims too
			t.Errorf("%s=%q is accepted and in force as %+v", name, value, v)
		}
		Of(img, nil, "foo")
	})
}

// The precedence is topic, broker, cluster, static, built-in default.
func TestABrokersOwnValueIsInForceThereOnly(t *testing.T) {
	img := image(t, nil, map[string]string{"message.max.bytes": "2000"})
	own := &metadatav1.Config{
		ResourceType: fsm.BrokerResource("1").Type, ResourceName: "1", Key: "message.max.bytes", Value: proto.String("1000"),
	}
	img, _, err := fsm.FoldBatches(img, []*metadatav1.Batch{
		{RequestId: fsm.UUID{4}.Bytes(), Records: []*metadatav1.Record{{Kind: &metadatav1.Record_Config{Config: own}}}},
	}, 0)
	if err != nil {
		t.Fatal(err)
	}
	static := Static{"message.max.bytes": "3000"}
	for node, want := range map[int32]Value{1: {Value: "1000", Source: SourceBroker}, 2: {Value: "2000", Source: SourceClusterDefault}} {
		got, _ := Effective(img, static.On(node), "t", MaxMessageBytes)
		if got.Value != want.Value || got.Source != want.Source {
			t.Errorf("broker %d: %s from %d", node, got.Value, got.Source)
		}
	}
	for _, list := range Server(img, static.On(1)) {
		if list[0].Key.Name != "message.max.bytes" {
			continue
		}
		var got []string
		for _, v := range list {
			got = append(got, v.Value)
		}
		if want := []string{"1000", "2000", "3000", "1048588"}; !slices.Equal(got, want) {
			t.Errorf("chain %v, want %v", got, want)
		}
	}
}

// A topic-level key is rejected on a broker, and the error gives the broker-level name.
func TestServerKeysHaveTheirOwnNames(t *testing.T) {
	for key, want := range map[string]string{
		"retention.ms":          "is called log.retention.ms",
		"log.retention.mz":      "did you mean log.retention.ms",
		"flush.ms":              "is called log.flush.interval.ms",
		"remote.storage.enable": "only on a topic",
		"segment.ms":            "is called log.roll.ms",
		"whatever":              "not a dynamic broker config",
	} {
		if err := ValidateServer(key, "1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", key, err, want)
		}
	}
	if err := ValidateServer("log.retention.ms", "-2"); err == nil || !strings.Contains(err.Error(), "log.retention.ms") {
		t.Error(err)
	}
}
