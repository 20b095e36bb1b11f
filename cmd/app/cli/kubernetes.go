package cli

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/image/kubernetes"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// kubernetesCommand is hidden, because its flags change together with the chart.
func kubernetesCommand() *cobra.Command {
	cmd := session.ParentCommand("kubernetes", "Run a step of the Helm chart")
	cmd.Hidden = true
	cmd.AddCommand(kubernetesPrepare(), kubernetesMaintain(), kubernetesRack(), kubernetesAwait())
	return cmd
}

func kubernetesPrepare() *cobra.Command {
	var broker, quorum []string
	cmd := releaseCommand("prepare", "Check the config, write the Secrets, and remove the nodes of surplus pods", func(ctx context.Context, r *kubernetes.Release) error {
		return r.Prepare(ctx, time.Now())
	})
	cmd.Flags().StringArrayVar(&broker, "broker-config", nil, "`KEY=VALUE` of the brokers to check (repeatable)")
	cmd.Flags().StringArrayVar(&quorum, "quorum-config", nil, "`KEY=VALUE` of the quorum nodes to check (repeatable)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		return cmp.Or(config.CheckSettings(config.RoleBroker, broker, "config or broker.config"),
			config.CheckSettings(config.RoleQuorum, quorum, "config or quorum.config"))
	}
	return cmd
}

func kubernetesMaintain() *cobra.Command {
	return releaseCommand("maintain", "Set up the voters and the first users, and then renew certificates", func(ctx context.Context, r *kubernetes.Release) error {
		listeners, err := daemon.Listen([]string{":9646"})
		if err != nil {
			return err
		}
		var result atomic.Pointer[error]
		result.Store(new(errors.New("setting up the cluster")))
		defer daemon.ServeAll(listeners, daemon.Admin{Ready: func() (bool, string) {
			if err := *result.Load(); err != nil {
				return false, err.Error()
			}
			return true, ""
		}}, r.Logger)()
		r.Maintain(ctx, func(err error) { result.Store(&err) })
		return nil
	})
}

func kubernetesRack() *cobra.Command {
	var node, label, file string
	cmd := releaseCommand("rack",
		"Write a broker's rack into a configuration file", func(ctx context.Context, r *kubernetes.Release) error {
			settings, err := r.Rack(ctx, node, label)
			if err != nil {
				return err
			}
			return os.WriteFile(file, []byte(settings), 0o644)
		})
	cmd.Flags().StringVar(&node, "node", "", "`NAME` of the Kubernetes node")
	cmd.Flags().StringVar(&label, "label", "", "`LABEL` of the node that has the rack")
	cmd.Flags().StringVar(&file, "file", "", "`FILE` to write")
	return cmd
}

func kubernetesAwait() *cobra.Command {
	cmd := &cobra.Command{Use: "await", Short: "Wait until enough brokers are up", Args: session.NoArgs}
	brokers := cmd.Flags().Int("brokers", 0, "wanted `NUMBER` of brokers")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s := session.New(&cobra.Command{})
		return kubernetes.AwaitBrokers(cmd.Context(), *brokers, func() (*fsm.Image, error) { return s.PublicImage(cmd) },
			config.Logging{Level: "info"}.Logger(cmd.ErrOrStderr(), "await"))
	}
	return cmd
}

// releaseCommand returns a command that passes the release of its flags to run. It finds the cluster through
// SKIFF_CONTROLLERS and SKIFF_COMMAND_CONFIG.
func releaseCommand(use, short string, run func(context.Context, *kubernetes.Release) error) *cobra.Command {
	r := &kubernetes.Release{}
	cmd := &cobra.Command{Use: use, Short: short, Args: session.NoArgs}
	flags := cmd.Flags()
	flags.StringVar(&r.Name, "name", "", "`PREFIX` of the names of all objects")
	flags.StringVar(&r.Domain, "domain", "", "DNS `DOMAIN` of the Services")
	flags.IntVar(&r.Brokers, "brokers", 0, "wanted `NUMBER` of brokers")
	flags.IntVar(&r.Voters, "voters", 0, "wanted `NUMBER` of quorum nodes")
	flags.StringVar(&r.ExternalHost, "external-host", "", "`HOST` of a broker outside Kubernetes; {id} stands for its id")
	flags.StringSliceVar(&r.ConsoleHosts, "console-host", nil, "further host `NAMES` of the console")
	flags.StringVar((*string)(&r.Certificates), "certificates", string(kubernetes.Issued),
		"`SOURCE` of the certificates: issued, own or none")
	flags.BoolVar(&r.NoInit, "no-init", false, "do not initialise an empty quorum")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if !slices.Contains([]kubernetes.Certificates{kubernetes.Issued, kubernetes.Own, kubernetes.None}, r.Certificates) {
			return exit.Usage("pass issued, own or none", "invalid --certificates %q", r.Certificates)
		}
		if r.API, err = kubernetes.NewAPI(kubernetes.AccountDir); err != nil {
			return err
		}
		r.Logger = config.Logging{Level: "info"}.Logger(cmd.ErrOrStderr(), use)
		r.Skiff = func(ctx context.Context, input string, args ...string) error {
			r.Logger.Info("running a command", "arguments", strings.Join(args, " "))
			root := Command()
			root.SetArgs(args)
			root.SetIn(strings.NewReader(input))
			root.SetOut(cmd.OutOrStdout())
			root.SetErr(output.ProgressOf(cmd.ErrOrStderr()))
			return root.ExecuteContext(ctx)
		}
		s := session.New(&cobra.Command{})
		r.ClusterID = func(ctx context.Context) (string, error) { return runningClusterID(ctx, s) }
		ctx, _, stop := session.UntilSignal(cmd.Context())
		defer stop()
		return run(ctx, r)
	}
	return cmd
}

// runningClusterID returns the cluster id of the active controller.
func runningClusterID(ctx context.Context, s *session.Session) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	c, _, err := s.AnyQuorum()
	if err != nil {
		return "", err
	}
	defer c.Close()
	status, err := c.ActiveStatus(ctx)
	return status.GetPlan().GetClusterId(), err
}
