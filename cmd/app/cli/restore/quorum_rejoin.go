package restore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/identity"
)

// rejoinResult is what rejoin prints.
type rejoinResult struct {
	// Aside is the directory with the old files. It is empty if there were none.
	Aside   string   `json:"aside"`
	Files   []string `json:"files"`
	Changed bool     `json:"changed"`
}

// rejoining holds the flags of `skiff quorum rejoin`.
type rejoining struct {
	session       *session.Session
	dir           string
	dryRun, force bool
}

// RejoinCommand returns `skiff quorum rejoin`.
func RejoinCommand(s *session.Session) *cobra.Command {
	r := &rejoining{session: s}
	cmd := &cobra.Command{
		Use:   "rejoin --data-dir DIR",
		Short: "Set a stopped node's data aside, so that it copies the metadata from the others",
		Long: `Set the data of a stopped quorum node aside. At its next start the node copies the metadata from
the other nodes and votes again. Use this if its directory is damaged or was restored from a backup.

The old files move to DIR/aside-TIME; nothing is deleted. The command first checks that the other
nodes have an active controller. It is safe to repeat. Run it as the user that owns DIR.`,
		Example: "  skiff quorum rejoin --data-dir /var/lib/skiff/quorum",
		Args:    session.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	cmd.Flags().StringVar(&r.dir, "data-dir", "", "the quorum node's data `DIRECTORY` (required)")
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "list the files that would move, and change nothing")
	cmd.Flags().BoolVar(&r.force, "force", false, "do not check for an active controller")
	return cmd
}

func (r *rejoining) run(cmd *cobra.Command) error {
	if r.dir == "" {
		return exit.Usage(cmd.CommandPath()+" --help", "--data-dir is required")
	}
	if err := checkNodeOwner(r.dir); err != nil {
		return err
	}
	plan, err := identity.PlanRejoin(r.dir, time.Now())
	if err != nil {
		return rejoinError(err)
	}
	defer plan.Close()
	if !plan.Started {
		if err := r.checkQuorum(cmd, plan); err != nil {
			return err
		}
	}
	value := rejoinResult{Files: append([]string{}, plan.Files...)}
	if plan.Aside != "" {
		value.Aside = filepath.Join(r.dir, plan.Aside)
	}
	switch {
	case plan.Started && !plan.Moving:
		fmt.Fprintln(cmd.ErrOrStderr(), "already set aside, nothing changed; start the node")
	case r.dryRun:
		fmt.Fprintln(cmd.ErrOrStderr(), "dry run: nothing was changed")
	default:
		if err := plan.SetAside(); err != nil {
			return rejoinError(err)
		}
		value.Changed = true
		fmt.Fprintln(cmd.ErrOrStderr(), "start the node; `skiff quorum status` shows when it votes again")
	}
	table := output.Fields("aside", value.Aside, "files", strings.Join(value.Files, " "), "changed", value.Changed)
	return output.Print(cmd.OutOrStdout(), r.session.Format, value, table)
}

// checkQuorum fails unless the other nodes have an active controller and a majority. Otherwise the node could not join,
// and its directory may be the best copy of the metadata.
func (r *rejoining) checkQuorum(cmd *cobra.Command, plan *identity.RejoinPlan) error {
	if known := r.session.KnownControllers(); len(known) > 0 {
		plan.Addresses = known
	} else {
		r.session.Controllers = plan.Addresses
	}
	if r.force {
		return nil
	}
	ctx, cancel := r.session.WithTimeout(cmd)
	defer cancel()
	c, controllers, err := r.session.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	status, err := c.ActiveStatus(ctx)
	if err == nil {
		// A controller stays active until its lease ends, even if stopping this node has cost it the majority. It responds
		// to this read only after a majority has accepted a new heartbeat.
		if _, err = c.ListAwaiting(ctx, &controllerv1.ListAwaitingRequest{}); err != nil && ctx.Err() != nil {
			err = fmt.Errorf("node %d was active, but reaches no majority without this node", status.GetNodeId())
		}
	}
	if err != nil {
		return &exit.Error{
			Code: exit.CodeRefused, Cause: fmt.Sprintf("no active controller at %s; nothing was changed: %s",
				strings.Join(controllers, ", "), client.Reason(err)),
			Fix: "start the other nodes, or pass their addresses with --controllers; if their disks are lost, keep this one and run `skiff doctor`", Err: err,
		}
	}
	found := status.GetPlan().GetClusterId()
	if plan.ClusterID != "" && found != plan.ClusterID {
		return &exit.Error{
			Code: exit.CodeRefused, Fix: "correct --data-dir or --controllers",
			Cause: fmt.Sprintf("%s belongs to cluster %s, but the active controller belongs to cluster %s; nothing was changed",
				r.dir, plan.ClusterID, found),
		}
	}
	plan.ClusterID = found
	return nil
}

// checkNodeOwner fails if another user runs the node in dir.
// That user could not read the files that this command writes.
func checkNodeOwner(dir string) error {
	info, err := os.Stat(filepath.Join(dir, disk.LockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return rejoinError(err)
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() {
		return exit.Failed(fmt.Sprintf("repeat the command with sudo -u '#%d'", stat.Uid),
			"the files in %s belong to user %d, but this command runs as user %d", dir, stat.Uid, os.Geteuid())
	}
	return nil
}

func rejoinError(err error) error {
	var stop *exit.Error
	switch {
	case errors.Is(err, disk.ErrLocked):
		return exit.Failed("stop the node first", "%v", err)
	case errors.Is(err, identity.ErrNotQuorumDirectory), errors.Is(err, fs.ErrNotExist):
		return exit.Usage(
			"pass the node's metadata.log.dir; for a new disk, start the node and run `skiff quorum replace ID`", "%v", err)
	case errors.As(err, &stop):
		return stop
	}
	return exit.Failed("correct the cause and repeat the command; it resumes", "%v", err)
}
