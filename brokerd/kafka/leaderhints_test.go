package kafka

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// hinted sends a Produce or Fetch for a partition of foo and returns the leader hint.
func hinted(t *testing.T, ts *testServer, listener string, version, partition int16, produce bool) string {
	t.Helper()
	var req kmsg.Request = fetchOf("foo", 7, int32(partition), 0)
	if produce {
		req = produceTo("foo", int32(partition), 1, batchOf(t, recordbatch.BuildOptions{}, "a"))
	}
	req.SetVersion(version)
	c := wire.NewConn(ts.pipe(listener), wire.Options{})
	defer c.Close()
	resp, err := c.Request(context.Background(), req)
	if err != nil {
		t.Fatal(err)
	}
	if produced, ok := resp.(*kmsg.ProduceResponse); ok {
		leader := produced.Topics[0].Partitions[0].CurrentLeader
		text := fmt.Sprint(leader.LeaderID, " in ", leader.LeaderEpoch)
		for _, b := range produced.Brokers {
			text += fmt.Sprintf(", %d is %s:%d", b.NodeID, b.Host, b.Port)
		}
		return text
	}
	fetched := resp.(*kmsg.FetchResponse)
	leader := fetched.Topics[0].Partitions[0].CurrentLeader
	text := fmt.Sprint(leader.LeaderID, " in ", leader.LeaderEpoch)
	for _, b := range fetched.Brokers {
		text += fmt.Sprintf(", %d is %s:%d", b.NodeID, b.Host, b.Port)
	}
	return text
}

// A hint has the leader's address on the client's listener (KIP-951). It never points to the responding broker or to an
// unreachable one.
func TestAnswersNameTheLeader(t *testing.T) {
	const noHint = "-1 in -1"
	for _, api := range []struct {
		produce       bool
		before, first int16
	}{{true, 9, 10}, {false, 15, 16}} {
		ts := newTestServer(t, nil)
		ts.replicas.fetchErr, ts.replicas.appendErr = replica.ErrNotLeaderOrFollower, replica.ErrNotLeaderOrFollower
		for _, tt := range []struct {
			what               string
			listener           string
			version, partition int16
			want               string
		}{
			{"the leader", "PLAINTEXT", api.first, 1, "2 in 0, 2 is two.example:9192"},
			{"the leader on another listener", "INSIDE", api.first, 1, "2 in 0, 2 is two.inside:19192"},
			{"itself", "PLAINTEXT", api.first, 0, noHint},
			{"a leader without that listener", "OTHER", api.first, 1, noHint},
			{"a version without hints", "PLAINTEXT", api.before, 1, noHint},
		} {
			if got := hinted(t, ts, tt.listener, tt.version, tt.partition, api.produce); got != tt.want {
				t.Errorf("produce %t, %s: %q, want %q", api.produce, tt.what, got, tt.want)
			}
		}
		ts.replicas.fetchErr, ts.replicas.appendErr = nil, nil
		if got := hinted(t, ts, "PLAINTEXT", api.first, 1, api.produce); got != noHint {
			t.Errorf("produce %t, no error: %q", api.produce, got)
		}
	}
}

// The bytes were written by hand from Kafka's ProduceRequest.json and ProduceResponse.json, so that a codec bug cannot
// cancel out between client and server.
func TestProduceByTopicIDOnTheWire(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.replicas.appendErr = replica.ErrNotLeaderOrFollower
	topicID := strings.Repeat("\x07", 16)
	batch := batchOf(t, recordbatch.BuildOptions{}, "a")
	body := "\x00" + // header tags
		"\x00" + "\x00\x01" + "\x00\x00\x03\xe8" + // no transactional id, acks, timeout
		// topic, partition, records
		"\x02" + topicID + "\x02" + "\x00\x00\x00\x01" + string(rune(len(batch)+1)) + string(batch) +
		"\x00\x00\x00"
	c := ts.pipe("PLAINTEXT")
	writeRaw(t, c, 0, 13, 77, "c", []byte(body))
	got, err := wire.ReadFrame(c, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	message := replica.ErrNotLeaderOrFollower.Error()
	none := strings.Repeat("\xff", 8)
	want := "\x00\x00\x00\x4d" + "\x00" + // correlation id, header tags
		"\x02" + topicID + "\x02" + "\x00\x00\x00\x01" + "\x00\x06" + none + none + none + "\x01" + // NOT_LEADER_OR_FOLLOWER
		string(rune(len(message)+1)) + message +
		"\x01\x00\x09" + "\x00\x00\x00\x02" + "\x00\x00\x00\x00" + "\x00" + // current leader
		"\x00" + "\x00\x00\x00\x00" + // topic tags, throttle time
		// node endpoints
		"\x01\x00\x17" + "\x02" + "\x00\x00\x00\x02" + "\x0ctwo.example" + "\x00\x00\x23\xe8" + "\x00" + "\x00"
	if string(got) != want {
		t.Errorf("answered\n%x, want\n%x", got, want)
	}
}

func TestAnAppendOfAnEarlierEpochIsSentBackToTheSameLeader(t *testing.T) {
	ts := newTestServer(t, nil)
	topic, _ := ts.image().TopicByName("foo")
	id := fsm.PartitionID{Topic: topic.ID()}
	p, _ := ts.image().Partition(id)
	for failedIn, want := range map[int32]int32{p.LeaderEpoch - 1: p.Leader, p.LeaderEpoch: -1} {
		if got, _ := ts.leaderHints("PLAINTEXT").after(failedIn, id, kerr.NotLeaderForPartition.Code); got != want {
			t.Errorf("failed in epoch %d of %d: the hint is %d, want %d", failedIn, p.LeaderEpoch, got, want)
		}
	}
}
