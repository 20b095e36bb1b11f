package cli

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Session holds the flags that most commands share, and uses them to locate the cluster. Order of precedence:
// --bootstrap-server and --controllers, --config, --data, SKIFF_CONTROLLERS, SKIFF_DATA, and ./skiff-data. If a profile
// applies, it fills bootstrap, controllers and commandConfig before the command runs.
type Session struct {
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

// newSession adds the shared flags to a command and its subcommands.
func newSession(cmd *cobra.Command) *Session {
	s := &Session{format: output.Table, stderr: io.Discard}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&s.bootstrap, "bootstrap-server", nil, "addresses of brokers, as `host:port,...`")
	flags.StringSliceVar(&s.controllers, "controllers", nil, "addresses of quorum nodes, as `host:port,...` (env SKIFF_CONTROLLERS)")
	flags.StringVar(&s.data, "data", dataDefault(), "`DIRECTORY` of a local cluster started by skiff up (env SKIFF_DATA)")
	flags.StringVarP(&s.config, "config", "c", "", "read the quorum's addresses from a node's configuration `FILE`")
	s.commandConfigFlag(flags)
	s.profileFlag(cmd)
	cmd.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		s.dial, _ = cmd.Context().Value(dialKey{}).(tlsfiles.DialFunc)
		s.useProfile(cmd)
	}
	s.timeout = 10 * time.Second
	flags.Var((*timeoutFlag)(&s.timeout), "timeout", "time limit for the whole command")
	flags.VarP(&s.format, "output", "o", "output format")
	s.dataFlag = func() bool { return flags.Changed("data") }
	return s
}

// localSession returns a session for the local cluster in a directory.
func localSession(data string, timeout time.Duration) *Session {
	return &Session{data: data, dataFlag: func() bool { return true }, timeout: timeout, stderr: io.Discard}
}

// withTimeout returns the command's context, limited by --timeout.
func (s *Session) withTimeout(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	s.stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), s.timeout)
}
