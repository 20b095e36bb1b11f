package run

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/cli/manifests"
	"github.com/skiffmq/skiff/cmd/app/cli/security"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/voters"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/quorum/bootstrap"
)

// UpCommand returns `skiff up`.
func UpCommand() *cobra.Command {
	o, level, noConsole, files := localcluster.Options{}, int32(0), false, []string(nil)
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Run a local cluster for development and testing",
		Long: `Run quorum nodes (c1, c2, ...) and brokers (b1, b2, ...) as child processes until Ctrl-C or SIGTERM.
If the data directory already contains a cluster, that cluster is started again. A higher --brokers
then adds brokers to it.

Brokers listen on ports 9092, 9192, 9292, ..., and quorum nodes on 9093, 9193, 9293, ... Use --port
to shift all ports.

The console is at http://127.0.0.1:9600, or on a free port if that is taken. The last line of the
output has its address.`,
		Example: `  skiff up
  skiff up --secure
  skiff up --apply cluster.yaml
  skiff up --brokers 6 --racks a,b,c
  skiff up --controllers 1 --brokers 1 --port 0 --ready-file ready.json`,
		Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, abort, stop := session.UntilSignal(cmd.Context())
			defer stop()
			executable, err := os.Executable()
			if err != nil {
				return exit.Failed("", "cannot find the path of this binary: %v", err)
			}
			o.Executable = executable
			o.Init = func(ctx context.Context, nodes []localcluster.Spec) error {
				return initialise(ctx, session.Local(o.Data, o.Wait), nodes, level)
			}
			o.Stdout, o.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
			if o.Data == "" {
				return exit.Usage("write --data DIRECTORY", "--data is empty")
			}
			if err := checkUpNumbers(cmd, &o); err != nil {
				return err
			}
			if o.Setup, err = applyFiles(cmd, files, o); err != nil {
				return err
			}
			o.Console = !noConsole
			return localcluster.Run(ctx, abort, o)
		},
	}
	addUpFlags(cmd.Flags(), &o)
	cmd.Flags().Int32Var(&level, "level", 0, "start a new cluster at this `LEVEL` of skiff.version (default: the highest)")
	cmd.Flags().BoolVar(&noConsole, "no-console", false, "do not start the console")
	cmd.Flags().StringArrayVar(&files, "apply", nil,
		"run skiff apply with this `FILE` or directory before the cluster counts as ready (repeatable)")
	return cmd
}

// applyFiles reads the files at once, so that a mistake starts no cluster. It returns nil if there are none.
func applyFiles(cmd *cobra.Command, files []string, o localcluster.Options) (func(context.Context) error, error) {
	if len(files) == 0 {
		return nil, nil
	}
	m, err := manifest.Load(files, cmd.InOrStdin())
	return func(ctx context.Context) error {
		s := session.Local(o.Data, o.Wait)
		s.Format = output.Table
		err := manifests.Apply{Stdout: o.Stderr, Stderr: o.Stderr}.Run(ctx, s, m)
		if failed, ok := errors.AsType[*exit.Error](err); ok {
			failed.Fix = "correct the file, or start the cluster without --apply and then run `skiff apply`"
		}
		return err
	}, err
}

// checkUpNumbers also marks the numbers that were not given.
func checkUpNumbers(cmd *cobra.Command, o *localcluster.Options) error {
	for _, n := range []struct {
		name         string
		value        *int
		least, unset int
	}{
		{"controllers", &o.Controllers, 1, localcluster.Unset}, {"brokers", &o.Brokers, 0, localcluster.Unset},
		{"port", &o.Port, 0, localcluster.Unset}, {"console-port", &o.ConsolePort, 1, 0},
	} {
		switch {
		case !cmd.Flags().Changed(n.name):
			*n.value = n.unset
		case *n.value < n.least:
			return exit.Usage(cmd.CommandPath()+" --help", "--%s is %d, and must be at least %d", n.name, *n.value, n.least)
		}
	}
	return nil
}

func addUpFlags(f *pflag.FlagSet, o *localcluster.Options) {
	f.IntVar(&o.Controllers, "controllers", 3, "number of quorum nodes")
	f.IntVar(&o.Brokers, "brokers", 3, "number of brokers")
	f.StringVar(&o.Data, "data", session.DataDefault(), "`DIRECTORY` for the cluster's data and logs (env SKIFF_DATA)")
	f.IntVar(&o.Port, "port", 9092, "port of the first broker; 0 picks free ports and reuses them on later starts")
	f.IntVar(&o.ConsolePort, "console-port", 0,
		"`PORT` of the console (default: 9600, shifted by --port, or a free port if that is taken)")
	f.StringSliceVar(&o.Racks, "racks", nil, "`RACKS` to assign to the brokers round-robin, for example a,b,c")
	f.BoolVar(&o.Secure, "secure", false, "create a cluster with TLS, SASL and ACLs, and print how to connect")
	f.BoolVar(&o.Namespaces, "network-namespaces", false,
		"run each node in its own network namespace, for skiff node isolate (requires Linux and root)")
	f.StringVar(&o.ReadyFile, "ready-file", "",
		"write the cluster's addresses to this JSON `FILE` when all nodes are ready")
	f.StringArrayVar(&o.Set, "set", nil, "set a config key on all nodes, as `KEY=VALUE` (repeatable)")
	o.Wait = time.Minute
	f.Var((*session.TimeoutFlag)(&o.Wait), "wait", "how long to wait for all nodes to become ready")
}

// initialise initialises the quorum of a local cluster. In a secure cluster it also sets the super user's password.
func initialise(ctx context.Context, s *session.Session, nodes []localcluster.Spec, level int32) error {
	members := make([]bootstrap.Voter, 0, len(nodes))
	for _, node := range nodes {
		members = append(members, bootstrap.Voter{NodeID: node.ID, Address: node.Address()})
	}
	if _, err := voters.Init(ctx, s, members, bootstrap.Options{NewCluster: true, Level: level}); err != nil ||
		s.LocalCredentials() == "" {
		return err
	}
	password, err := localcluster.Secrets(s.Data).Password()
	if err != nil {
		return err
	}
	requests, err := security.PasswordRequests(pki.Admin, security.BothMechanisms, security.ScramIterations, password)
	if err != nil {
		return err
	}
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	out, err := security.AlterScram(ctx, c, requests, false)
	if err != nil {
		return advice.QuorumError("create the user admin", err)
	}
	return out.Failed("create the user admin")
}
