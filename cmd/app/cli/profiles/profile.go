// Package profiles has the command profile. Package profile stores the profiles, and package session chooses one.
package profiles

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/profile"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

const profileHelp = `A profile names a cluster. It stores the addresses and the path of the client file, and no secret.

A command uses the first of these that is present:

  1. --profile, or else --controllers, --bootstrap-server, --config or --data
  2. SKIFF_PROFILE, or else SKIFF_CONTROLLERS or SKIFF_DATA
  3. the cluster of "skiff up" in ./skiff-data, or the cluster of this container
  4. the current profile, which "skiff profile use" selects

A profile's client file is used only with that profile. A command that names its nodes, for example
with --voters or --data-dir, uses a profile only if you pass --profile. Commands that change
something print the name of their profile.

The file is skiff/profiles.yaml in your configuration directory (~/.config on Linux), or
SKIFF_PROFILE_FILE.`

// Command returns `skiff profile`.
func Command() *cobra.Command {
	cmd := session.ParentCommand("profile", "Name a cluster with its addresses and client file, and select it")
	cmd.Long = profileHelp
	cmd.AddCommand(profileCreate(), profileUse(), profileList(), profileShow(), profileDelete())
	return cmd
}

func profileCreate() *cobra.Command {
	var p profile.Profile
	var use, overwrite bool
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a profile", Args: session.OneArg,
		Long: `Create a profile. The command does not connect to the cluster. With --controllers, all commands
work. With only --bootstrap-server, commands ask the brokers for the quorum's addresses.`,
		Example: "  skiff profile create prod --controllers c1:9093,c2:9093,c3:9093 --command-config ops.properties --use\n" +
			"  skiff profile create app --bootstrap-server b1:9092 --command-config app.properties",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			name := args[0]
			if p.CommandConfig, err = checkedClientFile(p.CommandConfig); err != nil {
				return err
			}
			if err := p.Check(name); err != nil {
				return exit.Usage("write `skiff profile create NAME --controllers HOST:PORT`, or pass --bootstrap-server",
					"%v", err)
			}
			err = profile.Update(cmd.Context(), profile.Path(), func(f *profile.File) error {
				if _, exists := f.Profiles[name]; exists && !overwrite {
					return exit.Usage("pass --overwrite to replace it", "profile %s already exists", name)
				}
				f.Profiles[name] = p
				if use {
					f.Current = name
				}
				use = f.Current == name
				return nil
			})
			if err == nil && use {
				noteCurrent(cmd, name)
			} else if err == nil {
				cmd.PrintErrf("profile %s is saved; pass --profile %[1]s, or run `skiff profile use %[1]s`\n", name)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&p.Controllers, "controllers", nil, "store these addresses of quorum nodes, as `host:port,...`")
	flags.StringSliceVar(&p.BootstrapServers, "bootstrap-server", nil,
		"store these addresses of brokers, as `host:port,...`")
	flags.StringVar(&p.CommandConfig, "command-config", "",
		"store the path of this `FILE` with Kafka's client keys for TLS and SASL")
	flags.BoolVar(&use, "use", false, "also make it the current profile")
	flags.BoolVar(&overwrite, "overwrite", false, "replace the profile if it exists")
	return cmd
}

// checkedClientFile returns the absolute path of a valid client file, or "" for "".
func checkedClientFile(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	if _, err := config.LoadClient(path); err != nil {
		return "", err
	}
	return filepath.Abs(path)
}

func profileUse() *cobra.Command {
	none := false
	cmd := &cobra.Command{
		Use: "use NAME|--none", Short: "Select the profile that commands use by default",
		ValidArgsFunction: session.CompleteProfile,
		Args: func(cmd *cobra.Command, args []string) error {
			if none {
				return session.NoArgs(cmd, args)
			}
			return session.OneArg(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.Join(args, "")
			err := profile.Update(cmd.Context(), profile.Path(), func(f *profile.File) (err error) {
				f.Current = name
				if !none {
					_, err = f.Get(name)
				}
				return err
			})
			if err == nil {
				noteCurrent(cmd, name)
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "select no profile")
	return cmd
}

// noteCurrent prints the current profile, and warns if commands in this shell would not use it.
func noteCurrent(cmd *cobra.Command, name string) {
	if name == "" {
		cmd.PrintErrln("no profile is current")
		return
	}
	cmd.PrintErrf("profile %s is current\n", name)
	winner := cmp.Or(session.ClusterVariable(), session.ClusterHere())
	if other := os.Getenv(session.ProfileVariable); other != "" && other != name {
		winner = session.ProfileVariable + "=" + other
	}
	if winner != "" {
		cmd.PrintErrf("warning: here %s takes precedence over it\n", winner)
	}
}

// listedProfile is one profile in the output of list and show.
type listedProfile struct {
	Name    string `json:"name"`
	Current bool   `json:"current"`
	profile.Profile
}

func listedProfileOf(f *profile.File, name string) listedProfile {
	p := f.Profiles[name]
	p.Controllers, p.BootstrapServers = append([]string{}, p.Controllers...), append([]string{}, p.BootstrapServers...)
	return listedProfile{Name: name, Current: name == f.Current, Profile: p}
}

func profileList() *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{
		Use: "list", Short: "List the profiles", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, err := profile.Read(profile.Path())
			if err != nil {
				return err
			}
			list := []listedProfile{}
			table := output.Rows{Head: []string{"profile", "current", "first address", "client file"}, Wide: []string{"client file"}}
			for _, name := range f.Names() {
				p := listedProfileOf(f, name)
				list = append(list, p)
				table.Add(name, p.Current, append(p.Controllers, p.BootstrapServers...)[0], p.CommandConfig)
			}
			if len(list) == 0 {
				cmd.PrintErrln("there are no profiles; create one with `skiff profile create NAME --controllers HOST:PORT`")
			}
			return output.Print(cmd.OutOrStdout(), format, list, table)
		},
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func profileShow() *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{
		Use: "show [NAME]", Short: "Show a profile; without a name, the one in SKIFF_PROFILE or the current one",
		ValidArgsFunction: session.CompleteProfile,
		Args:              session.OptionalArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := profile.Read(profile.Path())
			if err != nil {
				return err
			}
			name := cmp.Or(strings.Join(args, ""), os.Getenv(session.ProfileVariable), f.Current)
			if name == "" {
				return exit.Usage("pass a name, or run `skiff profile use NAME`", "no profile is current")
			}
			if _, err := f.Get(name); err != nil {
				return err
			}
			p := listedProfileOf(f, name)
			return output.Print(cmd.OutOrStdout(), format,
				p, output.Fields("profile", name, "current", p.Current, "controllers", strings.Join(p.Controllers, " "),
					"bootstrap servers", strings.Join(p.BootstrapServers,
						" "), "client file", p.CommandConfig, "stored in", profile.Path()))
		},
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func profileDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a profile, but not its client file",
		Args: session.OneArg, ValidArgsFunction: session.CompleteProfile,
		RunE: func(cmd *cobra.Command, args []string) error {
			note := "profile " + args[0] + " is deleted"
			err := profile.Update(cmd.Context(), profile.Path(), func(f *profile.File) error {
				_, err := f.Get(args[0])
				delete(f.Profiles, args[0])
				if f.Current == args[0] {
					f.Current, note = "", note+"; no profile is current"
				}
				return err
			})
			if err == nil {
				cmd.PrintErrln(note)
			}
			return err
		},
	}
}
