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

// Limits are the numbers of waiting connections above which a Queue drops one.
type Limits struct {
	Total int
	// Reserved is the part of Total that is for known addresses only.
	Reserved int
	// PerHost applies to one address; 0 means no such limit.
	PerHost int
}

// Queue holds the waiting connections of one server, oldest first. It is safe for concurrent use.
type Queue struct {
	limits Limits

	// mu guards the following.
	mu      sync.Mutex
	waiting []waiter
	hosts   map[string]*host
	// unknown counts the waiters that are not known.
	unknown int
}

type waiter struct {
	conn  net.Conn
	host  *host
	known bool
}

// host counts the waiting connections of one address.
type host struct {
	name    string
	waiting int
}

// NewQueue returns an empty queue.
func NewQueue(limits Limits) *Queue {
	return &Queue{limits: limits, hosts: map[string]*host{}}
}

// Add enqueues a new connection. If the queue overflows, Add returns a connection that the caller must close. Set known
// if the server is already serving this address on another connection.
func (q *Queue) Add(conn net.Conn, known bool) (dropped net.Conn) {
	name := Host(conn.RemoteAddr())
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.hosts[name] == nil {
		q.hosts[name] = &host{name: name}
	}
	from := q.hosts[name]
	from.waiting++
	q.waiting = append(q.waiting, waiter{conn: conn, host: from, known: known})
	if !known {
		q.unknown++
	}
	switch {
	case q.limits.PerHost > 0 && from.waiting > q.limits.PerHost:
		return q.drop(func(w waiter) bool { return w.host == from })
	case q.unknown > q.limits.Total-q.limits.Reserved:
		return q.drop(func(w waiter) bool { return !w.known })
	case len(q.waiting) > q.limits.Total:
		return q.drop(func(waiter) bool { return true })
	}
	return nil
}

// drop removes the oldest connection of the address that has the most. If no address exceeds fairShare, it removes the
// oldest overall.
func (q *Queue) drop(eligible func(waiter) bool) net.Conn {
	oldest, most := 0, 0
	for i, w := range q.waiting {
		if n := max(w.host.waiting, fairShare); n > most && eligible(w) {
			oldest, most = i, n
		}
	}
	conn := q.waiting[oldest].conn
	q.removeAt(oldest)
	return conn
}

// Remove dequeues a connection that has sent a request or was closed. It does nothing if the connection is not queued.
func (q *Queue) Remove(conn net.Conn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.IndexFunc(q.waiting, func(w waiter) bool { return w.conn == conn }); i >= 0 {
		q.removeAt(i)
	}
}

func (q *Queue) removeAt(i int) {
	w := q.waiting[i]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	if w.host.waiting--; w.host.waiting == 0 {
		delete(q.hosts, w.host.name)
	}
	if !w.known {
		q.unknown--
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
