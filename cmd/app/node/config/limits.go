package config

import (
	"net/netip"
	"time"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Limits are a broker's limits on connections, and the settings of its quotas.
type Limits struct {
	// ConnectionLimits apply to all listeners together, and Listeners holds those of single listeners, by name.
	ConnectionLimits
	Listeners map[string]ConnectionLimits
	// ConnectionsPerAddress limits the connections from one IP address, unless it is in ConnectionsByAddress.
	ConnectionsPerAddress int
	ConnectionsByAddress  map[netip.Addr]int
	// QueuedRequestBytes limits the memory of requests. If it is not positive, the available memory sets the limit.
	QueuedRequestBytes int64
	// FetchBytes limits the records in one Fetch response.
	FetchBytes int
	// QuotaWindow is the length of one quota window, and QuotaBurst is how much unused quota a client can save up.
	QuotaWindow, QuotaBurst time.Duration
}

// ConnectionLimits bounds the open connections, and the new connections per second. 0 means that the key is not set.
type ConnectionLimits struct {
	ConnectionsMax, ConnectionRateMax int
}

// readLimits reads the limits of a broker with the given listeners.
func readLimits(v *Values, listeners []Listener) (Limits, error) {
	window := time.Duration(v.int64("quota.window.size.seconds")) * time.Second
	l := Limits{
		ConnectionLimits:      ConnectionLimits{v.intIfGiven("max.connections"), v.intIfGiven("max.connection.creation.rate")},
		Listeners:             map[string]ConnectionLimits{},
		ConnectionsPerAddress: int(v.int32("max.connections.per.ip")),
		QueuedRequestBytes:    v.int64("queued.max.request.bytes"),
		FetchBytes:            int(v.int32("fetch.max.bytes")),
		QuotaWindow:           window,
		QuotaBurst:            window * time.Duration(max(1, v.int64("quota.window.num")-1)),
	}
	for _, listener := range listeners {
		own := func(key string) int {
			if scoped := v.forListener(listener.Name, key); scoped != key {
				return v.intIfGiven(scoped)
			}
			return 0
		}
		l.Listeners[listener.Name] = ConnectionLimits{own("max.connections"), own("max.connection.creation.rate")}
	}
	if l.QueuedRequestBytes > 0 && l.QueuedRequestBytes < v.int64("socket.request.max.bytes") {
		return l, v.problem("queued.max.request.bytes", "raise it, or lower socket.request.max.bytes",
			"must be at least socket.request.max.bytes (%d)", v.int64("socket.request.max.bytes"))
	}
	return l, l.readOverrides(v)
}

func (v *Values) intIfGiven(key string) int {
	if !v.given(key) {
		return 0
	}
	return int(v.int32(key))
}

func (l *Limits) readOverrides(v *Values) (err error) {
	const key = topicconfig.MaxConnectionsOverrides
	if l.ConnectionsByAddress, err = topicconfig.ParseOverrides(v.text(key)); err != nil {
		return v.problem(key, "write IP addresses and not host names, for example 10.0.0.1:200,[fd00::1]:50", "%v", err)
	}
	if l.ConnectionsPerAddress == 0 && len(l.ConnectionsByAddress) == 0 {
		return v.problem("max.connections.per.ip", "raise it, or list the allowed addresses in "+key,
			"no client could connect")
	}
	return nil
}
