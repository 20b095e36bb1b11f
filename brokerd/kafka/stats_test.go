package kafka

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestStats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newTestServer(t, func(c *Config) { c.Limits.ConnectionsMax = 2 })
		c := ts.conn(t)
		req := fetchOf("foo", 7, 0, 0)
		req.MaxWaitMillis = 2_000
		req.SetVersion(12)
		for range 3 {
			if _, err := c.Request(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		broken := ts.pipe("PLAINTEXT")
		if _, err := io.ReadAll(ts.pipe("PLAINTEXT")); err != nil { // one too many
			t.Fatal(err)
		}
		_, _ = broken.Write(frameOf(1<<31 - 1))
		_, _ = io.ReadAll(broken)
		synctest.Wait()
		got := ts.Stats()
		if got.Connections != 1 || ts.refused("connection refused") != 1 ||
			ts.refused("connection closed") != 1 || got.InFlightBytes != 0 {
			t.Fatalf("%+v", got)
		}
		for _, a := range got.APIs {
			if a.Name == "Fetch" && (a.Requests != 3 || a.Time != 6*time.Second) {
				t.Fatalf("%+v", a)
			}
			second := slices.Index(LatencyBuckets[:], 1)
			if a.Name == "Fetch" && (a.Latency[second] != 0 || a.Latency[second+1] != 3) {
				t.Fatalf("three requests of 2 s are in the buckets %v", a.Latency)
			}
			if a.Name == "Produce" && a.Requests != 0 {
				t.Fatalf("%+v", a)
			}
		}
	})
}

func TestCountersOfDeletedTopicsAreDropped(t *testing.T) {
	ts := newTestServer(t, nil)
	for id := range byte(100) { // only id 7 exists
		ts.countTraffic(uuid(id), Traffic{BytesIn: 1})
	}
	n := len(ts.counters.traffic.byTopic)
	if byTopic, _ := ts.TopicTraffic(); n > 2 || byTopic["foo"].BytesIn != 1 || ts.Stats().Traffic.BytesIn != 100 {
		t.Errorf("%d counters are kept; by topic %v, total %v", n, byTopic, ts.Stats().Traffic)
	}
}
