package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/internal/wire"
)

// response has one partition for each size of records. The last has the aborted transactions.
func response(aborted int, sizes ...int) []byte {
	var partitions []kmsg.FetchResponseTopicPartition
	for _, size := range sizes {
		partitions = append(partitions, kmsg.FetchResponseTopicPartition{RecordBatches: make([]byte, size)})
	}
	partitions[len(sizes)-1].AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, aborted)
	topics := []kmsg.FetchResponseTopic{{Partitions: partitions}}
	return (&kmsg.FetchResponse{Version: fetchByName, Topics: topics}).AppendTo(nil)
}

// stalled is a connection that delivers nothing until the test ends.
type stalled <-chan struct{}

func (s stalled) Read([]byte) (int, error) { <-s; return 0, io.EOF }

// receive reads a body that may be incomplete, until nothing moves. It reports whether it has got to the end.
func receive(t *testing.T, memory *Memory, body []byte) bool {
	var done atomic.Bool
	go func() {
		r := fetchReader{body: io.MultiReader(bytes.NewReader(body), stalled(t.Context().Done())), memory: memory}
		r.header()
		done.Store(r.partitions(t.Context(), func(fetchedName, committed.Fetched, error) {}) == nil)
	}()
	synctest.Wait()
	return done.Load()
}

func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestABrokerThatStallsDoesNotBlockTheOthers(t *testing.T) {
	for _, size := range []int{PartitionBytesMax, 2 * PartitionBytesMax} {
		inBubble(t, fmt.Sprint(size), func(t *testing.T) {
			memory := NewMemory(PartitionBytesMax, size)
			if receive(t, memory, response(0, size)[:100]) || !receive(t, memory, response(0, PartitionBytesMax)) {
				t.Errorf("a broker that announces %d bytes blocks another", size)
			}
		})
	}
}

func heapBytes() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestManyBrokersThatStallHoldLittleMemory(t *testing.T) {
	for name, body := range map[string][]byte{
		"a list of aborted transactions": response(abortedMax/4, 1),
		"a byte in a reused buffer":      response(0, PartitionBytesMax/4, 1),
	} {
		inBubble(t, name, func(t *testing.T) {
			memory, before := NewMemory(0, 0), heapBytes()
			for range 20 {
				receive(t, memory, body[:len(body)-1])
			}
			if held := heapBytes() - before; held > 8<<20 {
				t.Errorf("20 connections hold %d bytes", held)
			}
		})
	}
}

// greeter connects to a broker that knows only the broker with the current id, and lists every possible API.
func greeter(t *testing.T, id *atomic.Int32) (c *Cluster, open *atomic.Int32) {
	versions := &kmsg.ApiVersionsResponse{}
	for key := range int16(10_000) {
		versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: 12})
	}
	b := fakeBroker{respond: func(req kmsg.Request) []byte {
		if _, ok := req.(*kmsg.ApiVersionsRequest); ok {
			return versions.AppendTo(nil)
		}
		brokers := []kmsg.MetadataResponseBroker{{NodeID: id.Load()}}
		return (&kmsg.MetadataResponse{Version: 12, ClusterID: new("old"), Brokers: brokers}).AppendTo(nil)
	}}
	c, open = b.cluster(t), new(atomic.Int32)
	c.cfg.Dial = func(context.Context, string) (net.Conn, error) {
		client, server := net.Pipe()
		open.Add(1)
		go func() { b.serve(server); open.Add(-1) }()
		return client, nil
	}
	return c, open
}

func TestConnectionsToFormerBrokersAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var id atomic.Int32
		c, open := greeter(t, &id)
		for range 10 {
			for _, broker := range []int32{AnyBroker, id.Add(1)} {
				if _, err := c.Request(t.Context(), broker, metadataRequest(nil)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if synctest.Wait(); open.Load() != 2 {
			t.Errorf("%d connections are open, want 2", open.Load())
		}
		if n := len(c.shared[AnyBroker].versions); n > kmsg.MaxKey+1 {
			t.Errorf("a connection keeps the versions of %d APIs", n)
		}
	})
}

func TestAnOwnConnectionHasALowerLimit(t *testing.T) {
	c, _ := greeter(t, new(atomic.Int32))
	c.cfg.OwnResponseBytes = 50_000
	_, shared := c.Topics(t.Context(), nil)
	_, own := c.Connect(t.Context(), AnyBroker)
	if _, refused := errors.AsType[*wire.FrameSizeError](own); shared != nil || !refused {
		t.Errorf("a response of 60,000 bytes gives %v on a shared connection, and %v on an own one", shared, own)
	}
}
