package cli

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// finder holds the flags that most commands share, and uses them to locate the cluster. Order of precedence:
// --bootstrap-server and --controllers, --config, --data, SKIFF_CONTROLLERS, SKIFF_DATA, and ./skiff-data. If a profile
// applies, it fills bootstrap, controllers and commandConfig before the command runs.
type finder struct {
	bootstrap     []string
	controllers   []string
	data          string
	dataFlag      func() bool // reports whether --data was given
	config        string
	commandConfig string
	timeout       time.Duration
	format        output.Format
	asOf          string // value of --as-of; empty means now
	stderr        io.Writer
	// profile is the name of the profile in use, or empty. reportProfile is called through checkProfile.
	profile       string
	reportProfile func() error
	// found are the addresses of the quorum that needQuorum has got from the brokers.
	found []string
	// clusterID is set by the first connection, so that all clients of one command use the same cluster.
	clusterID string
	// clientID is the client id that brokers see. It may be empty.
	clientID string
	// dial is nil, unless [WithDial] replaces TCP.
	dial tlsfiles.DialFunc
}

// addFinder adds the shared flags to a command and its subcommands.
func addFinder(cmd *cobra.Command) *finder {
	f := &finder{format: output.Table, stderr: io.Discard}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&f.bootstrap, "bootstrap-server", nil, "addresses of brokers, as `host:port,...`")
	flags.StringSliceVar(&f.controllers, "controllers", nil, "addresses of quorum nodes, as `host:port,...` (env SKIFF_CONTROLLERS)")
	flags.StringVar(&f.data, "data", dataDefault(), "`DIRECTORY` of a local cluster started by skiff up (env SKIFF_DATA)")
	flags.StringVarP(&f.config, "config", "c", "", "read the quorum's addresses from a node's configuration `FILE`")
	f.commandConfigFlag(flags)
	f.profileFlag(cmd)
	cmd.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		f.dial, _ = cmd.Context().Value(dialKey{}).(tlsfiles.DialFunc)
		f.useProfile(cmd)
	}
	f.timeout = 10 * time.Second
	flags.Var((*timeoutFlag)(&f.timeout), "timeout", "time limit for the whole command")
	flags.VarP(&f.format, "output", "o", "output format")
	f.dataFlag = func() bool { return flags.Changed("data") }
	return f
}

// localFinder returns a finder for the local cluster in a directory.
func localFinder(data string, timeout time.Duration) *finder {
	return &finder{data: data, dataFlag: func() bool { return true }, timeout: timeout, stderr: io.Discard}
}

// withTimeout returns the command's context, limited by --timeout.
func (f *finder) withTimeout(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	f.stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), f.timeout)
}
