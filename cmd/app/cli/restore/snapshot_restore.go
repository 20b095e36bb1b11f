package restore

import (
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
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// restoring holds the flags and output streams of `skiff snapshot restore`.
type restoring struct {
	session   *session.Session
	voters    string
	clusterID string
	replace   bool
	// endRunning allows replacing a quorum that is still running.
	endRunning bool
	goBack     bool
	dryRun     bool
	witnesses  []string
	repairs    []string
	stdout     io.Writer
	stderr     io.Writer
}

func snapshotRestore(s *session.Session) *cobra.Command {
	r := &restoring{session: s}
	cmd := &cobra.Command{
		Use:   "restore FILE --voters ID@HOST:PORT,...",
		Short: "Restore a snapshot into running, empty quorum nodes",
		Long: `Create a new quorum from a snapshot. The nodes must be running with empty data directories. The
whole file is validated first. The command is safe to repeat: it resumes an interrupted attempt. See
"Restore a snapshot" in docs/operate/recovery.md for the full procedure.

Without --replace, the result is a separate cluster with a new id. Use that to test a backup.

With --replace, the new quorum takes over the original cluster. Its brokers join automatically, and
old quorum nodes stop permanently when they reach the new ones. The restore fails while a majority of
the old quorum is running. If only one node has lost its disk, use "skiff quorum replace"
instead.

Every broker has a copy of the metadata, usually a newer one. "skiff quorum recover" keeps it, and
needs no snapshot. So --replace refuses while a broker, an old node or a witness has newer metadata.
--yes-go-back drops it on purpose. That can delete records, for example with an earlier retention.ms.

After the restore, each partition elects the replica with the most complete log. Until you run
"skiff quorum confirm", no record is deleted, and only configs can be changed.

The lost cluster may have kept running after the snapshot was saved. Pass its data directories or
newer snapshots with --witness, so that the new quorum starts above their offsets and epochs.

If you restore a second time, pass a data directory of the first attempt with --witness. Otherwise
each broker needs "skiff broker adopt".`,
		Example: "  skiff snapshot restore nightly.snapshot --voters 101@c1:9093,102@c2:9093,103@c3:9093 --dry-run\n" +
			"  skiff snapshot restore nightly.snapshot --voters 101@c1:9093,102@c2:9093,103@c3:9093 --replace --yes-go-back --witness /var/lib/skiff/old",
		Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.stdout, r.stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
			ctx, _, stop := session.UntilSignal(cmd.Context())
			defer stop()
			return r.run(ctx, args[0])
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&r.voters, "voters", "", "all nodes of the new quorum, as `ID@HOST:PORT,...` (required)")
	flags.StringVar(&r.clusterID, "cluster-id", "", "`ID` of the new cluster, without --replace (default: a random id)")
	flags.BoolVar(&r.replace, "replace", false, "take over the original cluster and its brokers")
	flags.BoolVar(&r.endRunning, "yes-end-the-running-quorum", false,
		"with --replace: restore even if the old quorum is still running, and stop it permanently")
	flags.BoolVar(&r.goBack, "yes-go-back", false,
		"with --replace: restore even if newer metadata exists, and drop the changes since the snapshot")
	flags.BoolVar(&r.dryRun, "dry-run", false, "check the file and the nodes, and show the result without restoring")
	flags.StringArrayVar(&r.witnesses, "witness", nil,
		"start above the offsets and epochs found in `PATH`, a data directory or snapshot of the lost cluster (repeatable)")
	flags.StringArrayVar(&r.repairs, "repair", nil,
		"repair an inconsistent snapshot with this `RULE`; the error message lists the rules (repeatable)")
	return cmd
}

func (r *restoring) run(ctx context.Context, path string) error {
	nodes, err := voters.ParseVoters(r.voters)
	if err != nil {
		return err
	}
	img, err := r.load(path)
	if err != nil {
		return err
	}
	witnesses, err := r.readWitnesses()
	if err != nil {
		return err
	}
	progress := output.ProgressOf(r.stderr)
	defer progress.Clear()
	options, err := bootstrapOptions(r.session, r.clusterID, progress)
	if err != nil {
		return err
	}
	options.WatchForBrokers = true
	progress.Update(output.Task{Name: "restoring"})
	// An unreachable broker delays both checks.
	ctx, cancel := context.WithTimeout(ctx, r.session.Timeout+bootstrap.BrokerWatch+2*askBrokerTimeout)
	defer cancel()
	restored, err := bootstrap.Restore(ctx, nodes,
		bootstrap.Restoration{
			Image: img, Replace: r.replace, Witnesses: witnesses,
			Controllers: r.session.KnownControllers(), EndRunning: r.endRunning, DryRun: r.dryRun,
			AskBroker: brokerAsker(r.session), GoBack: r.goBack,
		},
		options)
	if errors.Is(err, bootstrap.ErrNewerMetadata) {
		return exit.Refused("nothing was changed. To keep it, "+r.wayWithoutLoss(restored)+
			". To drop it on purpose, which can delete records, add --yes-go-back", "%v", err)
	}
	if err != nil {
		return restoreError(err)
	}
	if r.replace && !r.dryRun {
		var former []int32
		for node := range img.Controllers() {
			former = append(former, node.ID)
		}
		voters.AdviseDenials(ctx, r.session, r.stderr, former, nodes)
	}
	progress.Clear()
	return r.report(path, restored)
}

// wayWithoutLoss returns the step that keeps the metadata which is newer than the snapshot.
func (r *restoring) wayWithoutLoss(found bootstrap.Restored) string {
	if len(found.Running) > 0 {
		return "restore a new snapshot of the running quorum"
	}
	arguments, orFile := r.voters, ""
	if r.session.CommandConfig != "" {
		arguments += " --command-config " + r.session.CommandConfig
	}
	for _, path := range r.witnesses {
		if isDirectory(path) {
			arguments += " --witness " + path
		} else {
			orFile = ", or restore the newest snapshot"
		}
	}
	return "run `skiff quorum recover --voters " + arguments + "`" + orFile
}

// bootstrapOptions returns the options of a restore or a recovery.
func bootstrapOptions(s *session.Session, clusterID string, progress *output.Progress) (bootstrap.Options, error) {
	certificate, err := s.QuorumTLS()
	return bootstrap.Options{
		ClusterID: clusterID, TLS: certificate, Dial: s.Dial,
		Progress: func(line string) { fmt.Fprintln(progress, human.Printable(line)) },
		Advance: func(p bootstrap.Phase) {
			progress.Update(output.Task{Name: p.Name, Done: p.Done, Total: p.Total, Unit: p.Unit})
		},
	}, err
}

// note prints a line to standard error.
func (r *restoring) note(line string) { fmt.Fprintln(r.stderr, line) }

// restoreError adds an exit code and a next step to a failed restore.
func restoreError(err error) error {
	var refused *exit.Error
	switch {
	case errors.As(err, &refused):
		return refused
	case errors.Is(err, bootstrap.ErrVoters):
		return &exit.Error{Code: exit.CodeUsage, Cause: err.Error(), Fix: "list each voter once, with a unique id and address", Err: err}
	case errors.Is(err, bootstrap.ErrRestoration):
		return &exit.Error{Code: exit.CodeUsage, Cause: err.Error(), Fix: "nothing was changed; see `skiff snapshot restore --help` for valid flag combinations", Err: err}
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("restore: %v",
		err), Fix: "start the nodes and repeat the command; it resumes", Err: err}
}

// restoreSide summarises the metadata before or after a restore.
type restoreSide struct {
	ClusterID       string `json:"cluster_id"`
	Lineage         string `json:"lineage"`
	NextOffset      int64  `json:"next_metadata_offset"`
	ControllerEpoch int64  `json:"controller_epoch"`
	NextProducerID  int64  `json:"next_producer_id"`
	Brokers         int    `json:"brokers"`
	Topics          int    `json:"topics"`
	Partitions      int    `json:"partitions"`
	Led             int    `json:"partitions_with_leader"`
	Digest          string `json:"digest"`
}

func sideOf(img *fsm.Image) restoreSide {
	return restoreSide{
		ClusterID: img.ClusterID(), Lineage: img.Lineage().ID.String(), NextOffset: img.NextOffset(),
		ControllerEpoch: max(img.ControllerEpoch(), img.EpochBase()), NextProducerID: img.NextProducerID(),
		Brokers: img.NumBrokers(), Topics: img.NumTopics(), Partitions: img.NumPartitions(),
		Led: img.NumPartitions() - img.NumLeaderless(), Digest: img.Digest().String(),
	}
}

// restoreResult is what restore prints.
type restoreResult struct {
	File         string      `json:"file"`
	PlanID       string      `json:"plan_id"`
	DryRun       bool        `json:"dry_run"`
	Changed      bool        `json:"changed"`
	Resumed      bool        `json:"resumed"`
	Snapshot     restoreSide `json:"snapshot"`
	Restored     restoreSide `json:"restored"`
	Irreversible []string    `json:"irreversible"`
	Next         []string    `json:"next"`
}

func (v restoreResult) table() output.Rows {
	t := output.Rows{Head: []string{"", "snapshot", "restored"}}
	a, b := v.Snapshot, v.Restored
	t.Add("cluster id", a.ClusterID, b.ClusterID)
	t.Add("lineage", a.Lineage, b.Lineage)
	t.Add("next metadata offset", a.NextOffset, b.NextOffset)
	t.Add("controller epoch", a.ControllerEpoch, fmt.Sprintf("above %d", b.ControllerEpoch))
	t.Add("next producer id", a.NextProducerID, b.NextProducerID)
	t.Add("brokers", a.Brokers, fmt.Sprintf("%d, all fenced", b.Brokers))
	t.Add("topics", a.Topics, b.Topics)
	t.Add("partitions", a.Partitions, b.Partitions)
	t.Add("with a leader", a.Led, b.Led)
	t.Add("digest", session.ShortDigest(a.Digest), session.ShortDigest(b.Digest))
	return t
}

// randomID is shown in a dry run in place of ids that the real restore will generate.
const randomID = "(generated by the restore)"

// hideRandomIDs removes the values of a dry run that will differ in the real restore. The cluster id is known in
// advance with --replace or --cluster-id.
func (v *restoreResult) hideRandomIDs(clusterKnown bool) {
	number, _, _ := strings.Cut(v.Restored.Lineage, "/")
	v.PlanID, v.Restored.Lineage, v.Restored.Digest = "", number+"/"+randomID, ""
	if !clusterKnown {
		v.Restored.ClusterID = randomID
	}
}

// report prints the result and the next steps.
func (r *restoring) report(path string, done bootstrap.Restored) error {
	value := restoreResult{
		File: path, PlanID: done.PlanID.String(), DryRun: r.dryRun,
		Changed: !r.dryRun && !done.AlreadyInitialised, Resumed: done.Resumed,
		Snapshot: sideOf(done.Before), Restored: sideOf(done.After), Irreversible: r.irreversible(done), Next: r.next(done),
	}
	if r.dryRun && !done.Resumed {
		value.hideRandomIDs(r.replace || r.clusterID != "")
	}
	for _, w := range append(done.Warnings, pausedMirrors(done.After)...) {
		r.note("warning: " + w)
	}
	if len(done.NotAsked) > 0 && len(done.Running) == 0 { // no broker is ahead of a running quorum
		first := "To keep it, "
		if !r.dryRun {
			first = "It is dropped when they join. To keep it, if no broker has joined yet: restart the new voters with empty directories, then "
		}
		r.note(fmt.Sprintf("warning: brokers %s could not be asked, and their disks may have newer metadata than the snapshot. %sstart the brokers and %s",
			session.IDs(done.NotAsked), first, r.wayWithoutLoss(done)))
	}
	switch {
	case done.AlreadyInitialised:
		r.note("already restored, nothing changed")
	case r.dryRun:
		r.note("nothing was changed; without --dry-run the restore has these irreversible effects:")
		for _, line := range value.Irreversible {
			r.note("  " + line)
		}
	}
	if err := output.Print(r.stdout, r.session.Format, value, value.table()); err != nil {
		return err
	}
	if value.Changed {
		r.awaitLeader()
		for _, line := range value.Next {
			r.note("next: " + line)
		}
	}
	return nil
}

// leaderTimeout is how long restore waits for an active controller. An election takes about a second.
const leaderTimeout = 15 * time.Second

// awaitLeader waits for an active controller, and then for the other nodes, so that the next command finds a healthy
// quorum. A timeout is only a warning, because the restore itself is complete.
func (r *restoring) awaitLeader() {
	controllers := addressesOfVoters(r.voters)
	c, err := r.session.DialQuorum(controllers)
	if err != nil {
		r.note(fmt.Sprintf("warning: %v", err))
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), leaderTimeout)
	defer cancel()
	id := voters.AwaitActive(ctx, c, controllers)
	if id < 0 {
		r.note("warning: the quorum is restored, but no controller is active yet; check `skiff quorum status`")
		return
	}
	r.note(fmt.Sprintf("node %d is the active controller", id))
	if err := voters.AwaitServing(ctx, c, controllers); err != nil {
		r.note(fmt.Sprintf("warning: the quorum is restored, but not ready yet (%s); check `skiff quorum status`",
			client.Reason(err)))
	}
}

