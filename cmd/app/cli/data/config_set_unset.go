package data

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// checkUnset rejects unknown keys, because the controller would report a typo as a success. An unknown key that is
// currently set, for example by a newer version, is accepted.
func checkUnset(s *session.Session, cmd *cobra.Command, target configTarget, keys []string) error {
	unknown := slices.DeleteFunc(slices.Clone(keys), target.lookup)
	if len(unknown) == 0 {
		return nil
	}
	if s.OnlyBrokers() { // only the quorum lists stored keys that this version does not know
		return target.unknownKey(unknown[0])
	}
	img, err := s.Image(cmd)
	if err != nil {
		return err
	}
	for _, key := range unknown {
		if _, set := img.ConfigValue(target.resource(), key); !set {
			return target.unknownKey(key)
		}
	}
	return nil
}

// configChange returns the set or the unset command.
func configChange(verb, what string) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: verb + " topic NAME|group ID|broker ID|cluster " + what,
		Short: map[string]string{
			"set":   "Set configs of a topic, a group, a broker or the cluster",
			"unset": "Reset configs of a topic, a group, a broker or the cluster to their defaults",
		}[verb],
		Args: func(cmd *cobra.Command, args []string) error {
			target, err := parseTarget(args)
			if err == nil && len(target.rest) == 0 {
				err = exit.Usage(cmd.CommandPath()+" --help", "no keys to %s", verb)
			}
			if err == nil {
				_, err = configChanges(verb, target.rest)
			}
			return err
		},
		Example: map[string]string{
			"set":   "  skiff config set topic orders retention.ms=86400000\n  skiff config set group billing consumer.session.timeout.ms=60000\n  skiff config set cluster log.retention.ms=86400000 --dry-run",
			"unset": "  skiff config unset topic orders retention.ms",
		}[verb],
	}
	s := session.New(cmd)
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
			if err := checkUnset(s, cmd, target, target.rest); err != nil {
				return err
			}
		}
		return s.Mutate(cmd, dryRun, alterConfigs(s, target, changes))
	}
	return session.DryRunFlag(cmd, &dryRun)
}

func configChanges(verb string, words []string) ([]*controllerv1.ConfigChange, error) {
	var changes []*controllerv1.ConfigChange
	for _, word := range words {
		if verb == "unset" {
			changes = append(changes,
				&controllerv1.ConfigChange{Key: word, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE})
			continue
		}
		key, value, found := strings.Cut(word, "=")
		if !found || key == "" {
			return nil, exit.Usage("write key=value", "%q is not key=value", word)
		}
		changes = append(changes, &controllerv1.ConfigChange{Key: key, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: proto.String(value)})
	}
	return changes, nil
}

// alterConfigs changes the configs of one resource. It does a dry run first, to warn about irreversible effects.
func alterConfigs(s *session.Session, target configTarget, changes []*controllerv1.ConfigChange) session.Mutation {
	resources := []*controllerv1.AlterConfigsResource{{Type: int32(target.kind), Name: target.name, Changes: changes}}
	return session.Mutation{Verb: "change configs",
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			req := &controllerv1.AlterConfigsRequest{
				Context: session.RequestContext("AlterConfigs"), ValidateOnly: true,
				Resources: resources,
			}
			resp, err := c.AlterConfigs(ctx, req)
			if r := resp.GetDryRun(); slices.ContainsFunc(r.GetRecords(), inspect.ChangesCleanup) {
				r.Irreversible = append(r.Irreversible, ListDeletions(ctx, s, r.GetRecords())...)
			}
			var out session.Outcome
			if !dryRun && err == nil {
				for _, text := range resp.GetDryRun().GetIrreversible() {
					out.Notes = append(out.Notes, "warning: "+text)
				}
				req.ValidateOnly = false
				resp, err = c.AlterConfigs(ctx, req)
			}
			for _, r := range resp.GetResources() {
				out.Items = append(out.Items, target.item(r.GetError()))
				if r.GetError() == nil {
					out.Notes = append(out.Notes, target.warnings(changes)...)
				}
			}
			out.DryRun = resp.GetDryRun()
			return out, err
		}, SendViaBroker: func(ctx context.Context, b viabroker.Client, validateOnly bool) (out session.Outcome, _ error) {
			resp, err := b.AlterConfigs(ctx, &controllerv1.AlterConfigsRequest{ValidateOnly: validateOnly, Resources: resources})
			for _, r := range resp.GetResources() {
				out.Items = append(out.Items, target.item(r.GetError()))
			}
			return out, err
		}}
}

// ListDeletions calls [inspect.Cluster.Deletions]. A failure must not stop the change, which may be needed to free a
// disk.
func ListDeletions(ctx context.Context, s *session.Session, change []*metadatav1.Record) []string {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout/2)
	defer cancel()
	lines, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]string], error) { return c.Deletions(ctx, change) })
	if err != nil {
		return []string{"retention may delete records that could not be counted: " + err.Error()}
	}
	return lines
}

// warnings names the changes that are accepted but have no effect.
func (t configTarget) warnings(changes []*controllerv1.ConfigChange) []string {
	configs := map[string]*string{}
	for _, c := range changes {
		configs[c.GetKey()] = c.Value
	}
	return configWarnings(topicconfig.SchemaOf(t.resource()).Lookup, configs)
}

// item converts the controller's result for the resource, and adds a next step to errors.
func (t configTarget) item(err *controllerv1.Error) session.ItemOutcome {
	changed := session.Item(t.String(), err)
	switch code := err.GetCode(); {
	case code == controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG:
		changed.Fix = t.keysFix()
	case code == controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST && t.resource() == fsm.BrokerResource(t.name):
		changed.Fix = t.keysFix() +
			"; `skiff broker list` shows the broker ids; `skiff config set cluster KEY=VALUE` applies to all brokers"
	}
	return changed
}

// configWarnings returns a line for each config that is accepted, but has no effect. lookup finds the key of a topic
// or of a broker.
func configWarnings(lookup func(string) (topicconfig.Key, bool), configs map[string]*string) []string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if key, known := lookup(name); known && configs[name] != nil && key.NoEffect != "" {
			lines = append(lines, fmt.Sprintf("warning: %s=%s has no effect: %s", name, *configs[name], key.NoEffect))
		}
	}
	return lines
}
