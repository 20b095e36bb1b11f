package command

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
)

// missingAsOf returns the error for a topic that did not exist at the time of --as-of.
func missingAsOf(img *fsm.Image, topic string) *config.ExitError {
	return config.Failed("`skiff history "+topic+"` shows when the topic existed; pass one of its offsets or times to --as-of",
		"topic %s did not exist at that time (metadata offset %d)", topic, img.AppliedOffset())
}

// listAsOf lists the topics at the time of --as-of, from the quorum's history.
func (f *finder) listAsOf(cmd *cobra.Command) error {
	img, err := f.image(cmd)
	if err != nil {
		return err
	}
	list := []topicSummary{}
	for t := range img.Topics() {
		list = append(list, summariseAsOf(t))
	}
	return output.Print(cmd.OutOrStdout(), f.format, list, topicTable(list))
}

func summariseAsOf(t *fsm.Topic) topicSummary {
	s := topicSummary{Name: t.Name(), ID: idText(t), Partitions: int(t.NumPartitions())}
	for _, p := range t.Partitions() {
		s.Replicas = max(s.Replicas, len(p.Replicas))
		if len(p.ISR) < len(p.Replicas) {
			s.UnderReplicated++
		}
		if p.Leader < 0 {
			s.Leaderless++
		}
	}
	return s
}

// idText formats a topic id as Kafka's tools do.
func idText(t *fsm.Topic) string { return t.ID().String() }

// describeAsOf describes topics at the time of --as-of.
func (f *finder) describeAsOf(cmd *cobra.Command, names []string) error {
	img, err := f.image(cmd)
	if err != nil {
		return err
	}
	var list []describedTopic
	var failed failures
	table := describedHead()
	for _, name := range names {
		t, ok := img.TopicByName(name)
		if !ok {
			missing := missingAsOf(img, name)
			failed.texts, failed.fix = append(failed.texts, missing.Cause), missing.Fix
			continue
		}
		d := describedAsOf(img, t)
		list = append(list, d)
		d.addTo(&table)
	}
	return failed.report(cmd.OutOrStdout(), f.format, list, table)
}

func describedAsOf(img *fsm.Image, t *fsm.Topic) describedTopic {
	d := describedTopic{Name: t.Name(), ID: idText(t), Configs: make(map[string]string)}
	for _, c := range img.Configs(fsm.TopicResource(t.Name())) {
		d.Configs[c.Key] = c.Value
	}
	for n, p := range t.Partitions() {
		d.Partitions = append(d.Partitions, describedPartition{
			Partition: n, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, Offline: offlineReplicas(img, p),
		})
	}
	return d
}

// offlineReplicas returns the replicas on fenced or unregistered brokers.
func offlineReplicas(img *fsm.Image, p fsm.Partition) []int32 {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool {
		b, ok := img.Broker(id)
		return ok && !b.Fenced
	})
}
