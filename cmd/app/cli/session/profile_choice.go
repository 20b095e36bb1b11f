package session

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/profile"
	"github.com/skiffmq/skiff/internal/exit"
)

// This file decides whether a command uses a profile. profileHelp has the order of precedence.

// ProfileVariable is the environment variable that selects a profile.
const ProfileVariable = "SKIFF_PROFILE"

// readingVerbs are the commands that do not print their profile. A new command prints it until it is listed here.
var readingVerbs = []string{
	"awaiting", "bundle", "check", "console", "consume", "denied", "describe", "diff", "doctor",
	"explain", "export", "get", "hanging", "history", "list", "plan", "review", "status", "verify", "wait",
}

// profileChoice is the profile of a command.
type profileChoice struct {
	// name is empty if the command uses no profile.
	name string
	profile.Profile
	// notes go to standard error.
	notes []string
}

// profileFlag adds --profile to a command and its subcommands.
func (s *Session) profileFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVar(&s.profile, "profile", "",
		"use the addresses and the client file of the profile with this `NAME` (env SKIFF_PROFILE)")
	cobra.CheckErr(cmd.RegisterFlagCompletionFunc("profile", CompleteProfile)) // fails only if the flag does not exist
}

// useProfile chooses and applies the profile before the command runs. CheckProfile reports the result.
func (s *Session) useProfile(cmd *cobra.Command) {
	choice, err := s.chooseProfile(cmd)
	if choice.name != "" && err == nil {
		choice.notes = append(choice.notes, s.applyProfile(cmd, choice)...)
	}
	s.reportProfile = sync.OnceValue(func() error {
		for _, note := range choice.notes {
			cmd.PrintErrln(note)
		}
		return err
	})
}

// CheckProfile must precede each use of the addresses or the credentials. Its first call prints the profile. Commands
// that read only local files never call it, so a damaged profile cannot stop them.
func (s *Session) CheckProfile() error {
	if s.reportProfile == nil {
		return nil
	}
	return s.reportProfile()
}

func (s *Session) chooseProfile(cmd *cobra.Command) (profileChoice, error) {
	for _, name := range []string{"profile", "controllers", "bootstrap-server", "config"} {
		// An unset variable in a script must not select the current profile.
		if flag := cmd.Flags().Lookup(name); flag != nil && flag.Changed && strings.Trim(flag.Value.String(), "[]") == "" {
			return profileChoice{}, exit.Usage("give it a value, or omit it", "--%s is empty", name)
		}
	}
	named := len(s.Bootstrap) > 0 || len(s.Controllers) > 0 || s.Config != "" || s.DataGiven()
	fromEnv := os.Getenv(ProfileVariable)
	switch nodes := nodesFlag(cmd); {
	case s.profile != "" && named:
		return profileChoice{}, exit.Usage("pass only one of them; `skiff profile create NAME --overwrite` changes a profile",
			"--profile cannot be combined with --controllers, --bootstrap-server, --config or --data")
	case s.profile != "":
		return readProfile(s.profile)
	case named:
		return profileChoice{}, nil
	case nodes != "":
		return unusedProfile(fromEnv, nodes+" names the nodes"), nil
	case fromEnv != "" && ClusterVariable() != "":
		return profileChoice{}, exit.Usage("unset one of them, or pass --profile", "both %s and %s name a cluster",
			ProfileVariable, ClusterVariable())
	case fromEnv != "":
		return readProfile(fromEnv)
	case ClusterVariable() != "":
		return profileChoice{}, nil
	case ClusterHere() != "":
		return unusedProfile("", ClusterHere()+" takes precedence"), nil
	}
	return readProfile("")
}

// readProfile returns the profile with the name. For "" it returns the current one, if there is one.
func readProfile(name string) (choice profileChoice, _ error) {
	file, err := profile.Read(profile.Path())
	if err != nil {
		return choice, err
	}
	if choice.name = cmp.Or(name, file.Current); choice.name != "" {
		choice.Profile, err = file.Get(choice.name)
	}
	return choice, err
}

// unusedProfile explains why the command does not use a profile that the user may expect. name is as for readProfile.
func unusedProfile(name, reason string) profileChoice {
	expected, err := readProfile(name)
	if err != nil || expected.name == "" {
		return profileChoice{} // the command does not need the file
	}
	return profileChoice{notes: []string{fmt.Sprintf("not using profile %s, because %s; pass --profile %[1]s to use it", expected.name, reason)}}
}

// applyProfile takes the addresses and the client file from the profile, and returns notes. Only the flag
// --command-config replaces the client file, because the variable may belong to another cluster.
func (s *Session) applyProfile(cmd *cobra.Command, choice profileChoice) (notes []string) {
	if !cmd.Flags().Changed("command-config") {
		if s.CommandConfig != "" && s.CommandConfig != choice.CommandConfig {
			notes = append(notes,
				"warning: profile "+choice.name+" ignores SKIFF_COMMAND_CONFIG; pass --command-config to use that file")
		}
		s.CommandConfig = choice.CommandConfig
	}
	s.profile, s.Controllers, s.Bootstrap = choice.name, choice.Controllers, choice.BootstrapServers
	if !slices.Contains(readingVerbs, cmd.Name()) || changesByFlag(cmd) {
		notes = append(notes, "using profile "+choice.name)
	}
	return notes
}

// changesByFlag reports whether a flag makes a reading command change something.
func changesByFlag(cmd *cobra.Command) bool {
	return cmd.Name() == "review" && cmd.Flags().Changed("reset") ||
		cmd.Name() == "consume" && cmd.Flags().Changed("group")
}

// nodesFlag returns the flag with which the command names its own nodes, or "". They may belong to any cluster.
func nodesFlag(cmd *cobra.Command) string {
	for _, name := range []string{"voters", "data-dir"} {
		if cmd.Flags().Changed(name) {
			return "--" + name
		}
	}
	if cmd.Name() == "save" && cmd.Flags().Changed("from") {
		return "--from"
	}
	return ""
}

// ClusterVariable returns the variable other than SKIFF_PROFILE that names a cluster, or "".
func ClusterVariable() string {
	for _, name := range []string{"SKIFF_CONTROLLERS", "SKIFF_DATA"} {
		if os.Getenv(name) != "" {
			return name
		}
	}
	return ""
}

// ClusterHere describes the cluster that a command finds without flags, variables and profiles, or returns "".
func ClusterHere() string {
	if _, err := localcluster.ReadState(DataDefault()); !errors.Is(err, os.ErrNotExist) {
		return "the local cluster in " + DataDefault()
	}
	if InContainerImage() {
		return "the cluster of this container"
	}
	return ""
}

// CompleteProfile offers the names of the profiles to the shell.
func CompleteProfile(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	f, err := profile.Read(profile.Path())
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return f.Names(), cobra.ShellCompDirectiveNoFileComp
}
