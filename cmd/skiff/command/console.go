package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/console"
	"github.com/skiffmq/skiff/internal/exit"
)

// consoleGCPercent limits the garbage that large records leave. Go's default would double the history in memory too.
const consoleGCPercent = 50

func consoleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "console", Short: "Show the cluster in a browser, as it is and as it was", Args: noArgs,
		Long: `Serve web pages that show the cluster, every metadata change with its cause, and the state at any
earlier moment. The console changes nothing; it shows the command for each change. It runs until
SIGINT or SIGTERM, and also starts while the cluster is down.

It needs Describe on the cluster, and on all topics, groups and transactional ids. The health, the
time line and the changes come from the quorum. With only --bootstrap-server, the console asks the
brokers for the quorum's addresses when it starts. If it cannot read the quorum, it shows only
groups, transactions and records.

On loopback it has no login. Any other address needs --auth-sasl, --auth-file, or a password for
the user admin in SKIFF_CONSOLE_PASSWORD. Records are then read with the rights of the user who
logged in. See docs/operate/security.md.`,
		Example: "  skiff console\n  skiff console --controllers c1:9093,c2:9093,c3:9093 --listen 127.0.0.1:8080\n" +
			"  skiff console --listen :9600 --auth-sasl SCRAM-SHA-512 --tls-cert tls.crt --tls-key tls.key",
	}
	f := addFinder(cmd)
	cmd.PersistentFlags().Lookup("timeout").Usage = "time limit for each call to the cluster"
	address := cmd.Flags().String("listen", cmp.Or(os.Getenv("SKIFF_CONSOLE_LISTEN"), "127.0.0.1:9600"), "serve the pages on this `host:port`; port 0 chooses a free one (env SKIFF_CONSOLE_LISTEN)")
	access := addConsoleAccess(cmd.Flags())
	var registryAddress string
	registryFlag(cmd, &registryAddress)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		registry, err := openRegistry(registryAddress)
		if err != nil {
			return err
		}
		f.findQuorum(cmd)
		cluster, err := f.openCluster()
		if err != nil {
			return err
		}
		defer cluster.Close()
		ctx, _, stop := untilSignal(cmd.Context())
		defer stop()
		listener, err := listenForConsole(*address)
		if err != nil {
			return err
		}
		defer listener.Close()
		if err := access.open(ctx, cluster, listener.Addr(), cmd.ErrOrStderr()); err != nil {
			return err
		}
		if os.Getenv("GOGC") == "" {
			debug.SetGCPercent(consoleGCPercent)
		}
		c := console.New(console.Config{Cluster: cluster, Name: f.clusterName(), Timeout: f.timeout, Registry: registry})
		fmt.Fprintf(cmd.OutOrStdout(), "The console is at %s\n", access.url(listener.Addr()))
		return c.Serve(ctx, listener, access.Access)
	}
	return cmd
}

// findQuorumTimeout is how long a cluster that is down delays the start of the console.
const findQuorumTimeout = 3 * time.Second

// findQuorum sets --controllers if the flags name only brokers, and their quorum is readable. Otherwise it warns.
func (f *finder) findQuorum(cmd *cobra.Command) {
	cluster, err := f.openCluster()
	if err != nil {
		return // the caller gets the same error
	}
	defer cluster.Close()
	if cluster.HasQuorum() {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), min(f.timeout, findQuorumTimeout))
	defer cancel()
	if f.controllers, err = cluster.FindQuorum(ctx); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the console shows only groups, transactions and records; pass --controllers for the rest: cannot find the quorum: %v\n", err)
	}
}

func listenForConsole(address string) (net.Listener, error) {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, exit.Usage("write it as host:port, for example 127.0.0.1:9600", "--listen: %v", err)
	}
	listener, err := net.Listen("tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, exit.Failed("open that address if it is a console, or choose another port with --listen", "another process already listens on %s", address)
	case err != nil:
		return nil, exit.Failed("pass an address of this machine with --listen", "%v", err)
	}
	return listener, nil
}

// clusterName returns a name that is easier to recognise than the cluster id, or "".
func (f *finder) clusterName() string {
	if found, err := f.find(); err == nil && found.local {
		return cmp.Or(f.profile, "local")
	}
	return f.profile
}
