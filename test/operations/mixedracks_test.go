package operations

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/test/harness"
)

// The previous build accepts replica.selector.class and ignores it. So the key does not show that a follower serves.
func TestNoConsumerIsRedirectedToThePreviousBuild(t *testing.T) {
	previous := harness.PreviousBinary(t)
	t.Parallel()
	c := startPreviousBuild(t, previous, harness.Options{Controllers: 1, Racks: []string{"a", "b", "c"}, Set: []string{harness.RackAwareSelector}})
	for _, name := range []string{"b1", "b2"} {
		c.StopNode(name)
		c.Restart(name)
	}
	c.eventually("the topic is created", func(ctx context.Context) error {
		_, err := c.ask(ctx, &kmsg.CreateTopicsRequest{Version: 5, TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: "t", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2, 3}}},
		}}})
		return err
	})
	c.eventually("all replicas have a record", func(context.Context) error {
		_, err := c.SkiffWithInput("record\n", "topic", "produce", "t")
		return err
	})
	preferred := func(ctx context.Context, rack string, want int32) error {
		resp, err := c.ask(ctx, &kmsg.FetchRequest{Version: 12, ReplicaID: -1, SessionEpoch: -1, Rack: rack, Topics: []kmsg.FetchRequestTopic{
			{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
		}})
		if err != nil {
			return err
		}
		if p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.PreferredReadReplica != want {
			return fmt.Errorf("rack %s gets error code %d and replica %d, want replica %d", rack, p.ErrorCode, p.PreferredReadReplica, want)
		}
		return nil
	}
	c.eventually("the current build gets consumers", func(ctx context.Context) error { return preferred(ctx, "b", 2) })
	if err := preferred(t.Context(), "c", -1); err != nil {
		t.Error(err)
	}
}

// ask sends one request to broker 1.
func (c *mixedCluster) ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	conn, err := wire.Dial(ctx, c.Node("b1").Addresses[0], wire.Options{Timeout: patience})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Request(ctx, req)
}
