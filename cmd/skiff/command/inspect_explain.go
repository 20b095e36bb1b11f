package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/inspect/explain"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// storyEvents is the number of recent history events that an explanation considers.
const storyEvents = 20

// fencingEvents is the number of broker events that are searched for the reason of a fencing.
const fencingEvents = 5000

func explainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain TOPIC[-PARTITION] | broker ID",
		Short: "Explain the state of a topic, partition or broker, and how to fix it",
		Long: `Explain why a partition has its current leader and ISR, why a broker is fenced, or why a topic
cannot be created. The output also shows what must happen for that state to change.

Exits with 10 if the topic, partition or broker is unhealthy.`,
		Example: "  skiff explain orders-3\n  skiff explain broker 2\n  skiff explain orders --partitions 6 --replication-factor 3\n  skiff explain orders-3 --as-of 15m",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exit.Usage("specify TOPIC, TOPIC-PARTITION or broker ID", "missing argument")
			}
			_, err := historyRequest(args, "", "") // explain accepts the same arguments as history
			return err
		},
	}
	f := addFinder(cmd)
	f.asOfFlag(cmd)
	wanted := newTopicSize{partitions: -1, replicas: -1}
	cmd.Flags().Int32Var(&wanted.partitions, "partitions", wanted.partitions, "if the topic does not exist, check creating it with this many partitions; -1 uses the cluster's default")
	cmd.Flags().Int16Var(&wanted.replicas, "replication-factor", wanted.replicas, "if the topic does not exist, check creating it with this many replicas; -1 uses the cluster's default")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, cancel := f.withTimeout(cmd)
		defer cancel()
		list, err := f.explain(ctx, args, wanted)
		if err != nil {
			return err
		}
		return printExplanations(cmd, f.format, list)
	}
	return cmd
}

// newTopicSize is the size with which explain validates the creation of a missing topic.
type newTopicSize struct {
	partitions int32
	replicas   int16
}

func (f *finder) explain(ctx context.Context, args []string, wanted newTopicSize) ([]explain.Explanation, error) {
	img, err := f.publicImageIn(ctx)
	if err != nil {
		return nil, err
	}
	if len(args) == 2 {
		id, err := parseBroker(args[1])
		if err != nil {
			return nil, err
		}
		facts := explain.Facts{Image: img, Live: f.diagnose(ctx, &controllerv1.DiagnoseRequest{BrokerId: &id})}
		facts.Faults = f.faults(ctx, img)
		if facts.Fencings, err = f.fencings(ctx, img, []int32{id}); err != nil {
			return nil, err
		}
		return []explain.Explanation{explain.Broker(facts, id)}, nil
	}
	topic, partition, err := parseSubject(args[0])
	if err != nil {
		return nil, err
	}
	if partition == nil {
		topic, partition = partitionOf(topic, topicIn(img))
	}
	t, ok := img.TopicByName(topic)
	if !ok && topic == "broker" && partition != nil {
		return nil, exit.Usage(fmt.Sprintf("skiff explain broker %d", *partition), "there is no topic named \"broker\"")
	}
	if !ok {
		e, err := f.explainMissing(ctx, img, topic, wanted)
		return []explain.Explanation{e}, err
	}
	return f.explainTopic(ctx, img, t, partition)
}

// explainTopic explains one partition, or all of them if partition is nil.
func (f *finder) explainTopic(ctx context.Context, img *fsm.Image, t *fsm.Topic, partition *int32) ([]explain.Explanation, error) {
	facts := explain.Facts{Image: img, Faults: f.faults(ctx, img)}
	if img.NumLeaderless() > 0 {
		facts.Live = f.diagnose(ctx, &controllerv1.DiagnoseRequest{Topic: t.Name()})
	}
	var err error
	req := f.upTo(img, &quorumv1.HistoryRequest{Topic: t.Name(), PartitionId: partition, Newest: storyEvents})
	history, err := f.history(ctx, req)
	if err != nil {
		return nil, err
	}
	facts.Events = history.events
	if facts.Fencings, err = f.fencings(ctx, img, fencedBrokers(img)); err != nil {
		return nil, err
	}
	var list []explain.Explanation
	for n, p := range t.Partitions() {
		if partition == nil || *partition == n {
			list = append(list, explain.Partition(facts, t, n, p))
		}
	}
	if len(list) == 0 {
		return nil, exit.Failed("skiff topic describe "+t.Name(), "topic %s has %d partitions; partition %d does not exist", t.Name(), t.NumPartitions(), *partition)
	}
	return list, nil
}

func fencedBrokers(img *fsm.Image) []int32 {
	var ids []int32
	for b := range img.Brokers() {
		if b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// fencings returns the registration and fencing events of the brokers, using a single history request.
func (f *finder) fencings(ctx context.Context, img *fsm.Image, ids []int32) ([]*quorumv1.HistoryEvent, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	history, err := f.history(ctx, f.upTo(img, &quorumv1.HistoryRequest{BrokerIds: ids, Registrations: true, Newest: fencingEvents}))
	return history.events, err
}

// upTo limits a history request to the events that the image includes.
func (f *finder) upTo(img *fsm.Image, req *quorumv1.HistoryRequest) *quorumv1.HistoryRequest {
	req.Until = &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: img.AppliedOffset()}}
	return req
}

