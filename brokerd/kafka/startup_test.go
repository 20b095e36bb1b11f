package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/wire"
)

// Before the broker is unfenced, its image says that it leads foo and that bar does not exist. Both may be stale.
func TestTheImageIsNotUsedBeforeOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newUnopenedServer(t, nil)
		versions := ask[*kmsg.ApiVersionsResponse](t, ts, kmsg.NewPtrApiVersionsRequest(), 0)
		if versions.ErrorCode != 0 || len(versions.ApiKeys) == 0 {
			t.Fatalf("ApiVersions: %+v", versions)
		}
		for _, topic := range []string{"foo", "bar"} {
			for name, code := range partitionCodes(t, ts, topic) {
				if code != kerr.NotLeaderForPartition.Code {
					t.Errorf("%s of %s: %v", name, topic, kerr.ErrorForCode(code))
				}
			}
		}

		answers := make(chan *kmsg.MetadataResponse, 1)
		go func() { answers <- ask[*kmsg.MetadataResponse](t, ts, metadataOf("bar"), 9) }()
		time.Sleep(30 * time.Second)
		if len(answers) > 0 {
			t.Fatalf("answered before the broker was unfenced: %+v", <-answers)
		}
		ts.setImage(withTopic(t, ts.image(), "bar", 8, testPartition{replicas: []int32{2}, isr: []int32{2}, leader: 2}))
		ts.Open()
		if bar := (<-answers).Topics[0]; bar.ErrorCode != 0 || bar.Partitions[0].Leader != 2 {
			t.Fatalf("the first answer says %+v", bar)
		}
		for name, code := range partitionCodes(t, ts, "none") {
			if code != kerr.UnknownTopicOrPartition.Code {
				t.Errorf("%s of a topic that does not exist, once open: %v", name, kerr.ErrorForCode(code))
			}
		}
	})
}

// The producer would not see NOT_LEADER_OR_FOLLOWER, and lose all that it has buffered while the broker was down.
func TestAProduceWithoutAcksWaitsForOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newUnopenedServer(t, nil)
		c, req := ts.pipe("PLAINTEXT"), produceTo("foo", 0, 0, batchOf(t, recordbatch.BuildOptions{}, "a"))
		req.SetVersion(9)
		if _, err := c.Write(wire.FormatRequest(req, "c", 1)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		ts.Open()
		writeRaw(t, c, 18, 0, 2, "c", nil) // a failed append would have closed the connection
		readRaw(t, c, kmsg.NewPtrApiVersionsResponse(), 2)
	})
}

// metadataOf returns a Metadata request for one topic.
func metadataOf(topic string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	asked := kmsg.NewMetadataRequestTopic()
	asked.Topic = kmsg.StringPtr(topic)
	req.Topics = []kmsg.MetadataRequestTopic{asked}
	return req
}

// partitionCodes returns the error code for partition 0 of a topic from each partition-level API.
func partitionCodes(t *testing.T, ts *testServer, topic string) map[string]int16 {
	t.Helper()
	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 60_000, 1, 1<<20
	fetch.Topics = []kmsg.FetchRequestTopic{
		{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
	}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{kmsg.NewListOffsetsRequestTopicPartition()}},
	}
	epoch := kmsg.NewPtrOffsetForLeaderEpochRequest()
	epoch.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
			kmsg.NewOffsetForLeaderEpochRequestTopicPartition(),
		}},
	}
	return map[string]int16{
		"Produce":              ask[*kmsg.ProduceResponse](t, ts, produceTo(topic, 0, -1, nil), 9).Topics[0].Partitions[0].ErrorCode,
		"Fetch":                ask[*kmsg.FetchResponse](t, ts, fetch, 12).Topics[0].Partitions[0].ErrorCode,
		"ListOffsets":          ask[*kmsg.ListOffsetsResponse](t, ts, list, 7).Topics[0].Partitions[0].ErrorCode,
		"OffsetForLeaderEpoch": ask[*kmsg.OffsetForLeaderEpochResponse](t, ts, epoch, 4).Topics[0].Partitions[0].ErrorCode,
	}
}

// A request that waits for Open must end when its client disconnects or the server stops.
func TestARequestWaitingForOpenBlocksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := newUnopenedServer(t, nil)
		hold := func() (client *wire.Conn, ended chan error) {
			client, ended = ts.conn(t), make(chan error, 1)
			go func() {
				_, err := client.Request(t.Context(), metadataOf("foo"))
				ended <- err
			}()
			time.Sleep(time.Second)
			if len(ended) > 0 {
				t.Fatalf("not held: %v", <-ended)
			}
			return client, ended
		}
		client, _ := hold()
		if err := client.Close(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		ts.Server.mu.Lock()
		left := len(ts.conns)
		ts.Server.mu.Unlock()
		if left != 0 {
			t.Fatal("the server holds a request whose client is gone")
		}

		_, ended := hold()
		begun := time.Now()
		if err := ts.Shutdown(t.Context()); err != nil || time.Since(begun) > 0 {
			t.Fatalf("stopped after %s: %v", time.Since(begun), err)
		}
		if <-ended == nil {
			t.Fatal("answered by a server that stops")
		}
	})
}
