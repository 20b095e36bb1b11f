package data

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
)

// patienceDefault outlasts the failover of a broker that hangs, which takes a session timeout.
const patienceDefault = 30 * time.Second

// patienceFlag replaces --timeout for a command that runs as long as there are records.
func patienceFlag(cmd *cobra.Command, patience *time.Duration) {
	*patience = patienceDefault
	cmd.Flags().Var((*session.TimeoutFlag)(patience), "timeout", "fail if the cluster makes no progress for this long")
}

// RegistryFlag adds --schema-registry. Its default is not the variable, because the help would show the password.
func RegistryFlag(cmd *cobra.Command, address *string) {
	cmd.Flags().StringVar(address, "schema-registry", "", "decode Avro and Protobuf with the schema registry at this `URL` (env SKIFF_SCHEMA_REGISTRY; use that if the URL has a password)")
}

// OpenRegistry returns nil if neither the flag nor the variable is set.
func OpenRegistry(address string) (*schema.Registry, error) {
	if address = cmp.Or(address, os.Getenv("SKIFF_SCHEMA_REGISTRY")); address == "" {
		return nil, nil
	}
	return schema.NewRegistry(address)
}

// withStream calls do with a topic and a context that the first SIGINT or SIGTERM ends. A second signal kills the
// process, which may be blocked in a write.
func withStream(s *session.Session, cmd *cobra.Command, name string, patience time.Duration, do func(context.Context, *records.Topic) error) error {
	if cmd.Flags().Changed("timeout") {
		s.Timeout = patience // otherwise a wrong address fails as soon as with other commands
	}
	return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
		topic, err := records.Open(ctx, admin, name)
		if err != nil {
			return err
		}
		if s.Dial != nil { // a test in a synctest bubble, which cannot receive signals
			return do(cmd.Context(), topic)
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		context.AfterFunc(ctx, stop)
		signal.Ignore(syscall.SIGPIPE) // a closed pipe becomes an error, so a consumer can leave its group
		return do(ctx, topic)
	})
}

// isTerminal reports whether a stream is a terminal.
func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetWinsize(int(file.Fd()), unix.TIOCGWINSZ)
	return err == nil
}
