package kafka

import (
	"math"
	"net/netip"
	"time"
)

// Limits bounds the connections, memory and time that peers can use (I20). Zero values select the defaults. Dynamic
// configs replace the limits of connections.
type Limits struct {
	// ConnectionsMax bounds the open connections (max.connections). Further ones are closed immediately. Default
	// 10,000.
	ConnectionsMax int
	// ConnectionsReserved keeps one client from locking out all others, including followers. With the value n, the last
	// n connections are available only to addresses that have at most n open. Default 0.
	ConnectionsReserved int
	// ConnectionsPerAddressMax bounds the connections from one IP address (max.connections.per.ip). Default: no
	// limit. A negative value admits only the addresses in ConnectionsByAddress.
	ConnectionsPerAddressMax int
	// ConnectionsByAddress replaces ConnectionsPerAddressMax for some addresses (max.connections.per.ip.overrides).
	ConnectionsByAddress map[netip.Addr]int
	// ConnectionRateMax bounds the new connections per second (max.connection.creation.rate). Default: no limit.
	ConnectionRateMax int
	// Listeners holds further limits for single listeners, by name.
	Listeners map[string]ListenerLimits
	// QuotaWindow is the longest throttle time for request_percentage and connection_creation_rate. Default 1 s.
	QuotaWindow time.Duration
	// QuotaBurst is how much unused quota a client can save up. Default 10 s.
	QuotaBurst time.Duration
	// RequestBytesMax caps a Produce request (socket.request.max.bytes). Default 100 MiB.
	RequestBytesMax int
	// SmallRequestBytesMax caps all other requests, which can grow a hundredfold when decoded. Default 4 MiB.
	SmallRequestBytesMax int
	// InFlightBytesMax bounds the memory of all large requests, encoded and decoded (queued.max.request.bytes).
	// Connections stop reading while it is exhausted. Default 256 MiB.
	InFlightBytesMax int64
	// AnswerBytesMax bounds the memory of all records that were fetched but not yet sent. The fetch sessions of consumers
	// may use another quarter of it. Default 256 MiB.
	AnswerBytesMax int64
	// FetchBytesMax caps the records in one Fetch response (fetch.max.bytes). A single larger batch is still returned.
	// Default 16 MiB.
	FetchBytesMax int
	// SendBufferBytes, if positive, is SO_SNDBUF of each connection (socket.send.buffer.bytes).
	// By default the kernel adapts it.
	SendBufferBytes int
	// IdleTimeout closes a connection that sends nothing (Kafka's connections.max.idle.ms). Negative means never.
	// Default 10 minutes.
	IdleTimeout time.Duration
	// AuthenticationTimeout bounds the TLS handshake and the SASL login together. Default 30 s.
	AuthenticationTimeout time.Duration
	// TransferTimeout bounds the wait for memory, and the transfer of a frame that exceeds its budget. See also
	// transferTime. Default 30 s.
	TransferTimeout time.Duration
}

// ListenerLimits bounds the open connections of one listener, and its new connections per second. 0 means no limit.
type ListenerLimits struct {
	ConnectionsMax, ConnectionRateMax int
}

// connectionsFrom returns how many connections an address may have.
func (l Limits) connectionsFrom(address netip.Addr) int {
	if n, ok := l.ConnectionsByAddress[address]; ok {
		return n
	}
	return l.ConnectionsPerAddressMax
}

// FetchBytesMax is the default of Limits.FetchBytesMax. The memory budgets allow no more.
const FetchBytesMax = 16 << 20

// smallRequestBytesMax is the default of Limits.SmallRequestBytesMax.
const smallRequestBytesMax = 4 << 20

// itemsMax returns how many list items a request may have. It shrinks with SmallRequestBytesMax, so that one request
// takes at most a tenth of the broker's memory.
func (l Limits) itemsMax() int {
	return int(requestItemsMax * int64(min(l.SmallRequestBytesMax, smallRequestBytesMax)) / smallRequestBytesMax)
}

// slowestBytesPerSecond is the minimum speed of a large frame while other frames wait for memory.
const slowestBytesPerSecond = 64 << 10

func (l Limits) withDefaults() Limits {
	setDefault(&l.ConnectionsMax, 10_000)
	setDefault(&l.ConnectionsPerAddressMax, math.MaxInt32)
	setDefault(&l.QuotaWindow, time.Second)
	setDefault(&l.QuotaBurst, 10*time.Second)
	setDefault(&l.RequestBytesMax, 100<<20)
	setDefault(&l.SmallRequestBytesMax, smallRequestBytesMax)
	setDefault(&l.InFlightBytesMax, 256<<20)
	setDefault(&l.AnswerBytesMax, 256<<20)
	setDefault(&l.FetchBytesMax, FetchBytesMax)
	setDefault(&l.IdleTimeout, 10*time.Minute)
	setDefault(&l.AuthenticationTimeout, 30*time.Second)
	setDefault(&l.TransferTimeout, 30*time.Second)
	return l
}

func setDefault[T comparable](v *T, def T) {
	var zero T
	if *v == zero {
		*v = def
	}
}

// transferTime returns the time allowed for a response: by default clientTimeoutMax, plus one second per 64 KiB.
func (l Limits) transferTime(size int) time.Duration {
	return 2*l.TransferTimeout + time.Duration(size/slowestBytesPerSecond)*time.Second
}
