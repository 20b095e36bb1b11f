package session

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/internal/exit"
)

// ParentCommand returns a command that only groups subcommands. Unlike cobra's default, it fails on an unknown one.
func ParentCommand(use, short string) *cobra.Command {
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

// NoArgs is like cobra.NoArgs, but returns a usage error with a next step.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return exit.Usage(cmd.CommandPath()+" --help", "%s takes no arguments, got %q", cmd.CommandPath(), args)
}

// OneArg requires exactly one non-empty argument.
func OneArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 {
		return NonEmptyArgs(cmd, args)
	}
	return exit.Usage(cmd.CommandPath()+" --help", "%s takes one argument, got %d", cmd.CommandPath(), len(args))
}

// OptionalArg allows one non-empty argument.
func OptionalArg(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return OneArg(cmd, args)
}

// AtLeastOneArg requires one or more non-empty arguments.
func AtLeastOneArg(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return NonEmptyArgs(cmd, args)
	}
	return exit.Usage(cmd.CommandPath()+" --help", "%s takes at least one argument", cmd.CommandPath())
}

// NonEmptyArgs rejects empty arguments, which usually come from unset shell variables.
func NonEmptyArgs(cmd *cobra.Command, args []string) error {
	if i := slices.Index(args, ""); i >= 0 {
		return exit.Usage("is a shell variable unset? See "+cmd.CommandPath()+" --help", "argument %d of %s is empty",
			i+1, cmd.CommandPath())
	}
	return nil
}

// ParseBroker reads a broker id from an argument.
func ParseBroker(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, exit.Usage("skiff broker list", "%q is not a valid broker id", text)
	}
	return int32(id), nil
}

// StandardOutput is the file name that selects stdout.
const StandardOutput = "-"
