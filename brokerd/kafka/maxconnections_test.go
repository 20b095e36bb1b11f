package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

func TestDynamicConfigsReplaceTheConnectionLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.Limits.ConnectionsPerAddressMax = 1 })
		for _, step := range []struct {
			broker, key, value string
			admitted           int
		}{
			{"2", "max.connections.per.ip", "9", 1}, // for another broker
			{"", "max.connections.per.ip", "3", 2},
			{"1", "max.connections.per.ip", "4", 1},
			{"", "max.connections.per.ip.overrides", "10.0.0.1:6", 2},
			{"", "max.connections", "9", 0},
			{"", "max.connections.per.ip.overrides", "10.0.0.1:99", 3},
			{"", "listener.name.plaintext.max.connections", "11", 0},
			{"", "max.connections", "99", 2},
		} {
			ts.setConfig(t, fsm.BrokerResource(step.broker), step.key, step.value)
			if n := ts.servedConnections(t, 5, "10.0.0.1", "PLAINTEXT"); n != step.admitted {
				t.Fatalf("%+v: served %d more connections", step, n)
			}
		}
	})
}

func TestADynamicConnectionRateApplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, nil)
		for _, step := range []struct {
			key, value string
			took       time.Duration
		}{
			{"max.connection.creation.rate", "2", 4 * time.Second},
			{"max.connection.creation.rate", "100", 0},
			{"listener.name.plaintext.max.connection.creation.rate", "1", 9 * time.Second},
		} {
			ts.setConfig(t, fsm.BrokerResource(""), step.key, step.value)
			begun := time.Now()
			if n := ts.servedConnections(t, 10, "10.0.0.1", "PLAINTEXT"); n != 10 || time.Since(begun) != step.took {
				t.Errorf("%+v: served %d connections in %s", step, n, time.Since(begun))
			}
		}
	})
}

func TestDynamicLimitsCoverTheConnectionsToAStartingBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newUnopenedServer(t, nil)
		ts.setConfig(t, fsm.BrokerResource(""), "max.connections.per.ip", "2")
		ts.servedConnections(t, 5, "10.0.0.1", "PLAINTEXT")
		ts.Open()
		synctest.Wait()
		open := 0
		ts.eachConn(func(*conn) { open++ })
		if refused := ts.refused("connection refused"); open != 2 || refused != 3 {
			t.Errorf("%d connections are open and %d were refused, want 2 and 3", open, refused)
		}
	})
}
