package brokerd

import (
	"strconv"

	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/series"
)

// The metrics of consumer lag. Those that begin with kafka_ have the names and labels of kafka_exporter.
var (
	groupLag = describe("kafka_consumergroup_lag",
		"High watermark minus the committed offset, as in kafka-consumer-groups.sh. It is absent while it is unknown.",
		"consumergroup", "topic", "partition")
	groupOffset = describe("kafka_consumergroup_current_offset", "Offset that a group has committed.",
		"consumergroup", "topic", "partition")
	groupMembers = describe("kafka_consumergroup_members", "Members of a group that has committed offsets.",
		"consumergroup")
	groupLagSum = describe("kafka_consumergroup_lag_sum",
		"Lag of a group in all partitions of a topic, in records. It is absent while the lag of one partition is unknown.",
		"consumergroup", "topic")
	groupLagSeconds = describe("skiff_consumergroup_lag_seconds",
		"Age of the oldest record that a group has not committed, by its timestamp, or 0. It is absent while it is unknown.",
		"consumergroup", "topic")
	groupLagUnknown = describe("skiff_consumergroup_lag_unknown_partitions",
		"Partitions in which the lag of a group is unknown, because they have no leader or it did not respond.",
		"consumergroup", "topic")
)

func (out sink) lag(report lag.Report) {
	seen := map[string]bool{}
	for _, t := range report.Topics {
		group := series.Label(t.Group)
		if !seen[group] {
			seen[group] = true
			out.gauge(groupMembers, float64(t.Members), group)
		}
		out.topicLag(group, t)
	}
	if report.Counts[series.InOther] > 0 {
		out.lagSum(report.Other, series.Other, series.Other)
		if report.Other.Unknown == 0 {
			out.gauge(groupLag, float64(report.Other.Records), series.Other, series.Other, series.AllPartitions)
		}
	}
	out.limited("lag", report.Counts)
}

func (out sink) topicLag(group string, t *lag.Topic) {
	out.lagSum(t.Sum, group, t.Topic)
	if t.AgeKnown {
		out.gauge(groupLagSeconds, t.Age.Seconds(), group, t.Topic)
	}
	if t.Detail == series.ByPartition {
		for _, p := range t.Partitions {
			partition := strconv.Itoa(int(p.Number))
			out.gauge(groupOffset, float64(p.Committed), group, t.Topic, partition)
			if p.Known {
				out.gauge(groupLag, float64(p.Records), group, t.Topic, partition)
			}
		}
		return
	}
	committed := 0.0
	for _, p := range t.Partitions {
		committed += float64(p.Committed)
	}
	out.gauge(groupOffset, committed, group, t.Topic, series.AllPartitions)
	if t.Unknown == 0 {
		out.gauge(groupLag, float64(t.Records), group, t.Topic, series.AllPartitions)
	}
}

func (out sink) lagSum(sum lag.Sum, group, topic string) {
	out.gauge(groupLagUnknown, float64(sum.Unknown), group, topic)
	if sum.Unknown == 0 {
		out.gauge(groupLagSum, float64(sum.Records), group, topic)
	}
}
