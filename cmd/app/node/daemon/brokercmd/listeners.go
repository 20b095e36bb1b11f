package brokercmd

import (
	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// secureListeners adds TLS and SASL to the listeners of out, and TLS to its connections to the quorum.
// It returns the certificates that it has loaded.
func secureListeners(cfg *config.Broker, out *brokerd.Config, logger hclog.Logger) (stores tlsfiles.Set, err error) {
	if out.ControllerTLS, err = daemon.OpenControllerTLS(cfg.Node, principal.Broker, logger); err != nil {
		return nil, err
	}
	stores = tlsfiles.NewSet(out.ControllerTLS)
	out.InterBrokerSASL = cfg.InterBrokerSASL
	for i, settings := range cfg.Security {
		l := &out.Listeners[i]
		l.Exposed = settings.Exposed
		l.Security = kafka.ListenerSecurity{SessionMax: settings.SessionMax, FailureDelay: settings.FailureDelay, SASLBytesMax: int(settings.SASLBytesMax)}
		if settings.SASL != nil {
			l.Security.SASL = sasl.NewServer(*settings.SASL, logger.With("listener", l.Name))
		}
		if settings.TLS != nil {
			if l.Security.TLS, err = daemon.OpenTLS(*settings.TLS, logger); err != nil {
				return nil, err
			}
			stores = append(stores, l.Security.TLS)
		}
	}
	return stores, nil
}
