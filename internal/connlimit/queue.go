// Package connlimit limits a server's waiting connections: those that are open but have not sent a request yet.
//
// A server must give a new client a few seconds to send its request. If it rejected new connections at the limit, a few
// hundred silent ones would block the port. A Queue instead drops the oldest connection of the address that has the
// most. A client that sends its request promptly is served even during a flood.
package connlimit

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// fairShare is the number of waiting connections above which an address is the first to lose one.
const fairShare = 16

// Queue holds the waiting connections of one server, oldest first. It is safe for concurrent use.
type Queue struct {
	max, reserved int

	mu      sync.Mutex
	waiting []waiter // guarded by mu; at most max
}

type waiter struct {
	conn  net.Conn
	host  string
	known bool
}

// NewQueue returns a queue with size slots, of which reserved are for known addresses only.
func NewQueue(size, reserved int) *Queue { return &Queue{max: size, reserved: reserved} }

// Add enqueues a new connection. If the queue overflows, Add returns a connection that the caller must close. Set known
// if the server is already serving this address on another connection.
func (q *Queue) Add(conn net.Conn, known bool) (dropped net.Conn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, waiter{conn: conn, host: Host(conn.RemoteAddr()), known: known})
	unknown := 0
	for _, w := range q.waiting {
		if !w.known {
			unknown++
		}
	}
	switch {
	case unknown > q.max-q.reserved:
		return q.drop(func(w waiter) bool { return !w.known })
	case len(q.waiting) > q.max:
		return q.drop(func(waiter) bool { return true })
	}
	return nil
}

// drop removes the oldest connection of the address that has the most. If no address exceeds fairShare, it removes the
// oldest overall.
func (q *Queue) drop(eligible func(waiter) bool) net.Conn {
	counts := make(map[string]int)
	greedy, most := "", fairShare
	for _, w := range q.waiting {
		if !eligible(w) {
			continue
		}
		if counts[w.host]++; counts[w.host] > most {
			greedy, most = w.host, counts[w.host]
		}
	}
	i := slices.IndexFunc(q.waiting, func(w waiter) bool { return eligible(w) && (greedy == "" || w.host == greedy) })
	conn := q.waiting[i].conn
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return conn
}

// Remove dequeues a connection that has sent a request or was closed. It does nothing if the connection is not queued.
func (q *Queue) Remove(conn net.Conn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.IndexFunc(q.waiting, func(w waiter) bool { return w.conn == conn }); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
}

// Len returns the number of waiting connections.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}

// ipv6Network is the prefix length that identifies an IPv6 host. A host can vary the remaining bits for each
// connection.
const ipv6Network = 64

// Host returns the key by which connections are counted: the IPv4 address, the /64 prefix of an IPv6 address, or the
// host name on a test network.
func Host(addr net.Addr) string {
	text := addr.String()
	if ip, err := netip.ParseAddrPort(text); err == nil {
		a := ip.Addr().Unmap().WithZone("")
		if prefix, err := a.Prefix(ipv6Network); a.Is6() && err == nil {
			return prefix.String()
		}
		return a.String()
	}
	host, _, err := net.SplitHostPort(text)
	if err != nil {
		return text
	}
	return host
}
