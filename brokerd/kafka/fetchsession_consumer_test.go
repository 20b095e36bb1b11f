package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/wire"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// sessionClient is a consumer that keeps a fetch session.
type sessionClient struct {
	t         *testing.T
	conn      *wire.Conn
	version   int16
	id, epoch int32
	last      *kmsg.FetchResponse
}

// inSessionVersions runs test with the last version that has topic names, and with the newest one.
// See newServerWithLogs.
func inSessionVersions(t *testing.T, test func(ts *testServer, c *sessionClient), changes ...func(*Config)) {
	t.Helper()
	for _, version := range []int16{topicIDFetchVersion - 1, wire.ReplicaFetchVersion} {
		t.Run(fmt.Sprint("v", version), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ts, _ := newServerWithLogs(t, changes...)
				c := &sessionClient{t: t, conn: ts.conn(t), version: version}
				test(ts, c)
				_ = ts.Shutdown(t.Context())
				if held, open := ts.sessionMemory.inUse(), ts.Stats().FetchSessions; held != 0 || open != 0 {
					t.Errorf("%d sessions hold %d bytes after their connections have ended", open, held)
				}
			})
		})
	}
}

// bigAt lists a partition of the topic "big".
func bigAt(partition int32, offset int64) kmsg.FetchRequestTopic {
	return fetchOf("big", 9, partition, offset).Topics[0]
}

// request returns the next request of the session.
func (c *sessionClient) request(topics ...kmsg.FetchRequestTopic) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionID, req.SessionEpoch, req.MaxWaitMillis, req.MinBytes, req.Topics = c.version, c.id, c.epoch, 100, 1, topics
	return req
}

// want sends a request and checks the response, in which each partition appears as "topic-partition: content".
func (c *sessionClient) want(when string, req *kmsg.FetchRequest, want ...string) {
	c.t.Helper()
	resp, err := req.RequestWith(context.Background(), c.conn)
	if err != nil {
		c.t.Fatal(err)
	}
	if c.last, c.id, c.epoch = resp, resp.SessionID, c.epoch+1; c.id == 0 {
		c.epoch = 0
	}
	var got []string
	if resp.ErrorCode != 0 {
		got = append(got, kerr.TypedErrorForCode(resp.ErrorCode).Message)
	}
	for _, topic := range resp.Topics {
		name := topic.Topic + map[fsm.UUID]string{uuid(9): "big", uuid(10): "late"}[topic.TopicID]
		for _, p := range topic.Partitions {
			content := "offsets"
			if p.ErrorCode != 0 {
				content = kerr.TypedErrorForCode(p.ErrorCode).Message
			} else if len(p.RecordBatches) > 0 {
				content = "records"
			}
			got = append(got, fmt.Sprintf("%s-%d: %s", name, p.Partition, content))
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.t.Fatalf("%s: got %q, want %q", when, got, want)
	}
}

// unknownTopic returns the error for a topic that does not exist.
func (c *sessionClient) unknownTopic() string {
	if c.version >= topicIDFetchVersion {
		return "UNKNOWN_TOPIC_ID"
	}
	return "UNKNOWN_TOPIC_OR_PARTITION"
}

// manager returns the replica manager of newServerWithLogs.
func (ts *testServer) manager() *replica.Manager { return ts.config.Replicas.(*replica.Manager) }

// applyImage publishes an image, also to the replica manager.
func (ts *testServer) applyImage(img *fsm.Image) {
	delta := fsm.Diff(ts.image(), img)
	ts.setImage(img)
	ts.manager().Apply(delta, img)
}

// appendValue appends a batch with one record, and returns it as it is stored.
func (ts *testServer) appendValue(t *testing.T, topic byte, partition int32, value string) []byte {
	t.Helper()
	batch := batchOf(t, recordbatch.BuildOptions{}, value)
	if _, err := ts.manager().Append(fsm.PartitionID{Topic: uuid(topic), Partition: partition},
		batch, replica.AppendOptions{LeaderEpoch: -1}); err != nil {
		t.Fatal(err)
	}
	return batch
}

func TestAConsumerSessionListsOnlyChanges(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		c.want("the full fetch", c.request(bigAt(0, 4), bigAt(1, 0)), "big-0: records", "big-1: offsets")
		c.want("at the end", c.request(bigAt(0, 5)))
		ts.appendValue(c.t, 9, 1, "new")
		c.want("new records", c.request(), "big-1: records")
		req := c.request()
		req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "big", TopicID: uuid(9), Partitions: []int32{1}}}
		c.want("a forgotten partition", req)
		c.want("it is added again", c.request(bigAt(1, 0)), "big-1: records")
		if got := ts.Stats().FetchSessions; got != 1 {
			c.t.Errorf("%d open sessions", got)
		}
	})
}

