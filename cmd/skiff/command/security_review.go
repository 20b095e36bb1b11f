package command

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/advice"
	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// resetBatch is the number of ACLs that one request removes. The controller compares each filter with every ACL.
const resetBatch = 100

func securityCommand() *cobra.Command {
	cmd := parentCommand("security", "Review who has access to the cluster")
	cmd.AddCommand(addFinder(cmd).securityReview())
	return cmd
}

func (f *finder) securityReview() *cobra.Command {
	var before moment
	var reset, yes bool
	cmd := &cobra.Command{
		Use: "review", Short: "List ACLs, passwords and tokens with their origin, or remove the old ones", Args: noArgs,
		Long: `List every ACL, SCRAM credential and delegation token with the time, principal and address of the
request that created it.

Run it when you secure a cluster that was open. Until then, anyone could create ACLs, credentials
and tokens, and these now grant access. The principals shown for that time were not authenticated.

Also run it after a restore, which brings back entries that were removed after the snapshot.

It also lists the denied certificates, and warns of removed nodes whose certificates still work.`,
		Example: "  skiff security review\n  skiff security review --before 2026-01-31T15:04:05Z --reset",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if reset && before == "" {
				return exit.Usage("pass the time at which the cluster was secured, or 0s to remove everything", "--reset needs --before")
			}
			found, err := f.findGrants(cmd, before)
			if err != nil {
				return err
			}
			if !reset {
				return firstError(f.printGrants(cmd, found), f.warnOfRemovedNodes(cmd, found.image))
			}
			if !yes {
				if err := confirm(cmd, fmt.Sprintf("remove %d ACLs, %d credentials and %d tokens?", len(found.acls), len(found.credentials), len(found.tokens))); err != nil {
					return err
				}
			}
			return advice.WithFix(f.mutate(cmd, false, mutation{verb: "reset", send: found.remove}), "repeat the command to remove the rest")
		},
	}
	cmd.Flags().Var(&before, "before", "select only what already existed at this `MOMENT`: a metadata offset, a time, or a duration such as 15m")
	cmd.Flags().BoolVar(&reset, "reset", false, "remove what --before selects, including deny ACLs")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return cmd
}

// grants is the part of the metadata that controls access.
type grants struct {
	acls        []fsm.ACL
	credentials []fsm.ScramCredential
	tokens      []*fsm.Token
	// image is the current metadata. Its denied certificates are listed, but never reset.
	image *fsm.Image
}

// findGrants returns the current grants that existed at an earlier moment, or all if the moment is empty. It compares
// two images, because a list of events can have gaps.
func (f *finder) findGrants(cmd *cobra.Command, before moment) (g grants, err error) {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	now, err := f.imageAt(ctx, "")
	then := now
	if err == nil && before != "" {
		then, err = f.imageAt(ctx, string(before))
	}
	if err != nil {
		return g, err
	}
	g.image = now
	for a := range now.ACLs() {
		if _, ok := then.ACL(a.ID); ok {
			g.acls = append(g.acls, a)
		}
	}
	for c := range now.ScramCredentials() {
		if old, ok := then.ScramCredential(c.ScramID); ok && old == c {
			g.credentials = append(g.credentials, c)
		}
	}
	for t := range now.Tokens() {
		if _, ok := then.Token(t.ID); ok {
			g.tokens = append(g.tokens, t)
		}
	}
	return g, nil
}

// reviewedGrant is one row in the output of review.
type reviewedGrant struct {
	Kind          string `json:"kind"`
	Item          string `json:"item"`
	Created       string `json:"created"`
	Principal     string `json:"principal"`
	ClientAddress string `json:"client_address"`
}

func (f *finder) printGrants(cmd *cobra.Command, g grants) error {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	history, err := f.events(ctx, &quorumv1.HistoryRequest{Security: true})
	if err != nil {
		cmd.PrintErrln("warning: the origins are unknown:", err)
	}
	origins := findOrigins(history)
	list := []reviewedGrant{}
	table := output.Rows{Head: []string{"kind", "item", "created"}, Below: []string{"created"}}
	add := func(kind, subject string, item fmt.Stringer) {
		r := reviewedGrant{Kind: kind, Item: item.String(), Created: "unknown"}
		origin := r.Created
		if e := origins[[2]string{kind, subject}]; e != nil {
			r.Created, r.Principal, r.ClientAddress = inspect.TimeText(e.GetTimeMs()), e.GetCause().GetPrincipal(), e.GetCause().GetClientAddress()
			origin = fmt.Sprintf("%s by %s from %s", r.Created, cmp.Or(r.Principal, "-"), cmp.Or(r.ClientAddress, "-"))
		}
		list = append(list, r)
		table.Add(r.Kind, r.Item, origin)
	}
	for _, c := range g.credentials {
		add("credential", c.ScramID.String(), c.ScramID)
	}
	for _, t := range g.tokens {
		add("token", t.ID, t)
	}
	for _, a := range g.acls {
		add("acl", a.ID.String(), a)
	}
	for d := range g.image.Denials() {
		add("denial", d.Name, d)
	}
	return output.Print(cmd.OutOrStdout(), f.format, list, table)
}

// findOrigins maps the kind and subject of each grant to the event that created it. It omits a credential if changes
// after that event are missing, because one of them may have replaced the password.
func findOrigins(history inspect.Events) map[[2]string]*quorumv1.HistoryEvent {
	completeFrom := int64(0)
	for _, gap := range history.Gaps {
		completeFrom = max(completeFrom, gap.GetNext())
	}
	origins := make(map[[2]string]*quorumv1.HistoryEvent)
	for _, e := range slices.Backward(history.List) {
		for _, c := range e.GetChanges() {
			key := [2]string{c.GetKind(), c.GetSubject()}
			if c.GetBefore() == "" && origins[key] == nil && (c.GetKind() != "credential" || e.GetMetadataOffset() >= completeFrom) {
				origins[key] = e
			}
		}
		if e.GetChangesLeftOut() > 0 {
			completeFrom = max(completeFrom, e.GetMetadataOffset())
		}
	}
	return origins
}

// remove deletes the grants. ACLs go last, so that deny ACLs still apply while the old users can log in.
func (g grants) remove(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
	var deletions []*controllerv1.AlterScramCredentialsRequest
	for _, credential := range g.credentials {
		deletions = append(deletions, &controllerv1.AlterScramCredentialsRequest{Deletions: []*controllerv1.ScramDeletion{{Name: credential.User, Mechanism: int32(credential.Mechanism)}}})
	}
	out, err := alterScram(ctx, c, deletions, dryRun)
	if err != nil {
		return out, err
	}
	for _, t := range g.tokens {
		result := itemOutcome{Item: "token " + t.ID, Done: true}
		req := &controllerv1.ExpireDelegationTokenRequest{Context: requestContext("ExpireDelegationToken"), TokenId: t.ID, ExpiryPeriodMs: -1, ValidateOnly: dryRun}
		if _, err := c.ExpireDelegationToken(ctx, req); err != nil {
			result.Done, result.Error = false, err.Error()
		}
		out.items = append(out.items, result)
	}
	for acls := range slices.Chunk(g.acls, resetBatch) {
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
		out.items = append(out.items, removed.items...)
	}
	return out, nil
}

// events returns a part of the history as a quorum node has sent it.
func (f *finder) events(ctx context.Context, req *quorumv1.HistoryRequest) (inspect.Events, error) {
	return readCluster(f, func(c *inspect.Cluster) (r inspect.Result[inspect.Events], err error) {
		r.Value, err = c.Events(ctx, req)
		return r, err
	})
}
