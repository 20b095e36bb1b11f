// Package session is what all commands share. A [Session] holds the shared flags, finds the cluster and its
// credentials, and sends requests. A [Mutation] is a change with its dry run. The package also checks arguments.
package session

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
// applies, it fills Bootstrap, Controllers and CommandConfig before the command runs.
type Session struct {
	Bootstrap     []string
	Controllers   []string
	Data          string
	DataGiven     func() bool // reports whether --data was given
	Config        string
	CommandConfig string
	Timeout       time.Duration
	Format        output.Format
	AsOf          string // value of --as-of; empty means now
	Stderr        io.Writer
	// profile is the name of the profile in use, or empty. reportProfile is called through CheckProfile.
	profile       string
	reportProfile func() error
	// Found are the addresses of the quorum that NeedQuorum has got from the brokers.
	Found []string
	// ClusterID is set by the first connection, so that all clients of one command use the same cluster.
	ClusterID string
	// ClientID is the client id that brokers see. It may be empty.
	ClientID string
	// Dial is nil, unless [WithDial] replaces TCP.
	Dial tlsfiles.DialFunc
}

// New adds the shared flags to a command and its subcommands.
func New(cmd *cobra.Command) *Session {
	s := &Session{Format: output.Table, Stderr: io.Discard}
	flags := cmd.PersistentFlags()
	flags.StringSliceVar(&s.Bootstrap, "bootstrap-server", nil, "addresses of brokers, as `host:port,...`")
	flags.StringSliceVar(&s.Controllers, "controllers", nil,
		"addresses of quorum nodes, as `host:port,...` (env SKIFF_CONTROLLERS)")
	flags.StringVar(&s.Data, "data", DataDefault(), "`DIRECTORY` of a local cluster started by skiff up (env SKIFF_DATA)")
	flags.StringVarP(&s.Config, "config", "c", "", "read the quorum's addresses from a node's configuration `FILE`")
	s.CommandConfigFlag(flags)
	s.profileFlag(cmd)
	cmd.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		s.Dial, _ = cmd.Context().Value(dialKey{}).(tlsfiles.DialFunc)
		s.useProfile(cmd)
	}
	s.Timeout = 10 * time.Second
	flags.Var((*TimeoutFlag)(&s.Timeout), "timeout", "time limit for the whole command")
	flags.VarP(&s.Format, "output", "o", "output format")
	s.DataGiven = func() bool { return flags.Changed("data") }
	return s
}

// Local returns a session for the local cluster in a directory.
func Local(data string, timeout time.Duration) *Session {
	return &Session{Data: data, DataGiven: func() bool { return true }, Timeout: timeout, Stderr: io.Discard}
}

// WithTimeout returns the command's context, limited by --timeout.
func (s *Session) WithTimeout(cmd *cobra.Command) (context.Context, context.CancelFunc) {
	s.Stderr = cmd.ErrOrStderr()
	return context.WithTimeout(cmd.Context(), s.Timeout)
}
