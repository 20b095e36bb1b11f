package brokerdtest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// askMetadata asks one broker once for topics, and waits as long as a client would.
func askMetadata(
	t *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker, topics ...string,
) (map[string]kmsg.MetadataResponseTopic, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	conn, err := wire.Dial(ctx, b.Name+":9092",
		wire.Options{ClientID: "client", Dial: c.Quorum.Net.Host("client").Dial, Timeout: 30 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr(name)})
	}
	resp, err := conn.Request(ctx, req)
	if err != nil {
		return nil, err
	}
	answered := map[string]kmsg.MetadataResponseTopic{}
	for _, topic := range resp.(*kmsg.MetadataResponse).Topics {
		answered[*topic.Topic] = topic
	}
	return answered, nil
}

// A topic is created and leaders move while a broker is down. After its restart it must not respond from its stale
// metadata.
func TestTheFirstAnswerOfARestartedBrokerIsNotOld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 3, nil)
		b := c.Leader("t", 0)
		c.Crash(b)
		c.Await("another leader", func() bool { l := c.Partition("t", 0).Leader; return l >= 0 && l != b.ID })
		c.CreateTopic("new", 1, 2, nil)
		c.Start(b)
		begun := time.Now()
		answered, err := askMetadata(t, c, b, "t", "new")
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begun); took > time.Second {
			t.Errorf("answered after %s", took)
		}
		for _, name := range []string{"t", "new"} {
			if got := answered[name]; got.ErrorCode != 0 || got.Partitions[0].Leader != c.Partition(name, 0).Leader {
				t.Errorf("%s is said to be %+v, and is %+v", name, got, c.Partition(name, 0))
			}
		}
	})
}

// Without a quorum, running brokers continue to serve. A restarted broker does not respond until it has current
// metadata.
func TestOnlyRunningBrokersServeWithoutAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 3, nil)
		b := c.Leader("t", 0)
		c.Crash(b)
		c.Await("another leader", func() bool { l := c.Partition("t", 0).Leader; return l >= 0 && l != b.ID })
		other := c.Leader("t", 0)
		c.AwaitSame()
		c.Quorum.Stop()
		c.Start(b)
		if answered, err := askMetadata(t, c, b, "t"); err == nil {
			t.Fatalf("a broker that was started without a quorum says %+v", answered)
		}
		if answered, err := askMetadata(t, c, other, "t"); err != nil || answered["t"].Partitions[0].Leader != other.ID {
			t.Fatalf("a broker that lost its quorum says %+v, %v", answered, err)
		}
		for _, n := range c.Quorum.Nodes {
			c.Quorum.Start(n)
		}
		if answered, err := askMetadata(t, c, b, "t"); err != nil || answered["t"].Partitions[0].Leader != other.ID {
			t.Fatalf("with the quorum back it says %+v, %v", answered, err)
		}
	})
}

// A broker that an operator has fenced responds after a restart. Otherwise its clients would wait forever.
func TestABrokerThatIsKeptFencedAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 2, nil)
		b := c.Brokers[1]
		_, err := c.Controller().HoldBroker(t.Context(),
			&controllerv1.HoldBrokerRequest{BrokerId: b.ID, Hold: metadatav1.BrokerHold_BROKER_HOLD_FENCED})
		if err != nil {
			t.Fatal(err)
		}
		c.Crash(b)
		c.Start(b)
		if answered, err := askMetadata(t, c, b, "t"); err != nil || answered["t"].Partitions[0].Leader != 1 {
			t.Fatalf("it says %+v, %v", answered, err)
		}
	})
}
