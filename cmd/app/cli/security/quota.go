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
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// quotaClients is the syntax of a quota entity in usage texts.
const quotaClients = "user NAME|client-id NAME|ip ADDRESS"

// QuotaCommand returns `skiff quota`.
func QuotaCommand() *cobra.Command {
	cmd := session.ParentCommand("quota", "List, set and remove client quotas")
	s := session.New(cmd)
	cmd.AddCommand(s.AsOfFlag(quotaList(s)), quotaChange(s, "set", "KEY=VALUE..."), quotaChange(s, "unset", "KEY..."))
	return cmd
}

// quotaTarget is a parsed quota entity.
type quotaTarget struct {
	entity fsm.QuotaEntity
	// rest holds the arguments after the entity.
	rest []string
}

// parseQuotaTarget parses an entity such as "user alice client-id batch". The parts may come in any order.
func parseQuotaTarget(args []string) (quotaTarget, error) {
	const fix = "write " + quotaClients +
		", user NAME client-id NAME, or one of default-user, default-client-id and default-ip"
	var parts []*metadatav1.QuotaEntity
	for len(args) > 0 {
		kind, general := strings.CutPrefix(args[0], "default-")
		if !slices.Contains([]string{"user", "client-id", "ip"}, kind) {
			break
		}
		part := &metadatav1.QuotaEntity{Type: kind}
		if args = args[1:]; !general {
			if len(args) == 0 {
				return quotaTarget{}, exit.Usage(fix, "missing value after %s", kind)
			}
			part.Name, args = proto.String(args[0]), args[1:]
		}
		parts = append(parts, part)
	}
	if len(parts) == 0 {
		return quotaTarget{rest: args}, nil
	}
	entity, err := fsm.QuotaEntityFromProto(parts)
	if err != nil {
		return quotaTarget{}, exit.Usage(fix, "%v", err)
	}
	return quotaTarget{entity: entity, rest: args}, nil
}

func quotaList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list [" + quotaClients + "]", Short: "List client quotas",
		Example: "  skiff quota list\n  skiff quota list user alice\n  skiff quota list default-client-id --as-of 1h",
		Args: func(_ *cobra.Command, args []string) error {
			target, err := parseQuotaTarget(args)
			if err == nil && len(target.rest) > 0 {
				err = exit.Usage("write "+quotaClients, "unknown quota entity type %q", target.rest[0])
			}
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			target, err := parseQuotaTarget(args)
			if err != nil {
				return err
			}
			img, err := s.Image(cmd)
			if err != nil {
				return err
			}
			list := []inspect.Quota{}
			table := output.Rows{Head: []string{"key", "value", "clients"}}
			for q := range img.Quotas() {
				if !target.covers(q.Entity) {
					continue
				}
				list = append(list, inspect.QuotaOf(q))
				table.Add(q.Key, strconv.FormatFloat(q.Value, 'f', -1, 64), q.Entity)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
}

// covers reports whether the entity matches every component of the target.
func (t quotaTarget) covers(e fsm.QuotaEntity) bool {
	for _, p := range []struct{ wanted, is fsm.QuotaPart }{{t.entity.User, e.User}, {t.entity.ClientID, e.ClientID}, {t.entity.IP, e.IP}} {
		if p.wanted.Given && p.wanted != p.is {
			return false
		}
	}
	return true
}

// quotaChange returns the set or the unset command.
func quotaChange(s *session.Session, verb, what string) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use:   verb + " " + quotaClients + " " + what,
		Short: map[string]string{"set": "Set client quotas", "unset": "Remove client quotas"}[verb],
		Long: map[string]string{"set": "Set", "unset": "Remove"}[verb] +
			` quotas of a user, a client id, both together (user NAME client-id NAME), or an IP address.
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
				return target, nil, exit.Usage("write KEY=NUMBER, for example controller_mutation_rate=10",
					"invalid quota %q", word)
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
	return session.Mutation{Verb: "change quotas",
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			resp, err := c.AlterClientQuotas(ctx, &controllerv1.AlterClientQuotasRequest{
				Context: session.RequestContext("AlterClientQuotas"), ValidateOnly: dryRun,
				Entries: []*controllerv1.AlterQuotas{{Entity: entity.Proto(), Changes: changes}},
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
