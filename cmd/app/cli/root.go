// Package cli assembles the skiff command line from its sub-packages, which are cut by noun. Each imports only those
// after it: run, diagnose, brokers, restore, voters, mirrors, manifests, data, security, profiles, session.
//
// A command is a function that takes the session, in the file of its noun: `skiff topic create` is in data/topic.go.
// A long command has a file of its own, such as data/topic_undelete.go.
//
// Results go to stdout in the format selected by -o. Errors go to stderr, as one line for the cause and one for the
// fix. Commands return a [exit.Error] to set the exit code.
package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/brokers"
	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/diagnose"
	"github.com/skiffmq/skiff/cmd/app/cli/manifests"
	"github.com/skiffmq/skiff/cmd/app/cli/mirrors"
	"github.com/skiffmq/skiff/cmd/app/cli/profiles"
	"github.com/skiffmq/skiff/cmd/app/cli/restore"
	"github.com/skiffmq/skiff/cmd/app/cli/run"
	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/voters"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/brokercmd"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/command"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/quorumcmd"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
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
	root := session.ParentCommand("skiff", "A Kafka-compatible cluster with its own Raft quorum")
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return config.FlagError(cmd.CommandPath(), cmd.Flags(), err)
	})
	addHelpGroup(root, "Run a cluster:",
		append(daemons(), run.UpCommand(), run.NodeCommand(), run.ContainerCommand(), kubernetesCommand())...)
	addHelpGroup(root, "Use a cluster:",
		consoleCommand(), data.TopicCommand(), data.GroupCommand(), data.TxnCommand(),
		configCommand(), security.QuotaCommand(), manifests.ExportCommand(), manifests.ApplyCommand())
	addHelpGroup(root, "Secure a cluster:",
		security.PKICommand(), security.UserCommand(), security.ACLCommand(), security.TokenCommand(),
		security.Command())
	addHelpGroup(root, "Diagnose problems:",
		diagnose.DoctorCommand(), diagnose.ExplainCommand(), diagnose.HistoryCommand(), run.HealthCommand(),
		diagnose.DebugCommand(), restore.LogCommand(), versionCommand())
	addHelpGroup(root, "Maintain and repair:",
		quorumCommand(), brokers.BrokerCommand(), restore.SnapshotCommand(), brokers.BalanceCommand(),
		brokers.ReassignCommand(), brokers.ElectCommand(), brokers.FeatureCommand(), mirrors.Command())
	addHelpGroup(root, toolGroup, profiles.Command())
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

// configCommand groups the commands for node configuration and for dynamic configs. check and print have one subcommand
// per role, because the roles have different flags.
func configCommand() *cobra.Command {
	cmd := session.ParentCommand("config", "Check a node's configuration, or change topic, group and broker configs")
	check := session.ParentCommand("check", "Validate a node's configuration without starting the node")
	show := session.ParentCommand("print", "Print every config key of a node with its value and source")
	for _, role := range []config.Role{config.RoleQuorum, config.RoleBroker} {
		check.AddCommand(run.ConfigCheckCommand(role))
		show.AddCommand(run.ConfigPrintCommand(role))
	}
	cmd.AddCommand(check, show)
	cmd.AddCommand(data.ConfigCommands()...)
	return cmd
}

func quorumCommand() *cobra.Command {
	cmd := session.ParentCommand("quorum", "Initialise, inspect and manage the metadata quorum")
	s := session.New(cmd)
	cmd.AddCommand(voters.InitCommand(s), voters.StatusCommand(s), voters.TransferCommand(s))
	cmd.AddCommand(voters.AddCommand(s), voters.ReplaceCommand(s), voters.RemoveCommand(s), voters.ApplyCommand(s))
	cmd.AddCommand(voters.SetAddressCommand(s), restore.RejoinCommand(s))
	cmd.AddCommand(restore.RecoverCommand(s), restore.AwaitingCommand(s), restore.ConfirmCommand(s))
	return cmd
}

// daemons returns quorumd and brokerd as subcommands.
func daemons() []*cobra.Command {
	return []*cobra.Command{command.Of(quorumcmd.Program), command.Of(brokercmd.Program)}
}

func versionCommand() *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{
		Use: "version", Short: "Print the version and build information", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			info := daemon.ReadBuildInfo()
			table := output.Rows{}
			table.Add("version", info.Version)
			table.Add("revision", info.Revision)
			table.Add("go", info.Go)
			table.Add("platform", info.Platform)
			return output.Print(cmd.OutOrStdout(), format, info, table)
		},
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}
