package brokerdtest

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// dialTimeout bounds a client's wait for a broker that is cut off.
const dialTimeout = 3 * time.Second

// Client is a Kafka client on the host "client". It is closed with the test.
func (c *Cluster) Client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	var seeds []string
	for _, b := range c.Brokers {
		seeds = append(seeds, b.Name+":9092")
	}
	base := []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout) // kgo applies no timeout to a custom dialer
			defer cancel()
			return c.Quorum.Net.Host("client").Dial(ctx, addr)
		}),
	}
	kafka, err := kgo.NewClient(append(base, opts...)...)
	if err != nil {
		c.t.Fatalf("make a client: %v", err)
	}
	c.t.Cleanup(kafka.Close)
	return kafka
}

// CreateTopic creates a topic and waits until every replica is leading or following.
func (c *Cluster) CreateTopic(topic string, partitions int32, replicas int16, configs map[string]*string) {
	c.t.Helper()
	kafka := c.Client()
	defer kafka.Close()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	resp, err := kadm.NewClient(kafka).CreateTopic(ctx, partitions, replicas, configs, topic)
	if err == nil {
		err = resp.Err
	}
	if err != nil {
		c.t.Fatalf("create topic %s: %v", topic, err)
	}
	c.AwaitSame()
}

// Partition returns a partition from the quorum's image.
func (c *Cluster) Partition(topic string, partition int32) fsm.Partition {
	c.t.Helper()
	t, ok := c.Image().TopicByName(topic)
	if !ok {
		c.t.Fatalf("topic %s does not exist", topic)
	}
	p, ok := t.Partition(partition)
	if !ok {
		c.t.Fatalf("topic %s has no partition %d", topic, partition)
	}
	return p
}

// Leader is the broker that leads a partition; nil if none does.
func (c *Cluster) Leader(topic string, partition int32) *Broker {
	c.t.Helper()
	return c.Broker(c.Partition(topic, partition).Leader)
}

// Broker returns the broker with that id, or nil.
func (c *Cluster) Broker(id int32) *Broker {
	i := slices.IndexFunc(c.Brokers, func(b *Broker) bool { return b.ID == id })
	if i < 0 {
		return nil
	}
	return c.Brokers[i]
}

// AwaitISR waits until the ISR of a partition is exactly these brokers, in any order.
func (c *Cluster) AwaitISR(topic string, partition int32, ids ...int32) {
	c.t.Helper()
	slices.Sort(ids)
	c.Await("the ISR", func() bool {
		isr := slices.Clone(c.Partition(topic, partition).ISR)
		slices.Sort(isr)
		return slices.Equal(isr, ids)
	})
}

// MirrorWithoutSource creates a mirror for which the brokers have no file, and topics of one partition that follow it.
func (c *Cluster) MirrorWithoutSource(name string, topics ...string) {
	c.t.Helper()
	controller, record := c.Controller(), &metadatav1.Mirror{Name: name, SourceClusterId: "source", Topics: ".*"}
	b, _ := c.Image().Broker(1)
	req := &controllerv1.FollowTopicsRequest{BrokerId: 1, BrokerEpoch: b.Epoch, Mirror: name, SourceClusterId: "source"}
	for _, topic := range topics {
		req.Topics = append(req.Topics, &controllerv1.SourceTopic{Name: topic, NumPartitions: 1, ReplicationFactor: 1})
	}
	_, err := controller.CreateMirror(c.t.Context(), &controllerv1.CreateMirrorRequest{Mirror: record})
	if err == nil {
		_, err = controller.FollowTopics(c.t.Context(), req)
	}
	if err != nil {
		c.t.Fatalf("create mirror %s: %v", name, err)
	}
	c.AwaitSame()
}

// Controller is a client of the quorum on the host "tool", closed with the test.
func (c *Cluster) Controller() *client.Client {
	c.t.Helper()
	var addrs []string
	for _, n := range c.Quorum.Nodes {
		addrs = append(addrs, n.Addr)
	}
	cl, err := client.New(client.Config{Controllers: addrs, Dial: c.Quorum.Net.Host("tool").Dial})
	if err != nil {
		c.t.Fatalf("make a client of the quorum: %v", err)
	}
	c.t.Cleanup(func() {
		if err := cl.Close(); err != nil {
			c.t.Errorf("close the client of the quorum: %v", err)
		}
	})
	return cl
}