func TestAConsumerSessionBelongsToOneConnection(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		c.want("open", c.request(bigAt(1, 0)), "big-1: offsets")
		other, repeated, replaced := *c, *c, *c
		other.conn = ts.conn(c.t)
		other.want("on another connection", other.request(), "FETCH_SESSION_ID_NOT_FOUND")
		other.want("open another one", other.request(bigAt(1, 0)), "big-1: offsets")
		c.want("continue", c.request())
		repeated.want("a repeated epoch", repeated.request(), "INVALID_FETCH_SESSION_EPOCH")
		repeated.want("open again", repeated.request(bigAt(0, 5)), "big-0: offsets")
		replaced.want("the replaced session", replaced.request(), "FETCH_SESSION_ID_NOT_FOUND")
		repeated.version = topicIDFetchVersion - 1 + wire.ReplicaFetchVersion - c.version
		repeated.want("names and ids are mixed", repeated.request(), "FETCH_SESSION_TOPIC_ID_ERROR")
		other.epoch = -1
		other.want("close", other.request())
		if got := ts.Stats().FetchSessions; got != 0 || other.id != 0 {
			c.t.Errorf("%d open sessions, and session id %d", got, other.id)
		}
	})
}

func TestAConsumerSessionKeepsPartitionsWithErrors(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		led := testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}
		unknown, begun := "late-0: "+c.unknownTopic(), time.Now()
		c.want("the full fetch", c.request(bigAt(1, 0), fetchOf("late", 10, 0, 0).Topics[0]), "big-1: offsets", unknown)
		if c.want("the error is repeated", c.request(), unknown); time.Since(begun) > 0 {
			c.t.Error("a response with an error has waited")
		}
		ts.applyImage(withTopic(c.t, ts.image(), "late", 10, led))
		c.want("the topic is created", c.request(), "late-0: offsets")
		c.want("no change", c.request())
		ts.applyImage(withoutTopic(c.t, ts.image(), uuid(10)))
		c.want("the topic is deleted", c.request(), unknown)
		ts.applyImage(withTopic(c.t, ts.image(), "late", 11, led))
		ts.appendValue(c.t, 11, 0, "other topic")
		if c.version < topicIDFetchVersion {
			c.want("the name has a new topic", c.request(), "late-0: records")
		} else {
			c.want("the name has a new topic", c.request(), unknown)
		}
		req := c.request(bigAt(2, 0))
		req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "late", TopicID: uuid(10), Partitions: []int32{0}}}
		c.want("an unknown partition", req, "big-2: UNKNOWN_TOPIC_OR_PARTITION")
		ts.appendValue(c.t, 9, 1, "new")
		c.want("the other partitions are served", c.request(), "big-1: records", "big-2: UNKNOWN_TOPIC_OR_PARTITION")
	})
}

func TestAConsumerSessionNamesTheNewLeader(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		at := bigAt(1, 0)
		at.Partitions[0].CurrentLeaderEpoch = 0
		c.want("the full fetch", c.request(at), "big-1: offsets")
		ts.applyImage(fold(c.t,
			ts.image(), []*metadatav1.Record{{Kind: &metadatav1.Record_PartitionChange{PartitionChange: &metadatav1.PartitionChange{
				TopicId: uuid(9).Bytes(), PartitionId: 1, Leader: new(int32(2)), Isr: &metadatav1.BrokerIDs{Ids: []int32{2}},
			}}}}))
		c.want("another leader", c.request(), "big-1: FENCED_LEADER_EPOCH")
		hint := c.last.Topics[0].Partitions[0].CurrentLeader
		if c.version >= fetchHintsVersion && (hint.LeaderID != 2 || len(c.last.Brokers) != 1) {
			c.t.Errorf("the hint is %+v with the brokers %+v", hint, c.last.Brokers)
		}
	})
}

