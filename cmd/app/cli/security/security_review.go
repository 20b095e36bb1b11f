package security

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// resetBatch is the number of ACLs that one request removes. The controller compares each filter with every ACL.
const resetBatch = 100

// Command returns `skiff security`.
func Command() *cobra.Command {
	cmd := session.ParentCommand("security", "Review who has access to the cluster")
	cmd.AddCommand(securityReview(session.New(cmd)))
	return cmd
}

func securityReview(s *session.Session) *cobra.Command {
	var before session.Moment
	var reset, yes bool
	cmd := &cobra.Command{
		Use: "review", Short: "List ACLs, passwords and tokens with their origin, or remove the old ones",
		Args: session.NoArgs,
		Long: `List every ACL, SCRAM credential and delegation token with the time, principal and address of the
request that created it.

Run it when you secure a cluster that was open. Until then, anyone could create ACLs, credentials
and tokens, and these now grant access. The principals shown for that time were not authenticated.

Also run it after a restore, which brings back entries that were removed after the snapshot.

It also lists the denied certificates, and warns of removed nodes whose certificates still work.`,
		Example: "  skiff security review\n  skiff security review --before 2026-01-31T15:04:05Z --reset",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if reset && before == "" {
				return exit.Usage("pass the time at which the cluster was secured, or 0s to remove everything",
					"--reset needs --before")
			}
			found, err := findGrants(s, cmd, before)
			if err != nil {
				return err
			}
			if !reset {
				return cmp.Or(printGrants(s, cmd, found), warnOfRemovedNodes(s, cmd, found.image))
			}
			if !yes {
				if err := session.Confirm(cmd, fmt.Sprintf("remove %d ACLs, %d credentials and %d tokens?",
					len(found.ACLs), len(found.Credentials), len(found.Tokens))); err != nil {
					return err
				}
			}
			return advice.WithFix(s.Mutate(cmd, false, session.Mutation{Verb: "reset", Send: found.remove}),
				"repeat the command to remove the rest")
		},
	}
	cmd.Flags().Var(&before,
		"before", "select only what already existed at this `MOMENT`: a metadata offset, a time, or a duration such as 15m")
	cmd.Flags().BoolVar(&reset, "reset", false, "remove what --before selects, including deny ACLs")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return cmd
}

// grants is what review has selected.
type grants struct {
	inspect.Grants
	// image is the current metadata. Its denied certificates are listed, but never reset.
	image *fsm.Image
}

// findGrants returns the current grants that existed at an earlier moment, or all if the moment is empty.
func findGrants(s *session.Session, cmd *cobra.Command, before session.Moment) (grants, error) {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	now, err := s.ImageAt(ctx, "")
	then := now
	if err == nil && before != "" {
		then, err = s.ImageAt(ctx, string(before))
	}
	if err != nil {
		return grants{}, err
	}
	return grants{inspect.GrantsOf(now, then), now}, nil
}

func printGrants(s *session.Session, cmd *cobra.Command, g grants) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	origins, err := session.ReadCluster(s, func(c *inspect.Cluster) (r inspect.Result[inspect.Origins], err error) {
		r.Value, err = c.ReadOrigins(ctx, inspect.Origins{})
		return r, err
	})
	if err != nil {
		cmd.PrintErrln("warning: the origins are unknown:", err)
	}
	list := g.Review(origins)
	table := output.Rows{Head: []string{"kind", "item", "created"}, Below: []string{"created"}}
	for _, r := range list {
		origin := r.Created
		if r.Offset > 0 {
			origin = fmt.Sprintf("%s by %s from %s", r.Created, cmp.Or(r.Principal, "-"), cmp.Or(r.ClientAddress, "-"))
		}
		table.Add(r.Kind, r.Item, origin)
	}
	return output.Print(cmd.OutOrStdout(), s.Format, list, table)
}

