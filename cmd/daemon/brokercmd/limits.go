package brokercmd

import (
	"cmp"

	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/cmd/config"
)

// serverLimits converts the configured limits for the Kafka server.
func serverLimits(cfg *config.Broker) kafka.Limits {
	l := cfg.Limits
	out := kafka.Limits{
		ConnectionsMax: l.ConnectionsMax, ConnectionRateMax: l.ConnectionRateMax, Listeners: map[string]kafka.ListenerLimits{},
		ConnectionsPerAddressMax: cmp.Or(l.ConnectionsPerAddress, -1), // 0 would select the server's default
		ConnectionsByAddress:     l.ConnectionsByAddress,
		RequestBytesMax:          int(cfg.RequestBytesMax), InFlightBytesMax: l.QueuedRequestBytes, IdleTimeout: cfg.ConnectionIdleMax,
		QuotaWindow: l.QuotaWindow, QuotaBurst: l.QuotaBurst,
	}
	for name, own := range l.Listeners {
		out.Listeners[name] = kafka.ListenerLimits(own)
	}
	return out
}
