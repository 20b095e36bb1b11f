package quorumcmd

import (
	"context"
	"net"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
)

// stay returns the handler of refusal.stay. It also keeps the quorum port open, for `skiff doctor`.
func stay(cfg *config.Quorum, logger hclog.Logger) daemon.Stay {
	serve := func(ctx context.Context, refusal *exit.Error) error {
		store, err := daemon.OpenControllerTLS(cfg.Node, principal.Controller, logger)
		if err != nil {
			return err
		}
		defer daemon.WatchTLS(tlsfiles.NewSet(store))()
		listener, err := net.Listen("tcp", cfg.Listener.Address())
		if err != nil {
			return err
		}
		settings := quorum.Config{NodeID: cfg.NodeID, TLS: store, Access: cfg.Access, Logger: logger}
		return quorum.ServeRefusal(ctx, settings, listener, &quorumv1.NodeRefusal{Cause: refusal.Cause, Fix: refusal.Fix})
	}
	return daemon.Stay{Node: cfg.Node, Role: "quorum", Logger: logger, Serve: serve}
}
