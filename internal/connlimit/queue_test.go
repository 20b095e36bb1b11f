package connlimit

import (
	"fmt"
	"net"
	"testing"
)

type conn struct {
	net.Conn
	remote address
}

type address string

func (address) Network() string      { return "test" }
func (a address) String() string     { return string(a) }
func (c *conn) RemoteAddr() net.Addr { return c.remote }
func from(host string, port int) *conn {
	return &conn{remote: address(fmt.Sprintf("%s:%d", host, port))}
}

// A flood must displace neither other addresses nor the newest connection.
func TestAFloodGivesUpItsOwnConnections(t *testing.T) {
	q := NewQueue(Limits{Total: 64, Reserved: 8})
	var others []net.Conn
	for i := range 3 {
		c := from("10.0.0.2", i)
		others = append(others, c)
		q.Add(c, false)
	}
	flood := make([]*conn, 1000)
	for i := range flood {
		flood[i] = from("10.0.0.1", i)
		want := net.Conn(nil)
		if kept := 64 - 8 - len(others); i >= kept {
			want = flood[i-kept]
		}
		if got := q.Add(flood[i], false); got != want {
			t.Fatalf("connection %d: %v was dropped, want %v", i, got, want)
		}
	}
	if got := q.Add(from("10.0.0.3", 1), false); got != flood[1000-53] {
		t.Errorf("a new address: %v was dropped", got)
	}
	for _, c := range others {
		q.Remove(c)
	}
	if n := q.Len(); n != 53 {
		t.Errorf("%d are left", n)
	}
}

// The reserve must hold even if every unknown connection comes from a different address.
func TestKnownAddressesHaveReservedPlaces(t *testing.T) {
	q := NewQueue(Limits{Total: 64, Reserved: 8})
	for i := range 1000 {
		q.Add(from(fmt.Sprintf("10.0.%d.%d", i/256, i%256), 1), false)
	}
	if n := q.Len(); n != 56 {
		t.Fatalf("%d unknown connections wait, want 56", n)
	}
	for i := range 8 {
		if dropped := q.Add(from("10.1.0.1", i), true); dropped != nil {
			t.Errorf("known connection %d took the place of %v", i, dropped)
		}
	}
	if dropped := q.Add(from("10.1.0.1", 9), true); dropped == nil || dropped.RemoteAddr().String() == "10.1.0.1:0" {
		t.Errorf("%v was dropped, want the oldest unknown connection", dropped)
	}
}

func TestOneAddressCannotFillTheQueue(t *testing.T) {
	q := NewQueue(Limits{Total: 64, PerHost: 4})
	q.Add(from("10.0.0.2", 1), false)
	var flood []net.Conn
	for i := range 100 {
		flood = append(flood, from("10.0.0.1", i))
		want := net.Conn(nil)
		if i >= 4 {
			want = flood[i-4]
		}
		if got := q.Add(flood[i], i%2 == 0); got != want {
			t.Fatalf("connection %d: %v was dropped, want %v", i, got, want)
		}
	}
	for _, c := range flood {
		q.Remove(c)
	}
	if q.Len() != 1 || len(q.hosts) != 1 || q.unknown != 1 {
		t.Errorf("%d connections, %d hosts and %d unknown connections are left, want 1 of each",
			q.Len(), len(q.hosts), q.unknown)
	}
}

func TestHostIgnoresPortAndIPv6Suffix(t *testing.T) {
	for text, want := range map[string]string{
		"10.1.2.3:99": "10.1.2.3", "[::ffff:10.1.2.3]:99": "10.1.2.3", "[2001:db8:1:2:3:4:5:6]:99": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:1": "fe80::/64", "c1:9093": "c1", "pipe": "pipe",
	} {
		if got := Host(address(text)); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}
