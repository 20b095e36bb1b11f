package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// describedTopic is one topic in the output of describe.
type describedTopic struct {
	Name       string               `json:"name"`
	ID         string               `json:"id"`
	Configs    map[string]string    `json:"configs"`
	Partitions []describedPartition `json:"partitions"`
}

type describedPartition struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leader_epoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Offline     []int32 `json:"offline_replicas"`
}

func (f *finder) topicDescribe() *cobra.Command {
	return &cobra.Command{
		Use: "describe NAME...", Short: "Describe topics and their partitions", Args: atLeastOneArg,
		RunE: func(cmd *cobra.Command, names []string) error {
			if f.asOf != "" {
				return f.describeAsOf(cmd, names)
			}
			return f.kafkaReads(cmd, func(ctx context.Context, admin *kadm.Client) error {
				topics, err := admin.ListTopicsWithInternal(ctx, names...)
				if err != nil {
					return err
				}
				configs, err := topicConfigs(ctx, admin, topics)
				if err != nil {
					fmt.Fprintln(cmd.ErrOrStderr(), "warning: cannot read the topic configs:", err)
				}
				var list []describedTopic
				var failed failures
				table := describedHead()
				for _, t := range topics.Sorted() {
					if t.Err != nil {
						failed.add(t.Topic, t.Err, "")
						continue
					}
					d := describe(t, configs[t.Topic])
					list = append(list, d)
					d.addTo(&table)
				}
				return failed.report(cmd.OutOrStdout(), f.format, list, table)
			})
		},
	}
}

// topicConfigs returns each topic's config overrides, without the defaults.
func topicConfigs(ctx context.Context, admin *kadm.Client, topics kadm.TopicDetails) (map[string]map[string]string, error) {
	var names []string
	for _, t := range topics.Sorted() {
		if t.Err == nil {
			names = append(names, t.Topic)
		}
	}
	if names == nil {
		return nil, nil
	}
	results, err := admin.DescribeTopicConfigs(ctx, names...)
	if err != nil {
		return nil, err
	}
	configs := make(map[string]map[string]string)
	for _, a := range results {
		if a.Err != nil {
			return nil, fmt.Errorf("%s: %w", a.Name, a.Err)
		}
		configs[a.Name] = make(map[string]string)
		for _, c := range a.Configs {
			if c.Source.String() == "DYNAMIC_TOPIC_CONFIG" {
				configs[a.Name][c.Key] = c.MaybeValue()
			}
		}
	}
	return configs, nil
}

func describe(t kadm.TopicDetail, configs map[string]string) describedTopic {
	d := describedTopic{Name: t.Topic, ID: topicID(t.ID), Configs: configs}
	for _, p := range t.Partitions.Sorted() {
		d.Partitions = append(d.Partitions, describedPartition{
			Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, Offline: p.OfflineReplicas,
		})
	}
	return d
}

func describedHead() output.Rows {
	return output.Rows{Head: []string{"topic", "partition", "leader", "leader epoch", "replicas", "isr", "offline", "configs"}}
}

func (d describedTopic) hasFewerReplicasThan(minISR string) bool {
	n, err := strconv.Atoi(strings.TrimSpace(minISR))
	return err == nil && len(d.Partitions) > 0 && len(d.Partitions[0].Replicas) < n
}

func (d describedTopic) addTo(table *output.Rows) {
	var configs []string
	for _, key := range slices.Sorted(maps.Keys(d.Configs)) {
		config := key + "=" + d.Configs[key]
		if k, ok := topicconfig.Lookup(key); ok && k.NoEffect != "" {
			config += " (no effect)"
		} else if key == topicconfig.MinInSyncReplicas && d.hasFewerReplicasThan(d.Configs[key]) {
			config += " (capped at the replication factor)"
		}
		configs = append(configs, config)
	}
	for _, p := range d.Partitions {
		table.Add(d.Name, p.Partition, p.Leader, p.LeaderEpoch, ids(p.Replicas), ids(p.ISR), ids(p.Offline), strings.Join(configs, " "))
	}
}

// describeAsOf describes topics at the time of --as-of.
func (f *finder) describeAsOf(cmd *cobra.Command, names []string) error {
	img, err := f.publicImage(cmd)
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
			failed.fix = missing.Fix
			failed.add(name, errors.New(missing.Cause), "")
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
