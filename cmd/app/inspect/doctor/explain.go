package doctor

import (
	"context"
	"fmt"
	"sync"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// StoryEvents is the number of recent history events that an explanation considers.
const StoryEvents = 20

// Question names the subject of an explanation: a broker, or else a topic or one of its partitions.
type Question struct {
	Broker *int32
	// Topic can also name a partition as orders-0, unless a topic has that name.
	Topic     string
	Partition *int32
	// Moment is as for [inspect.Cluster.ImageAt].
	Moment string
	// NewPartitions and NewReplicas are the size with which to validate the creation of a missing topic, or -1.
	NewPartitions int32
	NewReplicas   int16
}

// Explain returns one explanation for a broker, a partition or a missing topic, and one for each partition of a topic.
func Explain(ctx context.Context, c *inspect.Cluster, q Question) (r inspect.Result[[]explain.Explanation], _ error) {
	img, err := c.ImageAt(ctx, q.Moment)
	if r.Warnings = img.Warnings; err != nil {
		return r, err
	}
	facts := explain.Facts{Image: img.Value}
	if q.Broker == nil && q.Partition == nil {
		q.Topic, q.Partition = inspect.PartitionOf(q.Topic, inspect.TopicIn(facts.Image))
	}
	topic, exists := facts.Image.TopicByName(q.Topic)
	// Doctor can take most of the time, so it runs beside the other reads.
	var doctor sync.WaitGroup
	defer doctor.Wait()
	var findings []*Finding
	if q.Moment == "" {
		doctor.Go(func() { findings = findingsFor(ctx, c, img.Value, q.Topic, exists) })
		if q.Broker != nil || exists && facts.Image.NumLeaderless() > 0 {
			facts.Live = liveDetails(ctx, c, &controllerv1.DiagnoseRequest{BrokerId: q.Broker, Topic: q.Topic})
		}
	}
	if q.Broker == nil && !exists {
		e, warnings, err := explainMissing(ctx, c, facts.Image, q)
		doctor.Wait()
		e.Prepend(explain.Facts{Findings: findings}.About(func(f *Finding) bool { return f.Topic == q.Topic }))
		return inspect.Result[[]explain.Explanation]{Value: []explain.Explanation{e}, Warnings: append(r.Warnings, warnings...)}, err
	}
	if err := addHistory(ctx, c, &facts, q); err != nil {
		return r, err
	}
	doctor.Wait()
	if facts.Findings = findings; q.Broker != nil {
		r.Value = []explain.Explanation{explain.Broker(facts, *q.Broker)}
		return r, nil
	}
	r.Value, err = ExplainPartitions(facts, topic, q.Partition)
	return r, err
}

// findingsFor runs doctor. It checks only the groups that read the topic.
func findingsFor(ctx context.Context, c *inspect.Cluster, img *fsm.Image, topic string, exists bool) []*Finding {
	var groups groupCheck
	if exists {
		groups = sampleGroups(c, topic)
	}
	r, _, _ := runChecks(ctx, c, img, groups) // it fails only without a quorum, and img has come from there
	return r.Findings()
}

func addHistory(ctx context.Context, c *inspect.Cluster, facts *explain.Facts, q Question) (err error) {
	if q.Broker != nil {
		facts.Fencings, err = c.Registrations(ctx, facts.Image, []int32{*q.Broker})
		return err
	}
	history, err := c.Events(ctx,
		inspect.UpTo(facts.Image, &quorumv1.HistoryRequest{Topic: q.Topic, PartitionId: q.Partition, Newest: StoryEvents}))
	if facts.Events = history.List; err == nil {
		facts.Fencings, err = c.Fencings(ctx, facts.Image)
	}
	return err
}

// ExplainPartitions explains one partition of a topic, or all of them if partition is nil.
func ExplainPartitions(facts explain.Facts, t *fsm.Topic, partition *int32) (list []explain.Explanation, _ error) {
	for n, p := range t.Partitions() {
		if partition == nil || *partition == n {
			list = append(list, explain.Partition(facts, t, n, p))
		}
	}
	if len(list) == 0 {
		return nil, exit.Failed("skiff topic describe "+t.Name(),
			"topic %s has %d partitions; partition %d does not exist", t.Name(), t.NumPartitions(), *partition)
	}
	return list, nil
}

// explainMissing shows the history of a topic that does not exist, and whether it could be created now.
func explainMissing(ctx context.Context, c *inspect.Cluster, img *fsm.Image, q Question) (e explain.Explanation, warnings []string, _ error) {
	topic := q.Topic
	if topic == "broker" && q.Partition != nil {
		return e, nil, exit.Usage(fmt.Sprintf("skiff explain broker %d", *q.Partition), "there is no topic named \"broker\"")
	}
	e = explain.Explanation{Subject: topic, State: "does not exist", Because: []string{}, Needs: []string{}}
	history, err := c.Events(ctx, inspect.UpTo(img, &quorumv1.HistoryRequest{Topic: topic, Newest: StoryEvents}))
	if err != nil {
		return e, nil, err
	}
	e.Story = explain.Topic(history.List, topic)
	if q.Moment != "" {
		return e, nil, nil
	}
	warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
		groups, err := admin.ListGroups(ctx)
		if _, ok := groups[topic]; ok {
			e.Needs = append(e.Needs, "a consumer group has this name: skiff explain group "+topic)
		} else if err != nil {
			e.Needs = append(e.Needs,
				"could not check for a consumer group with this name, because a broker did not respond: skiff group list")
		}
		results, err := admin.ValidateCreateTopics(ctx, q.NewPartitions, q.NewReplicas, nil, topic)
		if err != nil {
			return err
		}
		for _, a := range results {
			if a.Err == nil {
				e.Needs = append(e.Needs, fmt.Sprintf("it can be created with %d partitions and %d replicas: skiff topic create %s",
					a.NumPartitions, a.ReplicationFactor, topic))
				continue
			}
			e.Because = append(e.Because, fmt.Sprintf("it cannot be created: %s", advice.KafkaMessage(a.Err, a.ErrMessage)))
		}
		return nil
	})
	return e, warnings, err
}

// liveDetails fetches the details that only the active controller has. It returns nil if there is no such controller or
// if it does not respond: an explanation must work then, too.
func liveDetails(ctx context.Context, c *inspect.Cluster, req *controllerv1.DiagnoseRequest) *controllerv1.DiagnoseResponse {
	ctx, cancel := inspect.WithCatchUpTimeout(ctx, c.Config().Timeout)
	defer cancel()
	resp, err := c.QuorumClient().Diagnose(ctx, req)
	if err != nil {
		return nil
	}
	return resp
}

// ExplainGroup adds the findings of doctor to the diagnosis of a group. Without access to the quorum there are none.
func ExplainGroup(ctx context.Context, c *inspect.Cluster, g lag.Group, e *explain.Explanation) {
	if r, status, err := runChecks(ctx, c, nil, nil); err == nil && status.Reference() != nil {
		e.Prepend(explain.Facts{Findings: r.Findings()}.AboutGroup(g.Group, g.Coordinator))
	}
}
