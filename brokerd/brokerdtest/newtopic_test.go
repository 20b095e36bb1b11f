package brokerdtest_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
)

// countingConn counts the bytes that are written.
type countingConn struct {
	net.Conn
	written *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	c.written.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestANewTopicIsReplicatedAtOnceWithoutListingTheOthers(t *testing.T) {
	const others, bytesPerPartition = 60, 33
	var sent atomic.Int64
	inRacks(t, func(cfg *brokerd.Config) {
		cfg.FollowerReads = false
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err != nil || cfg.NodeID != 2 || !strings.HasPrefix(address, "b1:") {
				return conn, err
			}
			return countingConn{conn, &sent}, nil
		}
	}, func(c *racks) {
		batch, err := recordbatch.Build([]recordbatch.Record{{TimestampMs: time.Now().UnixMilli()}},
			recordbatch.BuildOptions{})
		if err != nil {
			c.t.Fatal(err)
		}
		for i := range others {
			c.create(fmt.Sprint("other", i))
		}
		time.Sleep(time.Second)
		before := sent.Load()
		c.write() // the followers begin new polls
		begun := time.Now()
		c.create("new")
		resp := askBroker[*kmsg.ProduceResponse](c.t, c.Cluster, c.leader, &kmsg.ProduceRequest{Version: 9,
			Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{
				{Topic: "new", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
			}})
		code, took := resp.Topics[0].Partitions[0].ErrorCode, time.Since(begun)
		if code != 0 || took > replica.DefaultFetchWaitMax/2 {
			c.t.Errorf("the first record got error %d after %s; it must not wait for the end of a poll", code, took)
		}
		if n := sent.Load() - before; n == 0 || n >= others*bytesPerPartition {
			c.t.Errorf("the follower sent %d bytes, want less than a list of all partitions", n)
		}
	})
}