// irreversible lists the effects of the restore that cannot be undone.
func (r *restoring) irreversible(done bootstrap.Restored) []string {
	list := []string{"the voters' empty directories become part of the restored cluster"}
	if !r.replace {
		return list
	}
	if len(done.Running) > 0 {
		list = append(list, fmt.Sprintf("the running quorum nodes %s stop permanently", session.IDs(done.Running)))
	}
	if len(done.Newer) > 0 {
		list = append(list, "newer metadata is dropped: "+strings.Join(done.Newer, "; "))
	}
	return append(list,
		fmt.Sprintf("brokers of cluster %s join the restored quorum, and no longer accept the old one", done.ClusterID),
		"old quorum nodes stop permanently when they reach the restored quorum",
		fmt.Sprintf("metadata changes after offset %d are lost; brokers keep the records of newer topics for `skiff topic undelete`", done.Before.AppliedOffset()))
}

// next returns the commands to run after the restore.
func (r *restoring) next(bootstrap.Restored) []string {
	at := "--controllers " + strings.Join(addressesOfVoters(r.voters), ",")
	return []string{
		"skiff quorum awaiting " + at + "  # shows partitions that are waiting for brokers",
		"skiff quorum confirm --dry-run " + at + "  # shows the records that retention will delete",
		"skiff quorum confirm " + at + "  # allows deletions and metadata changes again",
	}
}

func addressesOfVoters(text string) []string {
	var list []string
	for item := range strings.SplitSeq(text, ",") {
		_, address, _ := strings.Cut(item, "@")
		list = append(list, strings.TrimSpace(address))
	}
	return list
}
