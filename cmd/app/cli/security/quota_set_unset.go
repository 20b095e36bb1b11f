package security

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// quotaChange returns the set or the unset command.
func quotaChange(s *session.Session, verb, what string) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: verb + " " + quotaClients + " " + what, Short: map[string]string{"set": "Set client quotas", "unset": "Remove client quotas"}[verb],
		Long: map[string]string{"set": "Set", "unset": "Remove"}[verb] + ` quotas of a user, a client id, both together (user NAME client-id NAME), or an IP address.
default-user, default-client-id and default-ip apply to clients without a quota of their own.

Keys for users and client ids: producer_byte_rate, consumer_byte_rate, request_percentage and
controller_mutation_rate. Key for IP addresses: connection_creation_rate.

Rates are per second. controller_mutation_rate applies to the whole cluster, the others to each broker.`,
		Example: map[string]string{
			"set":   "  skiff quota set user alice controller_mutation_rate=10\n  skiff quota set default-user client-id batch producer_byte_rate=1048576 --dry-run",
			"unset": "  skiff quota unset user alice controller_mutation_rate",
		}[verb],
		Args: func(_ *cobra.Command, args []string) error {
			_, _, err := quotaChanges(verb, args)
			return err
		},
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		target, changes, err := quotaChanges(verb, args)
		if err != nil {
			return err
		}
		if verb == "unset" {
			if err := noteUnset(s, cmd, target); err != nil {
				return err
			}
		} else if i := slices.Index(args[:len(args)-1], "user"); i >= 0 {
			session.WarnOfUserPrefix(cmd.ErrOrStderr(), args[i+1])
		}
		return s.Mutate(cmd, dryRun, alterQuotas(target.entity, changes))
	}
	return session.DryRunFlag(cmd, &dryRun)
}

// quotaChanges reads the arguments of set or unset.
func quotaChanges(verb string, args []string) (quotaTarget, []*controllerv1.QuotaChange, error) {
	target, err := parseQuotaTarget(args)
	switch {
	case err != nil:
		return target, nil, err
	case target.entity == fsm.QuotaEntity{}:
		return target, nil, exit.Usage("write "+quotaClients, "missing user, client id or IP address")
	case len(target.rest) == 0:
		return target, nil, exit.Usage("skiff quota "+verb+" --help", "no quotas to %s", verb)
	}
	var changes []*controllerv1.QuotaChange
	for _, word := range target.rest {
		key, text, given := strings.Cut(word, "=")
		change := &controllerv1.QuotaChange{Key: key}
		if verb == "set" {
			value, err := strconv.ParseFloat(text, 64)
			if !given || key == "" || err != nil {
				return target, nil, exit.Usage("write KEY=NUMBER, for example controller_mutation_rate=10", "invalid quota %q", word)
			}
			change.Value = proto.Float64(value)
		}
		changes = append(changes, change)
	}
	return target, changes, nil
}

// noteUnset warns about quotas that are not set, because the user may have mistyped a name.
func noteUnset(s *session.Session, cmd *cobra.Command, target quotaTarget) error {
	img, err := s.Image(cmd)
	if err != nil {
		return err
	}
	for _, key := range target.rest {
		if _, set := img.Quota(target.entity, key); !set {
			fmt.Fprintf(cmd.ErrOrStderr(), "%s has no quota %s; nothing to remove\n", target.entity, key)
		}
	}
	return nil
}

func alterQuotas(entity fsm.QuotaEntity, changes []*controllerv1.QuotaChange) session.Mutation {
	return session.Mutation{Verb: "change quotas", Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
		resp, err := c.AlterClientQuotas(ctx, &controllerv1.AlterClientQuotasRequest{
			Context: session.RequestContext("AlterClientQuotas"), ValidateOnly: dryRun, Entries: []*controllerv1.AlterQuotas{{Entity: entity.Proto(), Changes: changes}},
		})
		out := session.Outcome{DryRun: resp.GetDryRun()}
		for _, r := range resp.GetEntries() {
			out.Items = append(out.Items, quotaItem(entity, r.GetError()))
		}
		return out, err
	}}
}

// quotaItem converts the controller's result for one entity, and adds a next step to errors.
func quotaItem(entity fsm.QuotaEntity, err *controllerv1.Error) session.ItemOutcome {
	changed := session.Item(entity.String(), err)
	if err != nil && changed.Fix == "" {
		changed.Fix = "`skiff quota set --help` lists the valid keys; `skiff quota list` shows the current quotas"
	}
	return changed
}
