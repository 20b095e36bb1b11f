package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// configVerbs returns the subcommands of `skiff config` that act on a running cluster.
func configVerbs() []*cobra.Command {
	return []*cobra.Command{configGet(), configChange("set", "KEY=VALUE..."), configChange("unset", "KEY...")}
}

// configTarget is a config resource: a topic, a broker, or the cluster-wide defaults.
type configTarget struct {
	kind metadatav1.ConfigResourceType
	name string
	// rest holds the arguments after the resource.
	rest []string
}

// parseTarget reads "topic NAME ...", "broker ID ..." or "cluster ...".
func parseTarget(args []string) (configTarget, error) {
	const usage = "specify topic NAME, broker ID or cluster"
	if len(args) == 0 {
		return configTarget{}, config.Usage(usage, "missing resource")
	}
	if slices.Contains(args, "") {
		return configTarget{}, config.Usage("is a shell variable unset?", "an argument is empty")
	}
	broker := metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER
	switch {
	case args[0] == "cluster":
		return configTarget{kind: broker, rest: args[1:]}, nil
	case len(args) < 2:
		return configTarget{}, config.Usage(usage, "missing name or id after %s", args[0])
	case args[0] == "topic":
		return configTarget{kind: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC, name: args[1], rest: args[2:]}, nil
	case args[0] == "broker":
		if _, err := parseBroker(args[1]); err != nil {
			return configTarget{}, err
		}
		return configTarget{kind: broker, name: args[1], rest: args[2:]}, nil
	}
	return configTarget{}, config.Usage(usage, "unknown resource type %q", args[0])
}

func (t configTarget) String() string {
	switch {
	case t.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC:
		return "topic " + t.name
	case t.name == "":
		return "cluster"
	}
	return "broker " + t.name
}

// configValue is one key in the output of get.
type configValue struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

func configGet() *cobra.Command {
	cmd := &cobra.Command{
		Use: "get topic NAME|broker ID|cluster [KEY...]", Short: "Show the effective configs of a topic, a broker or the cluster",
		Args: func(_ *cobra.Command, args []string) error {
			_, err := parseTarget(args)
			return err
		},
		Example: "  skiff config get topic orders\n  skiff config get broker 1 log.retention.ms\n  skiff config get cluster",
	}
	f := addFinder(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := parseTarget(args)
		if err != nil {
			return err
		}
		if f.asOf != "" {
			return f.configAsOf(cmd, target)
		}
		return f.kafkaReads(cmd, func(ctx context.Context, admin *kadm.Client) error {
			described, err := target.describe(ctx, admin)
			if err != nil {
				return err
			}
			if described.Err != nil {
				return config.Failed(fixFor(described.Err), "%s: %s", target, kafkaError(described.Err, described.ErrMessage))
			}
			var values []configValue
			for _, c := range described.Configs {
				values = append(values, configValue{Key: c.Key, Value: c.MaybeValue(), Source: c.Source.String()})
			}
			return f.printConfigs(cmd, target, values)
		})
	}
	return f.asOfFlag(cmd)
}

// lookup reports whether the key is valid for this type of resource.
func (t configTarget) lookup(key string) (known bool) {
	if t.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC {
		_, known = topicconfig.Lookup(key)
	} else {
		_, known = topicconfig.LookupServer(key)
	}
	return known
}

// unknownKey returns the usage error for an invalid key.
func (t configTarget) unknownKey(key string) error {
	refused := topicconfig.ValidateServer(key, "")
	if t.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC {
		refused = topicconfig.Validate(key, "")
	}
	return config.Usage(t.keysFix(), "%s: %v", t, refused)
}

// keysFix suggests the command that lists the valid keys.
func (t configTarget) keysFix() string {
	if t.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC {
		return "`skiff config get topic NAME` shows the keys and their values"
	}
	return "`skiff config get broker ID` shows the keys and their values"
}

// checkUnset rejects unknown keys, because the controller would report a typo as a success. An unknown key that is
// currently set, for example by an older version, is accepted.
func (f *finder) checkUnset(cmd *cobra.Command, target configTarget, keys []string) error {
	unknown := slices.DeleteFunc(slices.Clone(keys), target.lookup)
	if len(unknown) == 0 {
		return nil
	}
	img, err := f.image(cmd)
	if err != nil {
		return err
	}
	for _, key := range unknown {
		if _, set := img.ConfigValue(fsm.ConfigResource{Type: target.kind, Name: target.name}, key); !set {
			return target.unknownKey(key)
		}
	}
	return nil
}

// printConfigs prints the requested keys, or all keys if none were requested.
func (f *finder) printConfigs(cmd *cobra.Command, target configTarget, values []configValue) error {
	for _, key := range target.rest {
		if !target.lookup(key) && !slices.ContainsFunc(values, func(v configValue) bool { return v.Key == key }) {
			return target.unknownKey(key)
		}
	}
	wanted := []configValue{}
	table := output.Rows{Head: []string{"key", "value", "source"}}
	for _, v := range values {
		if len(target.rest) > 0 && !slices.Contains(target.rest, v.Key) {
			continue
		}
		wanted = append(wanted, v)
		table.Add(v.Key, v.Value, v.Source)
	}
	return output.Print(cmd.OutOrStdout(), f.format, wanted, table)
}

