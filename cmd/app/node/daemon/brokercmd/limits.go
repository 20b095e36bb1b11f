package brokercmd

import (
	"cmp"
	"fmt"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/exit"
)

// serverLimits converts the configured limits for the Kafka server.
func serverLimits(cfg *config.Broker) kafka.Limits {
	l := cfg.Limits
	out := kafka.Limits{
		ConnectionsMax: l.ConnectionsMax, ConnectionRateMax: l.ConnectionRateMax,
		Listeners:                map[string]kafka.ListenerLimits{},
		ConnectionsPerAddressMax: cmp.Or(l.ConnectionsPerAddress, -1), // 0 would select the server's default
		ConnectionsByAddress:     l.ConnectionsByAddress,
		RequestBytesMax:          int(cfg.RequestBytesMax),
		InFlightBytesMax:         l.QueuedRequestBytes, IdleTimeout: cfg.ConnectionIdleMax,
		SendBufferBytes: int(cfg.SendBufferBytes),
		QuotaWindow:     l.QuotaWindow, QuotaBurst: l.QuotaBurst, FetchBytesMax: min(l.FetchBytes, kafka.FetchBytesMax),
	}
	for name, own := range l.Listeners {
		out.Listeners[name] = kafka.ListenerLimits(own)
	}
	return out
}

// checkMemory compares the limits that the operator has set with the broker's memory budgets. A raised request size
// that cannot hold is refused, because clients would fail.
// The other limits only make the broker slower, and get a warning.
//
// Kafka's sample file sets socket.request.max.bytes to its default. That must not stop a broker with little memory.
func checkMemory(cfg *config.Broker, memoryLimit int64) (warnings []string, err error) {
	budgets := brokerd.BudgetsFor(memoryLimit)
	if asked := int64(cfg.RequestBytesMax); asked > max(budgets.Requests, kafkaRequestBytes) {
		return nil, exit.Usage("lower socket.request.max.bytes, or remove it; a request may use an eighth of the broker's memory, and at most 256 MiB",
			"configuration: socket.request.max.bytes = %d, but this broker can hold requests of at most %d bytes",
			asked, budgets.Requests)
	}
	for _, l := range memoryBounds(cfg, memoryLimit) {
		if l.asked > l.bound && cfg.Values.Source(l.key).Kind != config.SourceDefault {
			warnings = append(warnings,
				fmt.Sprintf("%s = %d counts as %d, because of the broker's memory budget", l.key, l.asked, l.bound))
		}
	}
	return warnings, nil
}

// kafkaRequestBytes is Kafka's default of socket.request.max.bytes.
const kafkaRequestBytes = 100 << 20

// memoryBound is a configured limit, and the most that the broker's memory allows.
type memoryBound struct {
	key          string
	asked, bound int64
}

func memoryBounds(cfg *config.Broker, memoryLimit int64) []memoryBound {
	budgets := brokerd.BudgetsFor(memoryLimit)
	return []memoryBound{
		{"socket.request.max.bytes", int64(cfg.RequestBytesMax), budgets.Requests},
		{"queued.max.request.bytes", cfg.Limits.QueuedRequestBytes, budgets.Requests},
		{"fetch.max.bytes", int64(cfg.Limits.FetchBytes), min(kafka.FetchBytesMax, budgets.Answers/4)},
		{"log.cleaner.dedupe.buffer.size", cfg.CleanMemory, budgets.Cleaner},
	}
}
