package cli

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/internal/exit"
)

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

func parseBroker(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, exit.Usage("skiff broker list", "%q is not a valid broker id", text)
	}
	return int32(id), nil
}

// standardOutput is the file name that selects stdout.
const standardOutput = "-"
