package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/voters"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// recoverTimeout replaces the default of --timeout, because a recovery waits for brokers and unreachable nodes.
const recoverTimeout = 5 * time.Minute

// recovering holds the flags and output streams of `skiff quorum recover`.
type recovering struct {
	session                  *session.Session
	voters, clusterID        string
	lost                     []int32
	witnesses                []string
	dryRun, abandon, confirm bool
	stdout, stderr           io.Writer
}

const recoverHelp = `Create a new quorum from the best surviving copy of the metadata. That is the disk of a surviving
quorum node, or the copy of any running broker. No backup is needed.

Leave the survivors and the brokers running. --voters lists the new quorum: survivors, and nodes
with empty data directories. A survivor keeps its old Raft store in a subdirectory.

The report puts every metadata offset into one class:

  kept       committed, and in the new quorum
  uncertain  in the new quorum, but possibly never acknowledged
  lost       committed, but in no available copy (a dry run then exits with 10)
  unknown    no evidence; if it was written, only lost nodes or stopped brokers received it

The command refuses (exit code 78) while the old quorum has a leader or can elect one. It is safe to
interrupt and repeat. Its default --timeout is 5m. See "Lose the majority" in docs/operate/recovery.md.`

// RecoverCommand returns `skiff quorum recover`.
func RecoverCommand(s *session.Session) *cobra.Command {
	r := &recovering{session: s}
	cmd := &cobra.Command{
		Use:   "recover --voters ID@HOST:PORT,...",
		Short: "Recover a quorum that has lost most or all of its disks",
		Long:  recoverHelp,
		Example: "  skiff quorum recover --voters 101@c1:9093,102@c2:9093,103@c3:9093 --dry-run\n" +
			"  skiff quorum recover --voters 101@c1:9093 --lost 102,103 --confirm",
		Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r.stdout, r.stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
			if !cmd.Flags().Changed("timeout") {
				s.Timeout = recoverTimeout
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			return r.run(ctx)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&r.voters, "voters", "", "all nodes of the new quorum, as `ID@HOST:PORT,...` (required)")
	flags.Int32SliceVar(&r.lost, "lost", nil, "treat these unreachable members of the old quorum as lost, as `ID,...`")
	flags.StringArrayVar(&r.witnesses, "witness", nil,
		"also use the data `DIRECTORY` of a stopped quorum node or broker (repeatable)")
	flags.StringVar(&r.clusterID, "cluster-id", "",
		"ignore nodes and brokers that do not belong to the cluster with this `ID`")
	flags.BoolVar(&r.dryRun, "dry-run", false, "show the report without changing any node")
	flags.BoolVar(&r.abandon, "abandon", false, "cancel an interrupted recovery that no node has committed")
	flags.BoolVar(&r.confirm, "confirm", false,
		"also allow metadata changes again, if no offset is reported lost and every broker was available")
	return cmd
}

func (r *recovering) note(line string) { fmt.Fprintln(r.stderr, human.Printable(line)) }

func (r *recovering) run(ctx context.Context) error {
	nodes, err := voters.ParseVoters(r.voters)
	if err != nil {
		return err
	}
	progress := output.ProgressOf(r.stderr)
	defer progress.Clear()
	options, err := bootstrapOptions(r.session, r.clusterID, progress)
	if err != nil {
		return err
	}
	if r.abandon {
		return r.cancel(ctx, nodes, options)
	}
	progress.Update(output.Task{Name: "recovering"})
	request := bootstrap.Recovery{Lost: r.lost, Controllers: r.session.KnownControllers(), AskBroker: brokerAsker(r.session), DryRun: r.dryRun}
	for _, dir := range r.witnesses {
		if !isDirectory(dir) { // a snapshot may contain entries that were never committed
			return exit.Failed(omitWitnessFix, "witness %s is not a directory", dir)
		}
		found, err := readWitness("directory "+dir, dir, true)
		if err != nil {
			return exit.Failed(omitWitnessFix, "witness %s: %v", dir, err)
		}
		request.Copies = append(request.Copies, found)
	}
	done, err := bootstrap.Recover(ctx, nodes, request, options)
	for _, w := range done.Warnings {
		r.note("warning: " + w)
	}
	if err != nil {
		return recoverError(err)
	}
	if !r.dryRun {
		voters.AdviseDenials(ctx, r.session, r.stderr, done.Report.FormerNodes, nodes)
	}
	progress.Clear()
	return r.finish(ctx, done)
}

// recoverError adds an exit code and a next step to a failed recovery.
func recoverError(err error) error {
	if exit.CodeOf(err) == exit.CodeRefused || errors.Is(err, bootstrap.ErrVoters) {
		return restoreError(err)
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("recover: %v",
		err), Fix: "start all voters and repeat the command; it resumes", Err: err}
}

// recoverResult is what recover prints.
type recoverResult struct {
	PlanID    string           `json:"plan_id,omitempty"`
	Lineage   string           `json:"lineage,omitempty"`
	DryRun    bool             `json:"dry_run"`
	Changed   bool             `json:"changed"`
	Confirmed bool             `json:"confirmed"`
	Report    *recovery.Report `json:"report"`
	Warnings  []string         `json:"warnings,omitempty"`
}

// finish waits for the new controller, and prints the report even if that fails.
func (r *recovering) finish(ctx context.Context, done bootstrap.Recovered) (err error) {
	value := recoverResult{DryRun: r.dryRun, Changed: !r.dryRun && !done.AlreadyInitialised, Report: done.Report, Warnings: done.Warnings}
	if !done.PlanID.IsZero() {
		value.PlanID, value.Lineage = done.PlanID.String(), done.Lineage.String()
	}
	if !r.dryRun {
		value.Confirmed, err = r.activate(ctx, done)
	}
	if err := cmp.Or(output.Print(r.stdout, r.session.Format, value, output.Rows{Lines: value.Report.Rows()}),
		err); err != nil {
		return err
	}
	lost := done.Report.Lost
	switch {
	case done.AlreadyInitialised:
		r.note("already recovered; this is the report of that recovery")
	case r.dryRun && !lost.Empty():
		return &exit.Error{
			Code: exit.CodeUnhealthy, Cause: "nothing was changed; the recovery would lose metadata " + lost.Text(),
			Fix: "start the stopped brokers, or pass their data directories with --witness; or accept the loss and omit --dry-run",
		}
	case r.dryRun:
		r.note("nothing was changed; without --dry-run the brokers move to the new quorum, which cannot be undone")
	}
	if r.dryRun || value.Confirmed {
		return nil
	}
	at := strings.Join(addressesOfVoters(r.voters), ",")
	next := fmt.Sprintf("check `skiff quorum awaiting --controllers %s`, then allow metadata changes with `skiff quorum confirm --controllers %s`", at, at)
	if r.confirm {
		return &exit.Error{Code: exit.CodeUnhealthy, Cause: "recovered, but not confirmed: metadata is lost, or a broker was not available", Fix: next}
	}
	r.note("next: " + next)
	return nil
}

// activate waits for an active controller and handles --confirm. It reports whether the new lineage is confirmed.
func (r *recovering) activate(ctx context.Context, done bootstrap.Recovered) (confirmed bool, err error) {
	c, err := r.session.DialQuorum(addressesOfVoters(r.voters))
	if err != nil {
		return false, err
	}
	defer c.Close()
	progress := output.ProgressOf(r.stderr)
	defer progress.Clear()
	progress.Update(output.Task{Name: "electing a controller"})
	active, err := c.ActiveStatus(ctx)
	if err != nil {
		return false, exit.Failed("run `skiff doctor`", "the quorum is recovered, but: %v", err)
	}
	r.note(fmt.Sprintf("node %d is the active controller", active.GetNodeId()))
	session.PrintWarnings(r.stderr, readPausedMirrors(ctx, c))
	if !r.confirm || !done.Report.Complete() {
		return !active.GetUnconfirmed(), nil
	}
	resp, err := c.ConfirmLineage(ctx, &controllerv1.ConfirmLineageRequest{Lineage: done.Lineage.Proto()})
	if err == nil && resp.GetError() != nil {
		err = errors.New(resp.GetError().GetMessage())
	}
	if err != nil {
		return false, exit.Failed("repeat the command", "the quorum is recovered, but not confirmed: %v", err)
	}
	r.note("the recovery is confirmed")
	return true, nil
}

// cancel handles --abandon.
func (r *recovering) cancel(ctx context.Context, voters []bootstrap.Voter, options bootstrap.Options) error {
	nodes, err := bootstrap.Abandon(ctx, voters, r.dryRun, options)
	if err != nil {
		return recoverError(err)
	}
	value := struct {
		Prepared []int32 `json:"prepared_nodes"`
		Changed  bool    `json:"changed"`
	}{append([]int32{}, nodes...), len(nodes) > 0 && !r.dryRun}
	if len(nodes) == 0 {
		r.note("no recovery is prepared, nothing changed")
	}
	table := output.Rows{Head: []string{"prepared nodes", "changed"}}
	table.Add(session.IDs(nodes), value.Changed)
	return output.Print(r.stdout, r.session.Format, value, table)
}
