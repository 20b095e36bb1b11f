package topicconfig

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

// The effective configs of a topic that sets none, in several releases of Kafka.
const (
	kafkaCommon = `cleanup.policy=delete compression.type=producer delete.retention.ms=86400000 file.delete.delay.ms=60000
		flush.messages=MAX flush.ms=MAX follower.replication.throttled.replicas= index.interval.bytes=4096
		leader.replication.throttled.replicas= max.compaction.lag.ms=MAX max.message.bytes=1048588
		message.timestamp.type=CreateTime min.cleanable.dirty.ratio=0.5 min.compaction.lag.ms=0 min.insync.replicas=1
		preallocate=false retention.bytes=-1 retention.ms=604800000 segment.bytes=1073741824 segment.index.bytes=10485760
		segment.jitter.ms=0 segment.ms=604800000 unclean.leader.election.enable=false `
	kafkaTiered = "local.retention.bytes=-2 local.retention.ms=-2 remote.storage.enable=false "

	kafka28 = kafkaCommon + `message.downconversion.enable=true message.format.version=2.8-IV1
		message.timestamp.difference.max.ms=MAX `
	kafka36 = kafka28 + kafkaTiered + "message.timestamp.after.max.ms=MAX message.timestamp.before.max.ms=MAX "
	kafka4  = kafkaCommon + kafkaTiered + `compression.gzip.level=-1 compression.lz4.level=9 compression.zstd.level=3
		message.timestamp.after.max.ms=3600000 message.timestamp.before.max.ms=MAX remote.log.copy.disable=false
		remote.log.delete.on.disable=false `
)

// pairs parses KEY=VALUE words. A later one wins.
func pairs(text string) map[string]string {
	m := map[string]string{}
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, "MAX", unlimited)) {
		key, value, _ := strings.Cut(word, "=")
		m[key] = value
	}
	return m
}

func TestFromSourceKeepsTheBehaviourOfTheSource(t *testing.T) {
	const after, before = "message.timestamp.after.max.ms=", "message.timestamp.before.max.ms="
	for name, c := range map[string]struct{ source, here, want, notes string }{
		"2.8":                     {source: kafka28, want: after + "MAX"},
		"3.6":                     {source: kafka36, want: after + "MAX"},
		"4":                       {source: kafka4},
		"one limit in 2.8":        {source: kafka28 + "message.timestamp.difference.max.ms=5", want: after + "5 " + before + "5"},
		"both kinds in 3.6":       {source: kafka36 + "message.timestamp.difference.max.ms=5 " + after + "7", want: after + "7 " + before + "5"},
		"log.retention.hours=720": {source: kafka4 + "retention.ms=2592000000", want: "retention.ms=2592000000"},
		"another default here":    {source: kafka4, here: "retention.ms=1000", want: "retention.ms=604800000"},
		"durable here":            {source: kafka4 + "flush.ms=100", here: "flush.messages=1 flush.ms=10"},
		"durable there":           {source: kafka4 + "flush.messages=1", want: "flush.messages=1"},
		"local keys": {source: kafka4 + `min.insync.replicas=2 unclean.leader.election.enable=true
			leader.replication.throttled.replicas=* remote.storage.enable=true`},
		"unknown and invalid": {
			source: kafka4 + "confluent.placement.constraints=x retention.ms=soon segment.bytes=14",
			want:   "segment.bytes=1048576", notes: "[confluent.placement.constraints retention.ms] [segment.bytes]",
		},
	} {
		got := FromSource(pairs(c.source), func(name string) string {
			if value, ok := pairs(c.here)[name]; ok {
				return value
			}
			key, _ := Lookup(name)
			return key.Default
		})
		notes := strings.TrimPrefix(fmt.Sprint(got.LeftOut, got.Raised), "[] []")
		if !maps.Equal(got.Configs, pairs(c.want)) || notes != c.notes {
			t.Errorf("%s: got %v %s, want %v %s", name, got.Configs, notes, pairs(c.want), c.notes)
		}
	}
}

func TestChangesRemovesOnlyKeysThatAreNotLocal(t *testing.T) {
	var has []fsm.ConfigEntry
	for key, value := range pairs("retention.ms=1 segment.ms=2 cleanup.policy=compact min.insync.replicas=2 flush.ms=9") {
		has = append(has, fsm.ConfigEntry{Key: key, Value: value})
	}
	got := Translation{Configs: pairs("retention.ms=1 segment.ms=3 flush.messages=1")}.Changes(has)
	if want := []string{"cleanup.policy", "flush.messages", "segment.ms"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
