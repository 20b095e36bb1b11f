// Package cli implements the skiff command line. Each command is in a file named after it: `skiff topic create` is
// in topic_create.go, and topic.go holds what the topic commands share. Commands that differ only in one word share a
// file, as in quota_set_unset.go.
//
// Results go to stdout in the format selected by -o. Errors go to stderr, as one line for the cause and one for the
// fix. Commands return a [exit.Error] to set the exit code.
package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// Main runs the tool and returns its exit code.
func Main(args []string, stdout, stderr io.Writer) int {
	root := Command()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(output.ProgressOf(stderr))
	cmd, err := root.ExecuteContextC(context.Background())
	if cmd.Flag("command-config") != nil {
		err = advice.WithCredentialsFix(err)
	}
	return config.Report(stderr, "skiff", err)
}

// Command returns the whole tree of commands.
func Command() *cobra.Command {
	root := parentCommand("skiff", "A Kafka-compatible cluster with its own Raft quorum")
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return config.FlagError(cmd.CommandPath(), cmd.Flags(), err)
	})
	addHelpGroup(root, "Run a cluster:", append(daemons(), upCommand(), nodeCommand(), containerCommand(), kubernetesCommand())...)
	addHelpGroup(root, "Use a cluster:", consoleCommand(), topicCommand(), groupCommand(), txnCommand(), configCommand(), quotaCommand())
	addHelpGroup(root, "Secure a cluster:", pkiCommand(), userCommand(), aclCommand(), tokenCommand(), securityCommand())
	addHelpGroup(root, "Diagnose problems:", doctorCommand(), explainCommand(), historyCommand(), healthCommand(), debugCommand(), logCommand(), versionCommand())
	addHelpGroup(root, "Maintain and repair:", quorumCommand(), brokerCommand(), snapshotCommand(), balanceCommand(), reassignCommand(), electCommand(), featureCommand())
	addHelpGroup(root, toolGroup, profileCommand())
	root.SetHelpCommandGroupID(toolGroup)
	root.SetCompletionCommandGroupID(toolGroup)
	refuseEmpty(root)
	return root
}

// toolGroup also lists cobra's own commands, help and completion.
const toolGroup = "Set up this tool:"

// addHelpGroup adds commands that the help lists under a title.
func addHelpGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}

// refuseEmpty applies [config.RefuseEmpty] to a command and all its subcommands.
func refuseEmpty(cmd *cobra.Command) {
	config.RefuseEmpty(cmd.Flags())
	config.RefuseEmpty(cmd.PersistentFlags())
	for _, sub := range cmd.Commands() {
		refuseEmpty(sub)
	}
}

// parentCommand returns a command that only groups subcommands. Unlike cobra's default, it fails on an unknown one.
func parentCommand(use, short string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return exit.Usage(fixUnknown(cmd, args[0]), "unknown command %q for %q", args[0], cmd.CommandPath())
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
}

// fixUnknown suggests a similar subcommand, or else --help.
func fixUnknown(cmd *cobra.Command, word string) string {
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		return "did you mean " + cmd.CommandPath() + " " + strings.Join(near, ", or ") + "?"
	}
	return cmd.CommandPath() + " --help"
}

// noArgs is like cobra.NoArgs, but returns a usage error with a next step.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return exit.Usage(cmd.CommandPath()+" --help", "%s takes no arguments, got %q", cmd.CommandPath(), args)
}

// oneArg requires exactly one non-empty argument.
func oneArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nonEmptyArgs(cmd, args)
	}
	return exit.Usage(cmd.CommandPath()+" --help", "%s takes one argument, got %d", cmd.CommandPath(), len(args))
}

// optionalArg allows one non-empty argument.
func optionalArg(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return oneArg(cmd, args)
}

// atLeastOneArg requires one or more non-empty arguments.
func atLeastOneArg(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return nonEmptyArgs(cmd, args)
	}
	return exit.Usage(cmd.CommandPath()+" --help", "%s takes at least one argument", cmd.CommandPath())
}

// nonEmptyArgs rejects empty arguments, which usually come from unset shell variables.
func nonEmptyArgs(cmd *cobra.Command, args []string) error {
	if i := slices.Index(args, ""); i >= 0 {
		return exit.Usage("is a shell variable unset? See "+cmd.CommandPath()+" --help", "argument %d of %s is empty", i+1, cmd.CommandPath())
	}
	return nil
}

// untilSignal returns two contexts, which are cancelled by the first and by the second SIGINT or SIGTERM.
func untilSignal(parent context.Context) (first, second context.Context, stop func()) {
	if parent == nil {
		parent = context.Background()
	}
	first, endFirst := context.WithCancel(parent)
	second, endSecond := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	done := make(chan struct{})
	go func() {
		for _, end := range []context.CancelFunc{endFirst, endSecond} {
			select {
			case <-signals:
				end()
			case <-done:
				return
			}
		}
	}()
	return first, second, func() {
		signal.Stop(signals)
		close(done)
		endFirst()
		endSecond()
	}
}
