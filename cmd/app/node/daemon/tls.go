package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/identity"
)

// OpenTLS loads the certificates of a listener. The error is a [*exit.Error].
//
// A node starts with an expired certificate that only clients see, because its replication and its other listeners
// still work. Without a logger, as in `skiff config check`, that is an error.
func OpenTLS(settings tlsfiles.Config, logger hclog.Logger) (*tlsfiles.Store, error) {
	settings.OpensExpired = logger != nil && !settings.BetweenNodes
	store, err := tlsfiles.Open(settings, logger)
	if err != nil {
		return nil, &exit.Error{
			Code: exit.CodeUsage, Err: err, Cause: fmt.Sprintf("TLS of listener %s: %v", settings.Listener, err),
			Fix: "correct the files, or the ssl.* and tls.* keys (docs/operate/security.md)",
		}
	}
	return store, nil
}

// WatchTLS reloads the stores at their interval and on SIGHUP, until the caller calls stop.
func WatchTLS(stores tlsfiles.Set) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watchers sync.WaitGroup
	for _, store := range stores {
		hangups := make(chan os.Signal, 1)
		signal.Notify(hangups, syscall.SIGHUP)
		watchers.Go(func() {
			defer signal.Stop(hangups)
			store.Watch(ctx, hangups)
		})
	}
	return func() {
		cancel()
		watchers.Wait()
	}
}

// OpenControllerTLS loads the certificates for the quorum port, and checks that they belong to this node. It returns
// nil if controller.tls is off. logger may be nil.
func OpenControllerTLS(node config.Node, role principal.Role, logger hclog.Logger) (*tlsfiles.Store, error) {
	if node.ControllerTLS == nil {
		return nil, nil
	}
	store, err := OpenTLS(*node.ControllerTLS, logger)
	if err != nil {
		return nil, err
	}
	if err := store.CheckSelf(role, node.NodeID); err != nil {
		return nil, exit.Usage("use the certificate that `skiff pki create` made for this node, or list the principals of all nodes in super.users",
			"the quorum would reject this node: %v", err)
	}
	return store, nil
}

// CheckExposure returns a warning if the quorum port is plaintext beyond loopback. If that is only the default and the
// data directory is new, it returns an error instead. An existing directory starts, so that an upgrade stops no quorum.
func CheckExposure(cfg *config.Quorum) (warnings []string, err error) {
	if !cfg.Exposed() {
		return nil, nil
	}
	problem := fmt.Sprintf("the quorum port %s has no TLS, so every host that reaches it can read all credentials and control the cluster", cfg.Listener.Address())
	const fix = "make certificates with `skiff pki create` (docs/operate/security.md)"
	if _, err := os.Stat(filepath.Join(cfg.DataDir, identity.MetaFile)); cfg.PlaintextByDefault &&
		errors.Is(err, fs.ErrNotExist) {
		return nil, exit.Usage(fix+", or set controller.tls=off on a network that you trust", "%s", problem)
	}
	return []string{problem + "; restrict it with a firewall, or " + fix}, nil
}
