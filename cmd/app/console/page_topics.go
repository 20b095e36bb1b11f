package console

import (
	"cmp"
	"context"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/fsm"
)

type topicsData struct {
	Verdict verdict
	// Filter and Sort are the parameters q and sort.
	Filter, Sort string
	Rows         []topicRow
	Pager        pager
	Measurement  measurement
}

type topicRow struct {
	past.TopicSummary
	Internal bool
	// Mirror is the mirror that the topic follows, or empty.
	Mirror   string
	Replicas int
	// Sizes has only what the brokers have reported.
	Sizes inspect.ListedTopic
	In    rate
}

func topicRowOf(img *fsm.Image, t past.TopicSummary, sizes inspect.ListedTopic) topicRow {
	first, _ := t.Topic.Partition(0)
	return topicRow{
		TopicSummary: t, Internal: isInternal(t.Name), Mirror: img.MirrorOf(t.Name),
		Replicas: len(first.Replicas) - len(first.Adding), Sizes: sizes,
	}
}

func (c *Console) topicsPage(r *request) (*view, error) {
	measured := measureTopics(r, c.cluster)
	c.awaitAdvice(r)
	sizes := measured.Value.Value
	data := topicsData{
		Verdict: c.currentVerdict(r, c.past.ClusterVerdict(r.moment)), Filter: r.filter(), Sort: r.FormValue("sort"),
		Measurement: measurementOf("Sizes and traffic", measured),
	}
	topics := slices.DeleteFunc(slices.Clone(r.moment.Summary().Topics), func(t past.TopicSummary) bool { return !matches(t.Name, data.Filter) })
	if r.wantsJSON() {
		twin := []inspect.ListedTopic{}
		for _, t := range topics {
			listed, known := inspect.TopicOf(r.Image, t.Topic).Listed(), sizes[t.Topic.ID()]
			listed.SizeBytes, listed.DiskBytes = known.SizeBytes, known.DiskBytes
			twin = append(twin, listed)
		}
		return &view{JSON: twin}, nil
	}
	slices.SortStableFunc(topics, func(a, b past.TopicSummary) int {
		switch data.Sort {
		case "size":
			return cmp.Compare(integer(sizes[b.Topic.ID()].SizeBytes), integer(sizes[a.Topic.ID()].SizeBytes))
		case "partitions":
			return b.Partitions - a.Partitions
		}
		_, worstA := a.Worst()
		_, worstB := b.Worst()
		return cmp.Or(cmp.Compare(worstB, worstA), falseFirst(isInternal(a.Name), isInternal(b.Name)))
	})
	topics, data.Pager = paginate(r, topics, rowsMax)
	for _, t := range topics {
		row := topicRowOf(r.Image, t, sizes[t.Topic.ID()])
		if !r.Past {
			row.In = rate(c.traffic.Topic(t.Topic.ID()).RecordsIn)
		}
		data.Rows = append(data.Rows, row)
	}
	return &view{Title: "Topics", Data: data}, nil
}

// measureTopics reads the sizes of all topics, because the list can be sorted by them.
func measureTopics(r *request, cluster *inspect.Cluster) part[inspect.Result[map[fsm.UUID]inspect.ListedTopic]] {
	img := r.Image
	return fetch(r, "topics", measureAge(replicasIn(img)), func(ctx context.Context) (result inspect.Result[map[fsm.UUID]inspect.ListedTopic], err error) {
		var topics []inspect.Topic
		var ids []fsm.UUID
		for t := range img.Topics() {
			topics, ids = append(topics, inspect.TopicOf(img, t)), append(ids, t.ID())
		}
		result.Value = map[fsm.UUID]inspect.ListedTopic{}
		result.Warnings, err = cluster.MeasureSizes(ctx, img, topics)
		for i, t := range topics {
			result.Value[ids[i]] = t.Listed()
		}
		return result, err
	})()
}

func isInternal(topic string) bool {
	return topic == fsm.OffsetsTopic || topic == fsm.TransactionsTopic
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// thenOrNow completes a sentence about something that does not exist.
func thenOrNow(r *request) string {
	if r.Past {
		return " at this moment"
	}
	return ""
}