// explainMissing shows the history of a topic that does not exist, and whether it could be created now.
func (f *finder) explainMissing(ctx context.Context, img *fsm.Image, topic string, wanted newTopicSize) (explain.Explanation, error) {
	e := explain.Explanation{Subject: topic, State: "does not exist", Because: []string{}, Needs: []string{}}
	history, err := f.history(ctx, f.upTo(img, &quorumv1.HistoryRequest{Topic: topic, Newest: storyEvents}))
	if err != nil {
		return e, err
	}
	e.Story = explain.Topic(history.events, topic)
	if f.asOf != "" {
		return e, nil
	}
	return e, f.kafkaWith(ctx, func(ctx context.Context, admin *kadm.Client) error {
		groups, err := admin.ListGroups(ctx)
		if _, ok := groups[topic]; ok {
			e.Needs = append(e.Needs, "a consumer group has this name: skiff group describe "+topic)
		} else if err != nil {
			e.Needs = append(e.Needs, "could not check for a consumer group with this name, because a broker did not respond: skiff group list")
		}
		results, err := admin.ValidateCreateTopics(ctx, wanted.partitions, wanted.replicas, nil, topic)
		if err != nil {
			return err
		}
		for _, a := range results {
			if a.Err == nil {
				e.Needs = append(e.Needs, fmt.Sprintf("it can be created with %d partitions and %d replicas: skiff topic create %s", a.NumPartitions, a.ReplicationFactor, topic))
				continue
			}
			e.Because = append(e.Because, fmt.Sprintf("it cannot be created: %s", kafkaError(a.Err, a.ErrMessage)))
		}
		return nil
	})
}

// printExplanations prints the list, and returns exit code 10 if any subject is unhealthy.
func printExplanations(cmd *cobra.Command, format output.Format, list []explain.Explanation) error {
	var table output.Rows
	unhealthy := ""
	for _, e := range list {
		table.Add(e.Subject, e.State)
		for _, part := range []struct {
			name  string
			lines []string
		}{{"because", e.Because}, {"needs", e.Needs}, {"history", e.Story}} {
			for _, line := range part.lines {
				table.Add("  "+part.name, line)
			}
		}
		if !e.Healthy && unhealthy == "" {
			unhealthy = e.Subject
		}
	}
	if err := output.Print(cmd.OutOrStdout(), format, list, table); err != nil {
		return err
	}
	if unhealthy != "" {
		return &exit.Error{Code: exit.CodeUnhealthy, Cause: unhealthy + " is unhealthy"}
	}
	return nil
}

// diagnose fetches the details that only the active controller has. It returns nil if there is no such controller or if
// it is of an older version: explain must work then, too.
func (f *finder) diagnose(ctx context.Context, req *controllerv1.DiagnoseRequest) *controllerv1.DiagnoseResponse {
	if f.asOf != "" {
		return nil
	}
	c, _, err := f.quorum(ctx)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := f.withCatchUpTimeout(ctx)
	defer cancel()
	resp, err := c.Diagnose(ctx, req)
	if err != nil {
		return nil
	}
	return resp
}

// faults returns what doctor finds wrong with brokers and links. Like diagnose, it returns nil if it cannot know.
func (f *finder) faults(ctx context.Context, img *fsm.Image) []explain.Fault {
	if f.asOf != "" {
		return nil
	}
	c, controllers, err := f.quorum(ctx)
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, f.timeout/3)
	defer cancel()
	status := inspectQuorum(ctx, c, controllers, f.timeout/20)
	if known := status.reference(); known == nil || !known.Active {
		return nil
	}
	s, err := f.surveyBrokers(ctx, c, status, img)
	if err != nil {
		fmt.Fprintln(f.stderr, "warning: cannot check the brokers:", client.Reason(err))
		return nil
	}
	return s.faults()
}

// faults converts the causes for package explain.
func (s *brokerSurvey) faults() (list []explain.Fault) {
	for _, p := range s.causes() {
		fault := explain.Fault{Cause: p.Cause, Fix: p.Fix, Broker: p.Brokers[0], Leader: fsm.NoLeader}
		if len(p.Brokers) == 1 {
			// The history explains a fenced broker, but has nothing on disks, certificates and links.
			if b := s.broker(fault.Broker); !b.Fenced || b.health.GetExitError() != "" || !slices.Contains([]problemKind{problemNodeDown, problemNotReady, problemRefused}, p.Kind) {
				list = append(list, fault)
			}
			continue
		}
		for _, follower := range slices.Delete(slices.Clone(p.Brokers), 1, 2) {
			fault.Broker, fault.Leader = follower, p.Brokers[1]
			list = append(list, fault)
		}
	}
	return list
}