// remove deletes the grants. ACLs go last, so that deny ACLs still apply while the old users can log in.
func (g grants) remove(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
	var deletions []*controllerv1.AlterScramCredentialsRequest
	for _, credential := range g.Credentials {
		deletions = append(deletions, &controllerv1.AlterScramCredentialsRequest{
			Deletions: []*controllerv1.ScramDeletion{{Name: credential.User, Mechanism: int32(credential.Mechanism)}},
		})
	}
	out, err := AlterScram(ctx, c, deletions, dryRun)
	if err != nil {
		return out, err
	}
	for _, t := range g.Tokens {
		result := session.ItemOutcome{Item: "token " + t.ID, Done: true}
		req := &controllerv1.ExpireDelegationTokenRequest{Context: session.RequestContext("ExpireDelegationToken"), TokenId: t.ID, ExpiryPeriodMs: -1, ValidateOnly: dryRun}
		if _, err := c.ExpireDelegationToken(ctx, req); err != nil {
			result.Done, result.Error = false, err.Error()
		}
		out.Items = append(out.Items, result)
	}
	for acls := range slices.Chunk(g.ACLs, resetBatch) {
		var filters []*controllerv1.AclFilter
		for _, a := range acls {
			filters = append(filters, &controllerv1.AclFilter{
				ResourceType: a.ResourceType, ResourceName: &a.ResourceName, PatternType: a.PatternType,
				Principal: &a.Principal, Host: &a.Host, Operation: a.Operation, Permission: a.Permission,
			})
		}
		removed, err := removeACLs(ctx, c, filters, dryRun)
		if err != nil {
			return out, err
		}
		out.Items = append(out.Items, removed.Items...)
	}
	return out, nil
}

// readEvents returns a part of the history as a quorum node has sent it.
func readEvents(ctx context.Context, s *session.Session, req *quorumv1.HistoryRequest) (inspect.Events, error) {
	return session.ReadCluster(s, func(c *inspect.Cluster) (r inspect.Result[inspect.Events], err error) {
		r.Value, err = c.Events(ctx, req)
		return r, err
	})
}

// ControllerNames returns the node names in the active controller's certificate. It returns none if it cannot get them.
func ControllerNames(ctx context.Context, c *client.Client) []principal.Node {
	status, _ := c.ActiveStatus(ctx)
	return doctor.NodeNames(status)
}

// ClusterOf returns the cluster in the names of one certificate, or "".
func ClusterOf(names []principal.Node) string {
	if len(names) == 0 {
		return ""
	}
	return names[0].Cluster
}

// warnOfRemovedNodes names the nodes that have left a cluster with TLS, and whose names are not denied.
func warnOfRemovedNodes(s *session.Session, cmd *cobra.Command, img *fsm.Image) error {
	if store, err := s.QuorumTLS(); err != nil || store == nil {
		return err
	}
	return s.WithQuorum(cmd, "review the certificates", func(ctx context.Context, c *client.Client) error {
		history, err := readEvents(ctx, s, &quorumv1.HistoryRequest{Registrations: true})
		if err != nil {
			cmd.PrintErrln("warning: the removed brokers are unknown:", err)
		}
		names := ControllerNames(ctx, c)
		for _, node := range removedNodes(img, history) {
			fix := "unless you have done so, run `skiff pki deny --cert FILE` with its certificate"
			if len(names) > 0 {
				node.Cluster = names[0].Cluster
				fix = fmt.Sprintf("run `skiff pki deny %s`", node)
			}
			if _, denied := img.Denial(node.String()); !denied {
				cmd.PrintErrf("warning: %s %d was removed, but its name is not denied; %s\n",
					node.Role, node.ID, human.Printable(fix))
			}
		}
		return nil
	})
}

// removedNodes returns the removed quorum nodes, and the brokers of the history that are not registered any more.
func removedNodes(img *fsm.Image, history inspect.Events) (nodes []principal.Node) {
	for v := range img.QuorumVoters() {
		if v.Removed() {
			nodes = append(nodes, principal.Node{Role: principal.Controller, ID: v.ID})
		}
	}
	for _, e := range history.List {
		for _, c := range e.GetChanges() {
			id, err := strconv.ParseInt(c.GetSubject(), 10, 32)
			node := principal.Node{Role: principal.Broker, ID: int32(id)}
			_, registered := img.Broker(node.ID)
			if err == nil && c.GetKind() == "broker" && !registered && !slices.Contains(nodes, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}
