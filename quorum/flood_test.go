package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// With 1,000 idle connections open, other clients are still served within a second. That includes clients with the
// flood's IP address, as in a local cluster.
func TestAFloodLeavesTheQuorumPortToOthers(t *testing.T) {
	t.Parallel()
	// The HTTP/2 preface without a request.
	const established = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	says := []string{"", "PR", "PRI * HTTP/2.0", established, "\xf5SRP\x00\x01"}
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		flood := c.Net.Host("flood")
		for i := range 1000 {
			conn, err := flood.Dial(t.Context(), c.Nodes[0].Addr)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := conn.Write([]byte(says[i%len(says)])); err != nil {
				t.Fatal(err)
			}
		}
		for _, host := range []string{"broker", "flood"} {
			conn := c.Conn(host, c.Nodes[0].Addr)
			defer conn.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := quorumv1.NewQuorumServiceClient(conn).Status(ctx, &quorumv1.StatusRequest{}); err != nil {
				t.Errorf("%s: %v", host, err)
			}
		}
	})
}

// stillOpen returns the connections that the node has not closed.
func stillOpen(conns []net.Conn) []net.Conn {
	time.Sleep(100 * time.Millisecond)
	return slices.DeleteFunc(slices.Clone(conns), func(conn net.Conn) bool {
		err := conn.SetReadDeadline(time.Now().Add(time.Microsecond))
		for err == nil {
			_, err = conn.Read(make([]byte, 64))
		}
		return !errors.Is(err, os.ErrDeadlineExceeded)
	})
}

// Brokers that start together all connect before the first one has sent anything. Many more are a flood (I20).
func TestAThousandHostsCanConnectAtOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		var conns []net.Conn
		connect := func(hosts int) {
			for range hosts {
				conn, err := c.Net.Host(fmt.Sprint("host", len(conns))).Dial(t.Context(), c.Nodes[0].Addr)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { conn.Close() })
				conns = append(conns, conn)
			}
		}
		connect(1000)
		if n := len(stillOpen(conns)); n != 1000 {
			t.Errorf("%d of 1000 connections are open", n)
		}
		connect(2000)
		if open := stillOpen(conns); len(open) > 2048 || !slices.Equal(open[len(open)-1000:], conns[2000:]) {
			t.Errorf("%d connections are open, want at most 2048, with the newest 1000", len(open))
		}
	})
}

// These limits bound the memory for peers that are neither nodes nor super users (I20).
func TestUntrustedTLSConnectionsAreFewOrSmall(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		q := newTLSQuorum(t, 1, "required", access.Settings{})
		for size, want := range map[int]int{24 << 10: 1, 40 << 10: 0} {
			conn, err := q.Net.Host("caller").Dial(t.Context(), q.Nodes[0].Addr)
			q.want(err, "")
			defer conn.Close()
			fmt.Fprint(conn, "\x16\x03\x01\x00\x04"+"\x01\x00\xff\xff") // a ClientHello of 64 KiB begins
			for range size >> 10 {
				fmt.Fprint(conn, "\x16\x03\x01\x04\x00", string(make([]byte, 1<<10)))
			}
			if n := len(stillOpen([]net.Conn{conn})); n != want {
				t.Errorf("after %d bytes of a handshake, %d connections are open, want %d", size, n, want)
			}
		}
		alice := q.ca.Issue(pki.Client("alice"))
		var conns []net.Conn
		for range 260 {
			conn, err := q.dialTLS(alice, tlsfiles.ProtocolGRPC)
			q.want(err, "")
			conns = append(conns, conn)
		}
		if n := len(stillOpen(conns)); n < 200 || n > 256 {
			t.Errorf("%d connections are open, want 200 to 256", n)
		}
	})
}
