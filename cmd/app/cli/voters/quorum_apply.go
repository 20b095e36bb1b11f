package voters

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// applyAction is one line of the output of apply.
type applyAction struct {
	// Action is init, add, replace or remove.
	Action  string `json:"action"`
	NodeID  int32  `json:"node_id"`
	Address string `json:"address"`
}

// applying holds the flags and the state of `skiff quorum apply`.
type applying struct {
	session                                    *session.Session
	dryRun, acceptNoMargin, newCluster, noInit bool
	clusterID                                  string
	voters                                     []bootstrap.Voter
	client                                     *client.Client
	actions                                    []applyAction
}

// ApplyCommand returns `skiff quorum apply`.
func ApplyCommand(s *session.Session) *cobra.Command {
	a := &applying{session: s, actions: []applyAction{}}
	var voters string
	cmd := &cobra.Command{
		Use:   "apply --voters ID@HOST:PORT,...",
		Short: "Make the listed nodes the voters, and initialise them if all are new", Args: session.NoArgs,
		Long: `Make the listed nodes the voters of the quorum. Run it after every deployment.

If all nodes are empty, it creates a cluster, as init does. Otherwise it adds the new nodes and replaces
those with an empty disk. Once these are voters, it removes the voters that are not listed. If no
current voter is listed, pass the current ones with --controllers.

The command waits for nodes that are still starting, by default for up to 10 minutes. It is safe to
repeat, and must be repeated if it was interrupted.`,
		Example: "  skiff quorum apply --voters 101@c1.example:9093,102@c2.example:9093,103@c3.example:9093",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if a.voters, err = ParseVoters(voters); err != nil {
				return err
			}
			if err := bootstrap.CheckVoters(a.voters); err != nil {
				return exit.Usage("list each voter once, with a unique id and address", "%v", err)
			}
			return a.run(cmd)
		},
	}
	cmd.Flags().StringVar(&voters, "voters", "", "all quorum nodes, as `ID@HOST:PORT,...` (required)")
	cmd.Flags().StringVar(&a.clusterID, "cluster-id", "",
		"cluster `ID` to create or to expect (default: a random id for a new cluster)")
	cmd.Flags().BoolVar(&a.dryRun, "dry-run", false, "check and list the changes, and change nothing")
	cmd.Flags().BoolVar(&a.acceptNoMargin, "accept-no-margin", false, acceptNoMarginHelp)
	cmd.Flags().BoolVar(&a.newCluster, "new-cluster", false,
		"initialise empty nodes even if nodes of an earlier cluster are connecting to them")
	cmd.Flags().BoolVar(&a.noInit, "no-init", false,
		"fail instead of creating a cluster if all nodes are empty; use it once the cluster exists")
	return cmd
}

func (a *applying) run(cmd *cobra.Command) (err error) {
	ctx, cancel := withChangeTimeout(a.session, cmd)
	defer cancel()
	if a.session.Controllers, err = a.addresses(); err != nil {
		return err
	}
	if a.client, _, err = a.session.Quorum(ctx); err != nil {
		return err
	}
	defer a.client.Close()
	running, err := a.awaitNodes(ctx)
	if err != nil {
		return err
	}
	apply := a.initialise
	if running {
		apply = a.change
	}
	if err := apply(ctx); err != nil {
		return err
	}
	return a.print(cmd)
}

// addresses returns the addresses of --voters and of an explicitly named quorum. A local cluster in the default
// directory does not count, because its voters would all be removed.
func (a *applying) addresses() (list []string, err error) {
	if len(a.session.Controllers) > 0 || a.session.Config != "" ||
		a.session.DataGiven() || os.Getenv("SKIFF_CONTROLLERS") != "" {
		found, err := a.session.Find()
		if err != nil {
			return nil, err
		}
		list = found.Controllers
	}
	for _, v := range a.voters {
		if !slices.Contains(list, v.Address) {
			list = append(list, v.Address)
		}
	}
	return list, nil
}

