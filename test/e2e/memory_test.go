package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/test/harness"
)

const (
	// containerBytes is the memory of a small container.
	containerBytes   = 256_000_000
	floodConnections = 200
)

// runtimeBytes is the soft limit that a broker would set in that container.
var runtimeBytes = int64(daemon.RuntimeShare(containerBytes))

// listOf returns n items with different names.
func listOf[T any](n int, item func(name string) T) []T {
	list := make([]T, n)
	for i := range list {
		list[i] = item(strconv.FormatInt(int64(i), 36))
	}
	return list
}

// largestRequests returns requests at the limits of a broker with runtimeBytes; docs/reference/divergence.md has those
// limits.
func largestRequests() []kmsg.Request {
	requestBytes := int(brokerd.BudgetsFor(runtimeBytes).Requests)
	smallBytes := requestBytes / 32
	items := 200_000*smallBytes/(4<<20) - 2
	var tag kmsg.Tags
	tag.Set(9, nil)
	invalid := "!" + strings.Repeat("x", 7) // the response then has an error message for each name
	return []kmsg.Request{
		&kmsg.MetadataRequest{Version: 9, Topics: listOf(items, func(n string) kmsg.MetadataRequestTopic {
			return kmsg.MetadataRequestTopic{Topic: new(n + invalid)}
		})},
		&kmsg.MetadataRequest{Version: 9, Topics: listOf(items/2, func(n string) kmsg.MetadataRequestTopic {
			return kmsg.MetadataRequestTopic{Topic: &n, UnknownTags: tag}
		})},
		&kmsg.FetchRequest{Version: 4, ReplicaID: -1, MaxWaitMillis: 500,
			MinBytes: 1, MaxBytes: 1 << 30, Topics: []kmsg.FetchRequestTopic{
				{Topic: "steady", Partitions: slices.Repeat([]kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}, items)},
			}},
		&kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "steady", Partitions: slices.Repeat([]kmsg.ProduceRequestTopicPartition{
				{Records: make([]byte, requestBytes/items-8)},
			}, items)},
		}},
		&kmsg.OffsetFetchRequest{
			Version: 7, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "unknown", Partitions: make([]int32, items)}},
		},
		&kmsg.DescribeConfigsRequest{Version: 4, Resources: listOf(items, func(n string) kmsg.DescribeConfigsRequestResource {
			return kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: n + invalid}
		})},
		&kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: 1, CoordinatorKeys: make([]string, items)},
		&kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: "unknown", Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, items)},
		}},
		&kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "unknown", Partitions: make([]kmsg.DeleteRecordsRequestTopicPartition, items)},
		}},
	}
}

// sendLarge sends one request from a host of the loopback network.
// If read is false, it waits only for the response to begin.
func sendLarge(ctx context.Context, host byte, address string, raw []byte, read bool) error {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	// ApiVersions lifts the size limit of the first request.
	if _, err := conn.Write(wire.FormatRequest(kmsg.NewPtrApiVersionsRequest(), "flood", 1)); err != nil {
		return err
	}
	if _, err := wire.ReadFrame(conn, 1<<20); err != nil {
		return err
	}
	if _, err := conn.Write(raw); err != nil {
		return err
	}
	if read {
		_, err = wire.ReadFrame(conn, 1<<30)
	} else {
		_, err = wire.ReadSize(conn, 1<<30)
	}
	return err
}

// Half of the connections do not read their responses.
// Producers with acks=all run meanwhile, so both brokers replicate.
func TestLargestRequestsKeepABrokerWithinItsMemory(t *testing.T) {
	t.Setenv("GOMEMLIMIT", fmt.Sprint(runtimeBytes))
	cluster := harness.Start(t, harness.Options{Controllers: 1, Brokers: 2})
	createTopic(t, cluster, "steady", 2, 2)
	load := harness.StartLoad(t, cluster.BootstrapServers(), "steady", 2, 100)
	broker := cluster.Node("b1")

	tooLarge := &kmsg.MetadataRequest{Version: 9, Topics: slices.Repeat([]kmsg.MetadataRequestTopic{{Topic: new("a")}}, 199_000)}
	requests := append(largestRequests(), tooLarge)
	var flood sync.WaitGroup
	served := make([]atomic.Int32, len(requests))
	for kind, req := range requests {
		raw := wire.FormatRequest(req, "flood", 2)
		for i := range floodConnections / len(requests) {
			flood.Go(func() {
				// On a slow machine, the broker closes connections that have waited too long for memory.
				if err := sendLarge(t.Context(), byte(2+i%4), broker.Addresses[0], raw, i%2 == 0); err == nil {
					served[kind].Add(1)
				}
			})
		}
	}
	load.AwaitProgress(t)
	flood.Wait()
	load.AwaitProgress(t)

	for kind, req := range requests {
		t.Logf("%T: %d served", req, served[kind].Load())
		if (served[kind].Load() == 0) != (req == kmsg.Request(tooLarge)) {
			t.Errorf("request %d (%T) was served %d times; only the last one is above the limits",
				kind, req, served[kind].Load())
		}
	}
	peak := peakResident(t, broker.PID)
	if t.Logf("peak resident memory: %d MB", peak/1e6); peak > containerBytes {
		t.Errorf("the broker had %d bytes of resident memory, its container has %d", peak, containerBytes)
	}
	t.Log(load.End(t, cluster.BootstrapServers()))
}
