package run

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/principal"
)

// ConfigCheckCommand returns `skiff config check` for one role.
func ConfigCheckCommand(role config.Role) *cobra.Command {
	cmd := &cobra.Command{Use: role.String(), Short: "Validate the configuration and addresses of " + role.String(), Args: session.NoArgs}
	flags := config.AddFlags(cmd.Flags(), role)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, err := flags.Input()
		if err != nil {
			return err
		}
		warnings, err := checkConfig(cmd.Context(), role, in)
		if err != nil {
			return err
		}
		for _, w := range warnings {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
		}
		fmt.Fprintln(cmd.OutOrStdout(), "ok")
		return nil
	}
	return cmd
}

// checkConfig loads a configuration as the node would, and checks its addresses against DNS and the quorum.
func checkConfig(ctx context.Context, role config.Role, in config.Input) (warnings []string, err error) {
	if role == config.RoleQuorum {
		q, err := config.LoadQuorum(in)
		if err != nil {
			return nil, err
		}
		if err := checkCertificates(q.Node, principal.Controller, nil); err != nil {
			return nil, err
		}
		exposed, err := daemon.CheckExposure(q)
		return slices.Concat(q.Warnings, exposed, daemon.CheckAddresses(ctx, q.CheckAddresses)), err
	}
	b, err := config.LoadBroker(in)
	if err != nil {
		return nil, err
	}
	if err := checkCertificates(b.Node, principal.Broker, b.Security); err != nil {
		return nil, err
	}
	unreachable, conflicts := daemon.CheckQuorum(ctx, b)
	return slices.Concat(b.Warnings, b.SecurityWarnings(),
		daemon.CheckAddresses(ctx, b.CheckAddresses), unreachable, conflicts), nil
}

// checkCertificates loads every certificate that the node would load at its start.
func checkCertificates(node config.Node, role principal.Role, listeners []config.ListenerSecurity) error {
	if _, err := daemon.OpenControllerTLS(node, role, nil); err != nil {
		return err
	}
	for _, l := range listeners {
		if l.TLS == nil {
			continue
		}
		if _, err := daemon.OpenTLS(*l.TLS, nil); err != nil {
			return err
		}
	}
	_, err := daemon.OpenAdminAccess(node, nil)
	return err
}

// printedValue is one key in the output of print.
type printedValue struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
	Doc    string `json:"doc"`
}

// ConfigPrintCommand returns `skiff config print` for one role.
func ConfigPrintCommand(role config.Role) *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{Use: role.String(), Short: "Print the configuration of " + role.String(), Args: session.NoArgs}
	flags := config.AddFlags(cmd.Flags(), role)
	cmd.Flags().VarP(&format, "output", "o", "output format; json and yaml include a description of each key")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, err := flags.Input()
		if err != nil {
			return err
		}
		values, err := config.Load(role, in)
		if err != nil {
			return err
		}
		var list []printedValue
		table := output.Rows{Head: []string{"key", "value", "source"}}
		for _, v := range values.All() {
			list = append(list, printedValue{Key: v.Key.Name, Value: v.Shown(), Source: v.Source.String(), Doc: v.Key.Doc})
			source := v.Source.String()
			if v.Source.Kind == config.SourceFile {
				source = "file " + source // like "flag --node-id"; a source of two words moves below its row if it is long
			}
			data.AddConfigRow(&table, format, inspect.ConfigValue{Key: v.Key.Name, Value: v.Shown(), Source: source})
		}
		for _, w := range values.Warnings() {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
		}
		return output.Print(cmd.OutOrStdout(), format, list, table)
	}
	return cmd
}
