package manifests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/manifest/remote"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Apply is one run of `skiff apply`.
type Apply struct {
	remote.Options
	DryRun, Yes bool
	// Origin names where the manifest is from. The default is "the file".
	Origin string
	// Stdout receives the plan, and Stderr everything else.
	Stdout, Stderr io.Writer
}

// ApplyCommand returns `skiff apply`.
func ApplyCommand() *cobra.Command {
	var files []string
	var a Apply
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Make the topics, configs, ACLs, quotas and users match files",
		Args: session.NoArgs,
		Long: `Check the files, print the plan, and make the changes with your own rights.
"skiff export" shows the format.

A listed object gets exactly the listed configs. An unlisted topic is never deleted or changed; only
"state: absent" deletes one. A step that can remove records or weaken their protection needs a
confirmation on the terminal, or --yes. If a run is interrupted, run it again.
A mirrored topic is left alone until its promotion.

The exit code is 10 if --check finds a difference, or if an undo is incomplete.`,
		Example: `  skiff apply -f cluster.yaml --dry-run
  skiff apply -f teams/ --prune
  skiff apply -f teams/ --prune --check
  skiff export --as-of 15m | skiff apply -f - --prune`,
	}
	s := newSession(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(files) == 0 {
			return exit.Usage("pass -f FILE, -f DIRECTORY, or -f - for standard input", "there is no file to apply")
		} else if a.Check && a.SetPasswords {
			return exit.Usage("leave out one of them", "--check cannot compare passwords, so it excludes --set-passwords")
		}
		m, err := manifest.Load(files, cmd.InOrStdin())
		if err != nil {
			return err
		}
		a.Stdout, a.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
		return a.Run(cmd.Context(), s, m)
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&files, "file", "f", nil,
		"a `FILE`, a directory with YAML files at any depth, or - for standard input (repeatable)")
	flags.BoolVar(&a.DryRun, "dry-run", false, "check and print the plan, and change nothing")
	flags.BoolVar(&a.Check, "check", false,
		"change nothing, name who caused each difference, and exit with 10 if there is one")
	flags.BoolVar(&a.Prune, "prune", false,
		"remove the unlisted ACLs, quotas, and cluster, broker and group configs in the files' scopes")
	flags.BoolVar(&a.SetPasswords, "set-passwords", false, "also set the passwords of the users that exist already")
	flags.BoolVarP(&a.Yes, "yes", "y", false, "confirm the steps that can remove records or weaken their protection")
	return cmd
}

// Run prints the plan and carries it out.
func (a Apply) Run(ctx context.Context, s *session.Session, m *manifest.Manifest) error {
	progress := output.ProgressOf(a.Stderr)
	defer progress.Clear()
	r, err := connect(ctx, s, progress, m.Undo)
	if err != nil {
		return err
	}
	defer r.Cluster.Close()
	r.Salt = salt
	if n := len(m.Outside); n > 0 {
		r.Warn(fmt.Sprintf("%s lies outside the scope of its file (%s in all)", m.Outside[0], human.Count(n, "object")))
	}
	r.Progress = func(phase string, done, total int) {
		progress.Update(output.Task{Name: phase, Done: int64(done), Total: int64(total), Unit: "steps"})
	}
	p, err := r.Plan(ctx, m, a.Options)
	progress.Clear()
	if err != nil {
		return err
	}
	if err := printPlan(a.Stdout, progress, s.Format, p); err != nil {
		return err
	}
	switch differences := len(p.Steps) + len(p.Skipped); {
	case differences == 0 && len(p.Mirrored) > 0:
		fmt.Fprintf(progress, "apart from %s, the cluster matches the file; there is nothing to do\n",
			human.Count(len(p.Mirrored), "mirrored topic"))
		return nil
	case differences == 0:
		fmt.Fprintf(progress, "the cluster matches %s; there is nothing to do\n", cmp.Or(a.Origin, "the file"))
		return nil
	case a.Check:
		return unfinished("correct the file, or run the same command without --check",
			"the cluster differs from the file in %s", human.Count(differences, "place"))
	case a.DryRun:
		fmt.Fprintf(progress, "the plan has %s; nothing was changed\n", human.Count(len(p.Steps), "step"))
		return nil
	}
	p, err = a.confirmed(ctx, r, m, p)
	if err != nil {
		return err
	}
	if err := r.Run(ctx, p); err != nil {
		return err
	}
	progress.Clear()
	summary := "applied " + human.Count(len(p.Steps), "step")
	if slices.ContainsFunc(p.Steps, func(s *plan.Step) bool { return s.Action == plan.Move }) {
		summary += "; `skiff reassign list` shows the moves that still run"
	}
	fmt.Fprintln(progress, summary)
	if len(p.Skipped) > 0 && m.Undo {
		return unfinished(p.Skipped[0].Next, "the undo is incomplete in %s; the first is %s: %s",
			human.Count(len(p.Skipped), "place"), p.Skipped[0].Name, p.Skipped[0].Reason)
	}
	return nil
}

func unfinished(fix, format string, args ...any) error {
	return &exit.Error{Code: exit.CodeUnhealthy, Cause: fmt.Sprintf(format, args...), Fix: fix}
}

func salt(u manifest.User, c *controllerv1.ScramUpsertion) (*controllerv1.ScramUpsertion, error) {
	password, source := os.Getenv(u.PasswordEnv), "the variable "+u.PasswordEnv
	if u.PasswordFile != "" {
		data, err := config.ReadBounded(u.PasswordFile)
		if err != nil {
			return nil, err
		}
		password, _, _ = strings.Cut(string(data), "\n") // as in `skiff user set`
		password, source = strings.TrimSuffix(password, "\r"), "the first line of "+u.PasswordFile
	}
	if password == "" {
		return nil, errors.New(source + " has no password")
	}
	return security.ScramUpsertion(c.GetName(), fsm.ScramMechanism(c.GetMechanism()), c.GetIterations(), password)
}