// awaitNodes reports whether the quorum exists. It returns false only if every address has responded, because any node
// may have the metadata.
func (a *applying) awaitNodes(ctx context.Context) (running bool, err error) {
	progress := output.ProgressOf(a.session.Stderr)
	defer progress.Clear()
	for reported := ""; ; {
		asking, cancel := context.WithTimeout(ctx, nodeTimeout)
		running, silent, err := classifyNodes(inspect.FetchNodeStatuses(asking, a.client.QuorumStatus, a.session.Controllers),
			a.clusterID)
		cancel()
		if err != nil || running || len(silent) == 0 {
			return running, err
		}
		if waiting := strings.Join(silent, ", "); waiting != reported && (ctx.Err() == nil || reported == "") {
			reported = waiting
			total := int64(len(a.session.Controllers))
			progress.Update(output.Task{Name: "starting", Done: total - int64(len(silent)), Total: total, Unit: "nodes", Detail: "waiting for " + waiting})
		}
		if !awaitNextPoll(ctx) {
			return false, exit.Failed("start the nodes and repeat the command",
				"no response from %s; nothing was changed", reported)
		}
	}
}

// classifyNodes reports whether the nodes have a quorum whose init is complete, and lists those that did not respond.
// ClusterID may be empty.
func classifyNodes(results []inspect.NodeResponse, clusterID string) (running bool, silent []string, err error) {
	interrupted := false
	for _, r := range results {
		switch plan := r.Status.GetPlan(); {
		case r.Err != nil:
			silent = append(silent, fmt.Sprintf("%s (%s)", r.Address, client.Reason(r.Err)))
		case r.Status.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED, plan.GetJoin() != nil:
			if clusterID != "" && clusterID != plan.GetClusterId() {
				return false, nil, &exit.Error{Code: exit.CodeRefused, Fix: "correct the addresses; nothing was changed",
					Cause: fmt.Sprintf("%s belongs to cluster %s, not to cluster %s", r.Address, plan.GetClusterId(), clusterID)}
			}
			running, clusterID = true, plan.GetClusterId()
		case plan.GetSnapshot() != nil:
			return false, nil, &exit.Error{Code: exit.CodeRefused, Fix: "repeat the interrupted command; nothing was changed",
				Cause: r.Address + " has an unfinished restore or recovery"}
		case plan != nil:
			interrupted = true
		}
	}
	return running && !interrupted, silent, nil
}

func (a *applying) initialise(ctx context.Context) error {
	if a.noInit {
		return exit.Refused("run `skiff doctor`; to get the metadata back, mount the old disks, or recover or restore it (docs/operate/recovery.md)",
			"no listed node has the metadata of a cluster, and --no-init forbids creating one; nothing was changed")
	}
	for _, v := range a.voters {
		a.actions = append(a.actions, applyAction{"init", v.NodeID, v.Address})
	}
	result, err := Init(ctx, a.session, a.voters, bootstrap.Options{
		ClusterID: a.clusterID, NewCluster: a.newCluster, WatchForBrokers: true, DryRun: a.dryRun,
		Progress: func(line string) { fmt.Fprintln(a.session.Stderr, line) },
	})
	for _, w := range result.Warnings {
		fmt.Fprintln(a.session.Stderr, "warning:", w)
	}
	if err == nil && !a.dryRun {
		awaitController(ctx, a.session, a.voters)
	}
	return err
}

// change starts all additions and replacements together, and then removes voters one by one.
func (a *applying) change(ctx context.Context) error {
	current, err := activeMembership(ctx, a.session, a.client)
	if err != nil {
		return err
	}
	changes, err := a.checkListed(ctx, current.GetMembers())
	if err != nil {
		return err
	}
	planned := newApplyForecast(current)
	if err := planned.add(changes); err != nil {
		return err
	}
	if err := a.execute(ctx, changes...); err != nil {
		return err
	}
	for _, m := range unlistedMembers(current.GetMembers(), a.voters) {
		removal := &quorumChange{session: a.session, client: a.client, req: &quorumv1.ChangeQuorumRequest{
			Change: quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE, NodeId: m.GetNodeId(),
			Address: m.GetAddress(), AcceptNoMargin: a.acceptNoMargin, DryRun: true,
		}}
		if a.dryRun {
			if err := planned.remove(ctx, removal); err != nil {
				return err
			}
		}
		if err := a.execute(ctx, removal); err != nil {
			return err
		}
	}
	return nil
}

