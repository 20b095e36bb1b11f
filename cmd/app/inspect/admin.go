package inspect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/client"
)

// Admin sends the requests of one call to brokers. It is not safe for concurrent use.
type Admin struct {
	*kadm.Client
	// Kafka is the client below Client.
	Kafka *kgo.Client
	// Dial returns another client with the same bootstrap servers and credentials. The caller closes it.
	Dial func(overrides ...kgo.Opt) (*kgo.Client, error)
	// Timeout is that of the whole call.
	Timeout time.Duration
	// Warnings are returned by [Cluster.WithAdmin].
	Warnings []string
	// private is set if Kafka is not the client of the Cluster.
	private      bool
	awaitBrokers func(context.Context, *kgo.Client) error
}

// WithAdmin calls do with an Admin, and adds the next step to its error.
func (c *Cluster) WithAdmin(ctx context.Context, do func(context.Context, *Admin) error) (warnings []string, _ error) {
	return c.WithAdminAt(ctx, nil, do)
}

// WithAdminAt is like WithAdmin for a caller that has the current metadata, which then need not be read again.
func (c *Cluster) WithAdminAt(ctx context.Context, img *fsm.Image, do func(context.Context, *Admin) error) (warnings []string, _ error) {
	servers, err := c.bootstrapServers(ctx, img)
	if err != nil {
		return servers.Warnings, err
	}
	cl, err := c.acquireKafka(servers.Value)
	if err != nil {
		return servers.Warnings, err
	}
	defer c.releaseKafka(cl)
	a := &Admin{Timeout: c.cfg.Timeout, awaitBrokers: c.awaitBrokers, Warnings: servers.Warnings}
	a.Dial = func(overrides ...kgo.Opt) (*kgo.Client, error) { return c.cfg.DialBrokers(servers.Value, overrides...) }
	a.use(cl, false)
	defer a.closePrivate()
	err = do(ctx, a)
	if _, ok := errors.AsType[*exit.Error](err); ok || err == nil {
		return a.Warnings, err
	}
	if refused, ok := errors.AsType[*kerr.Error](err); ok {
		return a.Warnings, exit.Failed(advice.ForError(refused), "%s", advice.KafkaMessage(refused, ""))
	}
	return a.Warnings, exit.Failed("check the brokers with `skiff broker list`; a listener with TLS or SASL needs a matching --command-config",
		"brokers at %s: %w", strings.Join(servers.Value, ", "), err)
}

// use replaces the client. Its requests time out after half of the call's time, which leaves time for a retry.
func (a *Admin) use(cl *kgo.Client, private bool) {
	a.closePrivate()
	a.Kafka, a.Client, a.private = cl, kadm.NewClient(cl), private
	a.SetTimeoutMillis(int32(max(a.Timeout/2, time.Second).Milliseconds()))
}

func (a *Admin) closePrivate() {
	if a.private {
		a.Kafka.Close()
	}
}

// AwaitBrokers waits until the brokers have caught up with the active controller. The error says why they have not.
func (a *Admin) AwaitBrokers(ctx context.Context) error { return a.awaitBrokers(ctx, a.Kafka) }

// ReadCurrent calls read after the brokers have caught up with the active controller. It warns if they have not.
func (a *Admin) ReadCurrent(ctx context.Context, read func() error) error {
	behind := a.AwaitBrokers(ctx)
	err := read()
	if err == nil && behind != nil {
		a.Warnings = append(a.Warnings, fmt.Sprint("the result may be stale: ", behind))
	}
	return err
}

// HasTopic reports whether a topic exists. Before it returns false, it lets lagging brokers catch up.
func (a *Admin) HasTopic(ctx context.Context, name string) (bool, error) {
	topics, err := a.ListTopicsWithInternal(ctx, name)
	if err != nil || topics.Has(name) {
		return err == nil, err
	}
	err = a.ReadCurrent(ctx, func() error {
		topics, err = a.ListTopicsWithInternal(ctx, name)
		return err
	})
	return topics.Has(name), err
}

// RetryDial retries a request while it fails to connect. Each retry uses a new client, because franz-go queries only
// one broker for the coordinator and caches the result. Either broker may be down.
func (a *Admin) RetryDial(ctx context.Context, send func() error) error {
	for {
		err := send()
		if dial, ok := errors.AsType[*net.OpError](err); !ok || dial.Op != "dial" || !sleep.For(ctx, PollInterval) {
			return err
		}
		cl, err := a.Dial()
		if err != nil {
			return err
		}
		a.use(cl, true)
	}
}

// metadataOffsets shows how far the controller and the brokers have applied the metadata.
type metadataOffsets struct {
	next    int64           // next metadata offset of the active controller
	brokers map[int32]int64 // next metadata offset of each broker, from its last heartbeat
	heardMs map[int32]int64 // time of that heartbeat
}

// fetchOffsets queries the quorum. If c is nil, it sends DescribeQuorum to a broker instead.
func fetchOffsets(ctx context.Context, c *client.Client, cl *kgo.Client) (metadataOffsets, error) {
	s := metadataOffsets{brokers: make(map[int32]int64), heardMs: make(map[int32]int64)}
	if c != nil {
		status, err := c.ActiveStatus(ctx)
		if err != nil {
			return s, err
		}
		for _, o := range status.GetObservers() {
			s.brokers[o.GetBrokerId()], s.heardMs[o.GetBrokerId()] = o.GetNextMetadataOffset(), o.GetHeardMs()
		}
		s.next = status.GetNextMetadataOffset()
		return s, nil
	}
	req, topic := kmsg.NewPtrDescribeQuorumRequest(), kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic, topic.Partitions = "__cluster_metadata", []kmsg.DescribeQuorumRequestTopicPartition{kmsg.NewDescribeQuorumRequestTopicPartition()}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return s, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return s, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return s, errors.New("the DescribeQuorum response has no metadata partition")
	}
	p := resp.Topics[0].Partitions[0]
	for _, o := range p.Observers {
		s.brokers[o.ReplicaID], s.heardMs[o.ReplicaID] = o.LogEndOffset, o.LastFetchTimestamp
	}
	s.next = p.HighWatermark
	return s, kerr.ErrorForCode(p.ErrorCode)
}

// awaitBrokers waits until all live brokers have reached the active controller's current metadata offset.
func (c *Cluster) awaitBrokers(ctx context.Context, cl *kgo.Client) error {
	ctx, cancel := WithCatchUpTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	var quorum *client.Client
	if c.Identify(ctx) == nil {
		quorum = c.quorum
	}
	target := int64(-1)
	for {
		now, err := fetchOffsets(ctx, quorum, cl)
		if errors.Is(err, kerr.ClusterAuthorizationFailed) || client.IsDenial(err) {
			return nil // a user without Describe on the cluster reads like any Kafka client
		}
		if err != nil {
			return fmt.Errorf("no controller is active: %w", err)
		}
		if target < 0 {
			target = now.next
		}
		served, err := kadm.NewClient(cl).BrokerMetadata(ctx)
		if err != nil {
			return err
		}
		var behind error
		for _, id := range served.Brokers.NodeIDs() {
			if has, heard := now.brokers[id]; !heard || has < target {
				behind = fmt.Errorf("broker %d is behind metadata offset %d", id, target-1)
			}
		}
		if behind == nil || !sleep.For(ctx, PollInterval) {
			return behind
		}
	}
}

// DenialPause is the time after which a denied request is sent again. Each denial is a line in the audit log.
const DenialPause = 5 * time.Minute