func TestAConsumerSessionFollowsTheACLs(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		denied := []string{"big-0: TOPIC_AUTHORIZATION_FAILED", "big-1: TOPIC_AUTHORIZATION_FAILED"}
		c.want("without an ACL", c.request(bigAt(0, 5), bigAt(1, 0)), denied...)
		revoke := ts.allow(c.t, authorizer.Read, authorizer.Topic("big"))
		c.want("with an ACL", c.request(), "big-0: offsets", "big-1: offsets")
		// A broker publishes an image before its authorizer has the ACLs of that image.
		allowing := ts.image()
		revoke()
		ts.config.Authorizer.Apply(nil, allowing)
		c.want("the authorizer is behind", c.request())
		ts.config.Authorizer.Apply(nil, ts.image())
		ts.appendValue(c.t, 9, 1, "secret")
		c.want("the ACL is deleted", c.request(), denied...)
		ts.allow(c.t, authorizer.Read, authorizer.Topic("big"))
		c.want("with a new ACL", c.request(), "big-0: offsets", "big-1: records")
	}, withAuthorizer)
}

func TestAThrottledConsumerKeepsItsSession(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		ts.setQuota(c.t, eachClientID, fsm.ConsumerByteRate, 70_000)
		c.want("the full fetch", c.request(bigAt(1, 0)), "big-1: offsets")
		if c.want("no change", c.request()); c.last.ThrottleMillis != 0 {
			c.t.Errorf("an idle consumer is throttled for %d ms", c.last.ThrottleMillis)
		}
		useUpQuota := func() { fetchRecords(c.t, ts, greedyFetch(0)) } // on another connection
		useUpQuota()
		c.want("above the quota", c.request(bigAt(0, 4)))
		time.Sleep(time.Minute)
		c.want("the position of the throttled request counts", c.request(), "big-0: records")

		time.AfterFunc(time.Millisecond, useUpQuota)
		time.AfterFunc(2*time.Millisecond, func() { ts.appendValue(c.t, 9, 0, strings.Repeat("x", 500_000)) })
		c.want("the quota is used up during the wait", c.request(bigAt(0, 5)))
		time.Sleep(time.Minute)
		c.want("the dropped response is repeated", c.request(), "big-0: records", "big-1: offsets")
	})
}

func TestConsumerSessionsStayWithinTheirBudget(t *testing.T) {
	inSessionVersions(t, func(ts *testServer, c *sessionClient) {
		ts.sessionMemory = newBudget(2 * (sessionTopicBytes + 2*sessionPartitionBytes + 100)) // one address gets half
		c.conn = ts.conn(c.t)
		c.want("within the budget", c.request(bigAt(0, 5), bigAt(1, 0)), "big-0: offsets", "big-1: offsets")
		other := &sessionClient{t: c.t, conn: ts.conn(c.t), version: c.version}
		if other.want("without room", other.request(bigAt(0, 4)), "big-0: records"); c.id == 0 || other.id != 0 {
			c.t.Fatalf("I20: the session ids are %d and %d, want only the first", c.id, other.id)
		}
		for range 3 {
			req := c.request(bigAt(1, 0))
			req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "big", TopicID: uuid(9), Partitions: []int32{0, 1}}}
			c.want("forgotten partitions make room", req, "big-1: offsets")
		}
		c.want("the session outgrows the budget", c.request(bigAt(0, 5), bigAt(2, 0)), "FETCH_SESSION_ID_NOT_FOUND")
		if other.want("with room", other.request(bigAt(0, 4)), "big-0: records"); other.id == 0 ||
			ts.refused("no memory for a fetch session") != 2 {
			c.t.Errorf("session id %d after %d refusals", other.id, ts.refused("no memory for a fetch session"))
		}
	})
}

// franz-go never asks a broker for a session again if it once gets none.
func TestAStartingBrokerOpensConsumerSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, _ := newServerWithLogs(t)
		ts := newUnopenedServer(t, func(c *Config) { c.Replicas = logs.manager() })
		c := &sessionClient{t: t, conn: ts.conn(t), version: wire.ReplicaFetchVersion}
		c.want("before the broker is open", c.request(bigAt(0, 4)), "big-0: NOT_LEADER_FOR_PARTITION")
		ts.setImage(logs.image())
		ts.Open()
		c.want("afterwards", c.request(), "big-0: records")
	})
}
