package kafka

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// servedConnections opens n connections one after another, and returns how many got a response. They stay open.
func (ts *testServer) servedConnections(t *testing.T, n int, from, listener string) (served int) {
	t.Helper()
	for range n {
		client, server := net.Pipe()
		ts.accept(addressed{server, &net.TCPAddr{IP: net.ParseIP(from), Port: 4000}}, listener)
		c := wire.NewConn(client, wire.Options{ClientID: "tester", Timeout: time.Minute})
		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Request(t.Context(), kmsg.NewPtrApiVersionsRequest()); err == nil {
			served++
		}
	}
	return served
}

func TestConnectionAboveItsIPQuotaIsHeldAndClosed(t *testing.T) {
	for _, written := range []string{"10.0.0.1", "fd00::a1", "fd00:0:0:0:0:0:0:a1"} {
		synctest.Test(t, func(t *testing.T) {
			ts := newTestServer(t, nil)
			ts.setQuota(t, fsm.QuotaEntity{IP: fsm.QuotaPart{Given: true, Name: written}}, fsm.ConnectionCreationRate, 2)
			begun := time.Now()
			if n := ts.servedConnections(t, 21, written, "PLAINTEXT"); n != 20 || time.Since(begun) != time.Second/2 {
				t.Errorf("%s: served %d of 21 connections in %s, want 20 in 0.5 s", written, n, time.Since(begun))
			}
			if ts.servedConnections(t, 1, written, "PLAINTEXT") != 1 ||
				ts.servedConnections(t, 25, "10.0.0.2", "PLAINTEXT") != 25 {
				t.Errorf("%s: the retry or another address was rejected", written)
			}
		})
	}
}

func TestConnectionRateDelaysClientsButNotFollowers(t *testing.T) {
	for listener, want := range map[string]time.Duration{"PLAINTEXT": 4 * time.Second, "SLOW": 9 * time.Second, "INSIDE": 0} {
		synctest.Test(t, func(t *testing.T) {
			ts := newTestServer(t, func(c *Config) {
				c.ProtectedListener = "INSIDE"
				c.Limits.ConnectionRateMax, c.Limits.Listeners = 2, map[string]ListenerLimits{"SLOW": {ConnectionRateMax: 1}}
			})
			begun := time.Now()
			if n := ts.servedConnections(t, 10, "10.0.0.1", listener); n != 10 || time.Since(begun) != want {
				t.Errorf("%s served %d connections in %s, want 10 in %s", listener, n, time.Since(begun), want)
			}
		})
	}
}

func TestListenersAndAddressesHaveTheirOwnConnectionLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) {
			c.Limits.ConnectionsPerAddressMax, c.Limits.ConnectionsByAddress = -1, map[netip.Addr]int{netip.MustParseAddr("10.0.0.1"): 5}
			c.Limits.Listeners = map[string]ListenerLimits{"INSIDE": {ConnectionsMax: 2}}
		})
		got := [...]int{ts.servedConnections(t, 9, "10.0.0.2", "INSIDE"), ts.servedConnections(t, 9,
			"10.0.0.1", "INSIDE"), ts.servedConnections(t, 9, "10.0.0.1", "PLAINTEXT")}
		if want := [...]int{0, 2, 3}; got != want {
			t.Errorf("served %v connections, want %v", got, want)
		}
	})
}
