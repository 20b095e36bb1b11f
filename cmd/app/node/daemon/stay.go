package daemon

import (
	"context"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Stay implements refusal.stay. Kubernetes restarts a container after every exit code, so exit code 78 would become a
// crash loop that hides its cause.
type Stay struct {
	Node config.Node
	// Role is quorum or broker.
	Role   string
	Logger hclog.Logger
	// Serve reports the refusal on the role's own port until ctx is done. It may be nil.
	Serve func(ctx context.Context, refusal *exit.Error) error
}

// After returns err, the error that stopped the node. If that has exit code 78 and refusal.stay is set, it first runs
// the admin server until ctx is done. The process is then live and never ready. It holds no lock on its directories, so
// an operator can run `skiff quorum rejoin` or `skiff broker adopt` beside it.
func (s Stay) After(ctx context.Context, err error) error {
	refusal, ok := exit.AsRefused(err)
	if !ok || !s.Node.RefusalStay || ctx.Err() != nil {
		return err
	}
	s.Logger.Error("refusing to run; staying up because refusal.stay is set", "reason", refusal.Cause, "fix", refusal.Fix)
	if failure := s.serve(ctx, refusal); failure != nil {
		s.Logger.Error("cannot stay up", "error", failure)
	}
	return err
}

func (s Stay) serve(ctx context.Context, refusal *exit.Error) error {
	access, err := OpenAdminAccess(s.Node, s.Logger)
	if err != nil {
		return err
	}
	defer WatchTLS(tlsfiles.NewSet(access.TLS))()
	listeners, err := Listen(s.Node.AdminListeners)
	if err != nil {
		return err
	}
	status := Status{
		Role: s.Role, NodeID: s.Node.NodeID, PID: os.Getpid(), Version: Version(),
		NotReadyReason: "refuses to run: " + refusal.Cause + "; fix: " + refusal.Fix,
	}
	defer ServeAll(listeners, Admin{
		Ready:    func() (bool, string) { return false, status.NotReadyReason },
		Status:   func() any { return status },
		Registry: NewRegistry(), Access: access,
	}, s.Logger)()
	NotifyStarted(s.Logger)
	if s.Serve != nil {
		return s.Serve(ctx, refusal)
	}
	<-ctx.Done()
	return nil
}
