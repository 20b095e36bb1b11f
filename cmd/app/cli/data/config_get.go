package data

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func configGet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "get topic NAME|group ID|broker ID|cluster [KEY...]",
		Short: "Show the effective configs of a topic, a group, a broker or the cluster",
		Args: func(_ *cobra.Command, args []string) error {
			_, err := parseTarget(args)
			return err
		},
		Example: "  skiff config get topic orders\n  skiff config get broker 1 log.retention.ms\n  skiff config get cluster",
	}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := parseTarget(args)
		if err != nil {
			return err
		}
		if s.AsOf != "" {
			return configAsOf(s, cmd, target)
		}
		return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
			var described kadm.ResourceConfig
			if err := admin.ReadCurrent(ctx, func() (err error) {
				described, err = target.describe(ctx, admin)
				return err
			}); err != nil {
				return err
			}
			if described.Err != nil {
				return exit.Failed(advice.ForError(described.Err), "%s: %s",
					target, advice.KafkaMessage(described.Err, described.ErrMessage))
			}
			return printConfigs(s, cmd, target, inspect.ConfigValuesOf(described))
		})
	}
	return s.AsOfFlag(cmd)
}

// printConfigs prints the requested keys, or all keys if none were requested.
func printConfigs(s *session.Session, cmd *cobra.Command, target configTarget, values []inspect.ConfigValue) error {
	for _, key := range target.rest {
		if !target.lookup(key) && !slices.ContainsFunc(values, func(v inspect.ConfigValue) bool { return v.Key == key }) {
			return target.unknownKey(key)
		}
	}
	wanted := []inspect.ConfigValue{}
	table := output.Rows{Head: []string{"key", "value", "source"}}
	for _, v := range values {
		if len(target.rest) > 0 && !slices.Contains(target.rest, v.Key) {
			continue
		}
		wanted = append(wanted, v)
		AddConfigRow(&table, s.Format, v)
	}
	return output.Print(cmd.OutOrStdout(), s.Format, wanted, table)
}

// configValueMax is the longest value that the default table shows in its row. It fits any number.
const configValueMax = 20

// AddConfigRow puts a long value below its row, so that one list of listeners does not widen the whole table.
func AddConfigRow(table *output.Rows, format output.Format, v inspect.ConfigValue) {
	if format == output.Wide || len(v.Value) <= configValueMax {
		table.Add(v.Key, v.Value, v.Source)
		return
	}
	table.Add(v.Key, "(below)", v.Source)
	table.Note(v.Value)
}

// configAsOf prints the dynamic configs at the time of --as-of. The history does not record the brokers' files.
func configAsOf(s *session.Session, cmd *cobra.Command, target configTarget) error {
	img, err := s.Image(cmd)
	if err != nil {
		return err
	}
	_, ok := img.TopicByName(target.name)
	if !ok && target.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC {
		return session.MissingAsOf(img, target.name)
	}
	values := inspect.DynamicConfigs(img, target.resource())
	fmt.Fprintln(cmd.ErrOrStderr(),
		"showing dynamic configs only; defaults and values from broker files are not in the history")
	return printConfigs(s, cmd, target, values)
}

// describe sends DescribeConfigs for the resource.
func (t configTarget) describe(ctx context.Context, admin *inspect.Admin) (kadm.ResourceConfig, error) {
	var results kadm.ResourceConfigs
	var err error
	switch {
	case t.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC:
		results, err = admin.DescribeTopicConfigs(ctx, t.name)
	case t.resource() == fsm.GroupResource(t.name):
		results, err = describeGroupConfigs(ctx, admin.Kafka, t.name)
	case t.name == "":
		results, err = admin.DescribeBrokerConfigs(ctx)
	default:
		results, err = describeBrokerConfigs(ctx, admin.Client, t.name)
	}
	if err != nil {
		return kadm.ResourceConfig{}, err
	}
	if len(results) != 1 {
		return kadm.ResourceConfig{}, fmt.Errorf("got %d results for %s, want 1", len(results), t)
	}
	return results[0], nil
}

// describeGroupConfigs is like kadm's DescribeTopicConfigs for a group.
func describeGroupConfigs(ctx context.Context, cl kmsg.Requestor, id string) (results kadm.ResourceConfigs, _ error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: id}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		result := kadm.ResourceConfig{Name: r.ResourceName, Err: kerr.ErrorForCode(r.ErrorCode)}
		for _, c := range r.Configs {
			result.Configs = append(result.Configs, kadm.Config{Key: c.Name, Value: c.Value, Source: c.Source})
		}
		results = append(results, result)
	}
	return results, nil
}

// describeBrokerConfigs queries the broker itself, because the result includes values from its local file.
func describeBrokerConfigs(ctx context.Context, admin *kadm.Client, name string) (kadm.ResourceConfigs, error) {
	id, err := session.ParseBroker(name)
	if err != nil {
		return nil, err
	}
	served, err := admin.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(served.Brokers.NodeIDs(), id) {
		return nil, exit.Failed("check `skiff broker list`; `skiff config get cluster` shows the cluster-wide values",
			"broker %d is not up, so its configuration cannot be read", id)
	}
	return admin.DescribeBrokerConfigs(ctx, id)
}
