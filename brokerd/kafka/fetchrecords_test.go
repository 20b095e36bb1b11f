package kafka

import (
	"bytes"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

const testResponseBudget = 8 << 20

// newServerWithLogs returns a server with a real replica manager and a small response budget. It leads both partitions
// of the topic "big", id uuid(9), and broker 2 is a follower outside the ISR. big-0 holds the returned batches: four of
// 1 MB and then a small one.
func newServerWithLogs(t *testing.T, changes ...func(*Config)) (ts *testServer, batches [][]byte) {
	t.Helper()
	m, err := replica.Open(replica.Config{
		NodeID: 1, Directories: []replica.Directory{{ID: uuid(0xd1), Path: t.TempDir()}},
		BrokerEpoch: func() int64 { return 1 },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Abandon)
	ts = newTestServer(t, func(c *Config) {
		c.Replicas, c.Limits.AnswerBytesMax = m, testResponseBudget
		for _, change := range changes {
			change(c)
		}
	})
	led := testPartition{replicas: []int32{1, 2}, isr: []int32{1}, leader: 1}
	ts.setImage(withTopic(t, withoutTopic(t, ts.image(), uuid(7)), "big", 9, led, led))
	m.Apply(fsm.Diff(emptyImage(t), ts.image()), ts.image())
	for i, n := range []int{1e6, 1e6, 1e6, 1e6, 10} {
		batch := batchOf(t, recordbatch.BuildOptions{}, strings.Repeat(string(rune('a'+i)), n))
		if _, err := m.Append(fsm.PartitionID{Topic: uuid(9)}, batch, replica.AppendOptions{LeaderEpoch: -1}); err != nil {
			t.Fatal(err)
		}
		batches = append(batches, batch)
	}
	return ts, batches
}

// greedyFetch requests all of big-0 from offset on.
func greedyFetch(offset int) *kmsg.FetchRequest {
	req := fetchOf("big", 9, 0, int64(offset))
	req.Version, req.MaxWaitMillis, req.Topics[0].Partitions[0].PartitionMaxBytes = wire.ReplicaFetchVersion, 500, 16<<20
	return req
}

func fetchRecords(t *testing.T, ts *testServer, req *kmsg.FetchRequest) []byte {
	t.Helper()
	return ask[*kmsg.FetchResponse](t, ts, req, req.Version).Topics[0].Partitions[0].RecordBatches
}

func liveHeapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestClientsThatDoNotReadStayWithinTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, batches := newServerWithLogs(t)
		before := liveHeapBytes()
		for i := range byte(20) {
			if _, err := ts.pipeFrom(i).Write(wire.FormatRequest(greedyFetch(0), "stalled", 1)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		if held := liveHeapBytes() - before; held > 2*testResponseBudget {
			t.Errorf("20 stalled clients hold %d bytes, the budget is %d", held, testResponseBudget)
		}
		follower := greedyFetch(0)
		follower.ReplicaState.ID, follower.ReplicaState.Epoch = 2, 100
		if !bytes.HasPrefix(fetchRecords(t, ts, follower), batches[0]) {
			t.Error("stalled consumers block a follower")
		}
		if !bytes.Equal(fetchRecords(t, ts, greedyFetch(4)), batches[4]) {
			t.Error("stalled consumers block a small fetch")
		}
		for start := time.Now(); len(fetchRecords(t, ts, greedyFetch(0))) == 0; {
			if time.Since(start) > 2*paceWindow {
				t.Fatal("stalled consumers were not disconnected to free memory")
			}
		}
	})
}

func TestConsumersShareASmallBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, batches := newServerWithLogs(t)
		var consumers sync.WaitGroup
		for i := range 32 {
			consumers.Go(func() {
				if got := fetchRecords(t, ts, greedyFetch(i%4)); !bytes.HasPrefix(got, batches[i%4]) {
					t.Errorf("consumer %d got %d bytes that do not start with its batch", i, len(got))
				}
			})
		}
		consumers.Wait()
		synctest.Wait()
		if held := ts.consumerRecords.inUse(); held != 0 {
			t.Errorf("%d bytes were not released", held)
		}
	})
}

func TestFetchesThatWaitForTheirQuotaDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, _ := newServerWithLogs(t)
		ts.setQuota(t, eachClientID, fsm.ConsumerByteRate, 70_000)
		// fetch asks for one batch of 1 MB, and reports whether it came. A client's second fetch waits for its quota.
		fetch := func(client byte) bool {
			conn := wire.NewConn(ts.pipeFrom(client), wire.Options{ClientID: string(rune('A' + client)), Timeout: time.Minute})
			defer func() { _ = conn.Close() }()
			resp, err := conn.Request(t.Context(), greedyFetch(0))
			if err != nil {
				t.Error(err)
				return false
			}
			return recordBytes(resp.(*kmsg.FetchResponse)) > 0
		}
		for client := range byte(20) {
			fetch(client)
		}
		time.Sleep(5 * time.Second)
		var throttled sync.WaitGroup
		for client := range byte(20) {
			throttled.Go(func() { fetch(client) })
		}
		time.Sleep(2 * time.Second)
		// The last throttled fetches may still hold records. They give them up within a second when another fetch waits.
		begun := time.Now()
		for !fetch(20) && !t.Failed() {
			if took := time.Since(begun); took > time.Second {
				t.Errorf("a client within its quota waited %v for memory that throttled fetches held", took)
			}
		}
		throttled.Wait()
	})
}

func TestAWaitingFetchHoldsNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, batches := newServerWithLogs(t)
		req := greedyFetch(3)
		req.MinBytes = 2 << 20
		records := make(chan []byte)
		go func() { records <- fetchRecords(t, ts, req) }()
		synctest.Wait()
		if held := ts.consumerRecords.inUse(); held != 0 {
			t.Errorf("a waiting fetch holds %d bytes", held)
		}
		if got := <-records; !bytes.Equal(got, bytes.Join(batches[3:], nil)) {
			t.Errorf("got %d bytes after the wait, want the last two batches", len(got))
		}
	})
}

// recordBytes returns the size of the records that a response holds in memory.
func recordBytes(resp *kmsg.FetchResponse) int {
	n := 0
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			n += len(resp.Topics[i].Partitions[j].RecordBatches)
		}
	}
	return n
}