// checkListed sends a dry run for each listed node, so that one wrong address changes nothing. It returns the changes
// that are needed.
func (a *applying) checkListed(ctx context.Context, members []*quorumv1.Member) (changes []*quorumChange, err error) {
	for _, v := range a.voters {
		req := &quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD, NodeId: v.NodeID, Address: v.Address, DryRun: true}
		votesHere := false
		for _, m := range members {
			if m.GetNodeId() == v.NodeID && !m.GetLeaving() {
				req.Change, votesHere = quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE, m.GetWaiting() == "" &&
					m.GetAddress() == v.Address
			}
		}
		if !a.responds(ctx, v) {
			if votesHere {
				fmt.Fprintf(a.session.Stderr, "warning: node %d does not respond at %s; it remains a voter\n", v.NodeID, v.Address)
				continue
			}
			if err := a.awaitStart(ctx, v); err != nil {
				return nil, err
			}
		}
		change := &quorumChange{session: a.session, client: a.client, req: req}
		if err := change.send(ctx); err != nil {
			return nil, err
		}
		change.warnIfNotRepaired()
		if change.needed() {
			changes = append(changes, change)
		}
	}
	return changes, nil
}

func (a *applying) responds(ctx context.Context, v bootstrap.Voter) bool {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	_, err := a.client.QuorumStatus(ctx, v.Address)
	return err == nil
}

func (a *applying) awaitStart(ctx context.Context, v bootstrap.Voter) error {
	progress := output.ProgressOf(a.session.Stderr)
	defer progress.Clear()
	progress.Update(output.Task{Name: "starting", Detail: fmt.Sprintf("waiting for node %d at %s", v.NodeID, v.Address)})
	for awaitNextPoll(ctx) {
		if a.responds(ctx, v) {
			return nil
		}
	}
	return exit.Failed("start the node and repeat the command", "node %d does not respond at %s; nothing was changed",
		v.NodeID, v.Address)
}

// execute runs changes side by side and waits for all of them.
func (a *applying) execute(ctx context.Context, changes ...*quorumChange) error {
	for _, c := range changes {
		a.actions = append(a.actions, applyAction{c.verb(), c.req.GetNodeId(), c.req.GetAddress()})
	}
	if a.dryRun {
		return nil
	}
	for _, c := range changes {
		c.req.DryRun = false
		if err := c.send(ctx); err != nil {
			return err
		}
		if c.req.GetChange() != quorumv1.QuorumChange_QUORUM_CHANGE_ADD { // more additions may follow
			c.warn()
		}
	}
	for i, c := range changes {
		if len(changes) > 1 { // await clears this task too
			output.ProgressOf(a.session.Stderr).Update(output.Task{Name: "applying", Done: int64(i), Total: int64(len(changes)), Unit: "changes"})
		}
		if err := c.await(ctx); err != nil {
			return err
		}
		fmt.Fprintln(a.session.Stderr, c.summary())
		c.adviseDenial(c.findOldCertificate(ctx)) // a deployment may bring the node back with the same certificate
	}
	return nil
}

// unlistedMembers returns one member for each node id that is not in voters. Failed ones come first, because removing
// them never lowers the margin.
func unlistedMembers(members []*quorumv1.Member, voters []bootstrap.Voter) []*quorumv1.Member {
	members = slices.DeleteFunc(slices.Clone(members), func(m *quorumv1.Member) bool {
		return slices.ContainsFunc(voters, func(v bootstrap.Voter) bool { return v.NodeID == m.GetNodeId() })
	})
	members = slices.CompactFunc(members, func(a, b *quorumv1.Member) bool { return a.GetNodeId() == b.GetNodeId() })
	slices.SortStableFunc(members, func(a, b *quorumv1.Member) int { return compareBool(a.GetHealthy(), b.GetHealthy()) })
	return members
}

func (a *applying) print(cmd *cobra.Command) error {
	switch {
	case len(a.actions) == 0:
		fmt.Fprintln(a.session.Stderr, "the voters match the list, nothing changed")
	case a.dryRun:
		fmt.Fprintln(a.session.Stderr, "dry run: nothing was changed")
	}
	table := output.Rows{Head: []string{"action", "node", "address"}}
	for _, action := range a.actions {
		table.Add(action.Action, action.NodeID, action.Address)
	}
	return output.Print(cmd.OutOrStdout(), a.session.Format, a.actions, table)
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
