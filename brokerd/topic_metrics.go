package brokerd

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm"
)

// Metrics by topic. Those that begin with kafka_topic_ have the names and labels of kafka_exporter.
var (
	topicBytesIn = describe("skiff_broker_topic_bytes_in_total", "Record bytes accepted from producers, by topic.",
		"topic")
	topicMessagesIn = describe("skiff_broker_topic_messages_in_total", "Records accepted from producers, by topic.",
		"topic")
	topicBytesOut = describe("skiff_broker_topic_bytes_out_total", "Record bytes returned to consumers, by topic.",
		"topic")
	logSize = describe("kafka_log_log_size", "Size of a replica's log in bytes, by topic and partition.",
		"topic", "partition")
	topicPartitions = describe("kafka_topic_partitions",
		"Number of partitions of a topic. The leader of partition 0 reports it.", "topic")
	logEnd = describe("kafka_topic_partition_current_offset",
		"High watermark of a partition that this broker leads.", "topic", "partition")
	logStart = describe("kafka_topic_partition_oldest_offset",
		"Log start offset of a partition that this broker leads.", "topic", "partition")

	topicsOverLimit = describe("skiff_broker_metrics_topics_over_limit",
		"Topics that have no series of their own because of admin.metrics.topics.max, by family: traffic, log (sizes and offsets) or lag.", "family")
	partitionsOverLimit = describe("skiff_broker_metrics_topics_without_partitions",
		"Topics that have no series by partition because of admin.metrics.partitions.max, by family: log (sizes and offsets) or lag.", "family")
)

func (out sink) limited(family string, counts series.Counts) {
	out.gauge(topicsOverLimit, float64(counts[series.InOther]), family)
	out.gauge(partitionsOverLimit, float64(counts[series.ByTopic]), family)
}

func (out sink) traffic(byTopic map[string]kafka.Traffic, inOther int) {
	for topic, t := range byTopic {
		out.counter(topicBytesIn, float64(t.BytesIn), topic)
		out.counter(topicMessagesIn, float64(t.MessagesIn), topic)
		out.counter(topicBytesOut, float64(t.BytesOut), topic)
	}
	out.gauge(topicsOverLimit, float64(inOther), "traffic")
}

// topicSize holds the sizes of this broker's replicas of a topic.
type topicSize struct {
	total       int64
	byPartition map[int32]int64
}

// sizesOf sums by name. Two logs can briefly share one while a topic is re-created, and a duplicate series would fail
// the whole scrape.
func sizesOf(dirs []replica.LogDir) map[string]*topicSize {
	sizes := map[string]*topicSize{}
	for _, dir := range dirs {
		for _, r := range dir.Replicas {
			t := sizes[r.Topic]
			if t == nil {
				t = &topicSize{byPartition: map[int32]int64{}}
				sizes[r.Topic] = t
			}
			t.total += r.SizeBytes
			t.byPartition[r.ID.Partition] += r.SizeBytes
		}
	}
	return sizes
}

// chooseTopics decides which of this broker's topics get series for sizes and offsets. It prefers large ones.
func (c *Collector) chooseTopics(sizes map[string]*topicSize) map[string]series.Detail {
	candidates := make([]series.Candidate[string], 0, len(sizes))
	for name, t := range sizes {
		candidates = append(candidates,
			series.Candidate[string]{Key: name, Partitions: len(t.byPartition), Idle: t.total == 0})
	}
	slices.SortFunc(candidates, func(a, b series.Candidate[string]) int {
		return cmp.Or(cmp.Compare(sizes[b.Key].total, sizes[a.Key].total), cmp.Compare(a.Key, b.Key))
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics.Limits = c.broker.cfg.Series
	return c.topics.Choose(candidates)
}

func (out sink) sizes(sizes map[string]*topicSize, details map[string]series.Detail) {
	var counts series.Counts
	var other int64
	for name, t := range sizes {
		counts[details[name]]++
		switch details[name] {
		case series.InOther:
			other += t.total
		case series.ByTopic:
			out.gauge(logSize, float64(t.total), name, series.AllPartitions)
		case series.ByPartition:
			for partition, size := range t.byPartition {
				out.gauge(logSize, float64(size), name, strconv.Itoa(int(partition)))
			}
		}
	}
	if counts[series.InOther] > 0 {
		out.gauge(logSize, float64(other), series.Other, series.AllPartitions)
	}
	out.limited("log", counts)
}

// offsets has no sums. A sum would jump when a leader moves, and dashboards would show that as traffic.
func (out sink) offsets(img *fsm.Image, led []replica.Led, details map[string]series.Detail) {
	for _, p := range led {
		t, ok := img.TopicByName(p.Topic)
		if !ok || t.ID() != p.ID.Topic || details[p.Topic] == series.InOther {
			continue
		}
		if p.ID.Partition == 0 {
			out.gauge(topicPartitions, float64(t.NumPartitions()), p.Topic)
		}
		if details[p.Topic] == series.ByPartition {
			partition := strconv.Itoa(int(p.ID.Partition))
			out.gauge(logStart, float64(p.Start), p.Topic, partition)
			if p.HighWatermark >= 0 {
				out.gauge(logEnd, float64(p.HighWatermark), p.Topic, partition)
			}
		}
	}
}