// configAsOf prints the dynamic configs at the time of --as-of. The history does not record the brokers' files.
func (f *finder) configAsOf(cmd *cobra.Command, target configTarget) error {
	img, err := f.image(cmd)
	if err != nil {
		return err
	}
	own, source := fsm.ConfigResource{Type: target.kind, Name: target.name}, kmsg.ConfigSourceDynamicBrokerConfig
	switch {
	case target.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC:
		if _, ok := img.TopicByName(target.name); !ok {
			return missingAsOf(img, target.name)
		}
		source = kmsg.ConfigSourceDynamicTopicConfig
	case target.name == "":
		source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
	}
	var values []configValue
	for _, c := range img.Configs(own) {
		values = append(values, configValue{Key: c.Key, Value: c.Value, Source: source.String()})
	}
	if source == kmsg.ConfigSourceDynamicBrokerConfig {
		values = append(values, inherited(img, own)...)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "showing dynamic configs only; defaults and values from broker files are not in the history")
	return f.printConfigs(cmd, target, values)
}

// inherited returns the cluster-wide configs that the broker does not override.
func inherited(img *fsm.Image, broker fsm.ConfigResource) []configValue {
	var values []configValue
	for _, c := range img.Configs(fsm.BrokerResource("")) {
		if _, own := img.ConfigValue(broker, c.Key); !own {
			values = append(values, configValue{Key: c.Key, Value: c.Value, Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig.String()})
		}
	}
	return values
}

// describe sends DescribeConfigs for the resource.
func (t configTarget) describe(ctx context.Context, admin *kadm.Client) (kadm.ResourceConfig, error) {
	var results kadm.ResourceConfigs
	var err error
	switch {
	case t.kind == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC:
		results, err = admin.DescribeTopicConfigs(ctx, t.name)
	case t.name == "":
		results, err = admin.DescribeBrokerConfigs(ctx)
	default:
		results, err = describeBrokerConfigs(ctx, admin, t.name)
	}
	if err != nil {
		return kadm.ResourceConfig{}, err
	}
	if len(results) != 1 {
		return kadm.ResourceConfig{}, fmt.Errorf("got %d results for %s, want 1", len(results), t)
	}
	return results[0], nil
}

// describeBrokerConfigs queries the broker itself, because the result includes values from its local file.
func describeBrokerConfigs(ctx context.Context, admin *kadm.Client, name string) (kadm.ResourceConfigs, error) {
	id, err := parseBroker(name)
	if err != nil {
		return nil, err
	}
	served, err := admin.BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(served.Brokers.NodeIDs(), id) {
		return nil, config.Failed("check `skiff broker list`; `skiff config get cluster` shows the cluster-wide values",
			"broker %d is not up, so its configuration cannot be read", id)
	}
	return admin.DescribeBrokerConfigs(ctx, id)
}

// configChange returns the set or the unset command.
func configChange(verb, what string) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use:   verb + " topic NAME|broker ID|cluster " + what,
		Short: map[string]string{"set": "Set configs of a topic, a broker or the cluster", "unset": "Reset configs of a topic, a broker or the cluster to their defaults"}[verb],
		Args: func(cmd *cobra.Command, args []string) error {
			target, err := parseTarget(args)
			if err == nil && len(target.rest) == 0 {
				err = config.Usage(cmd.CommandPath()+" --help", "no keys to %s", verb)
			}
			if err == nil {
				_, err = configChanges(verb, target.rest)
			}
			return err
		},
		Example: map[string]string{
			"set":   "  skiff config set topic orders retention.ms=86400000\n  skiff config set cluster log.retention.ms=86400000 --dry-run",
			"unset": "  skiff config unset topic orders retention.ms",
		}[verb],
	}
	f := addFinder(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, err := parseTarget(args)
		if err != nil {
			return err
		}
		changes, err := configChanges(verb, target.rest)
		if err != nil {
			return err
		}
		if verb == "unset" {
			if err := f.checkUnset(cmd, target, target.rest); err != nil {
				return err
			}
		}
		return f.mutate(cmd, dryRun, alterConfigs(target, changes))
	}
	return dryRunFlag(cmd, &dryRun)
}

func configChanges(verb string, words []string) ([]*controllerv1.ConfigChange, error) {
	var changes []*controllerv1.ConfigChange
	for _, word := range words {
		if verb == "unset" {
			changes = append(changes, &controllerv1.ConfigChange{Key: word, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE})
			continue
		}
		key, value, found := strings.Cut(word, "=")
		if !found || key == "" {
			return nil, config.Usage("write key=value", "%q is not key=value", word)
		}
		changes = append(changes, &controllerv1.ConfigChange{Key: key, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: proto.String(value)})
	}
	return changes, nil
}

// alterConfigs changes the configs of one resource. It does a dry run first, to warn about irreversible effects.
func alterConfigs(target configTarget, changes []*controllerv1.ConfigChange) mutation {
	return mutation{verb: "change configs", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
		req := &controllerv1.AlterConfigsRequest{
			Context: requestContext("AlterConfigs"), ValidateOnly: true,
			Resources: []*controllerv1.AlterConfigsResource{{Type: int32(target.kind), Name: target.name, Changes: changes}},
		}
		resp, err := c.AlterConfigs(ctx, req)
		var out outcome
		if !dryRun && err == nil {
			for _, text := range resp.GetRehearsal().GetIrreversible() {
				out.notes = append(out.notes, "warning: "+text)
			}
			req.ValidateOnly = false
			resp, err = c.AlterConfigs(ctx, req)
		}
		for _, r := range resp.GetResources() {
			out.items = append(out.items, target.item(r.GetError()))
		}
		out.dryRun = resp.GetRehearsal()
		return out, err
	}}
}

// item converts the controller's result for the resource, and adds a next step to errors.
func (t configTarget) item(err *controllerv1.Error) itemOutcome {
	changed := item(t.String(), err)
	switch {
	case err.GetCode() == controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG:
		changed.fix = t.keysFix()
	case err.GetCode() == controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST && t.kind != metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC && t.name != "":
		changed.fix = "`skiff broker list` shows the broker ids; `skiff config set cluster KEY=VALUE` applies to all brokers"
	}
	return changed
}
