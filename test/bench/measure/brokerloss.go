package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// lossPartitions is the number of partitions in the topic that BrokerLoss creates.
const lossPartitions = 60

// BrokerLoss signals a broker, and measures how long it takes until all other brokers report new leaders for its
// partitions. n is the number of the run, and selects the broker round-robin.
func (c *Cluster) BrokerLoss(ctx context.Context, n int, s syscall.Signal) (time.Duration, error) {
	brokers, err := c.nodes(ctx, localcluster.Broker)
	if err != nil {
		return 0, err
	}
	if len(brokers) < 2 {
		return 0, fmt.Errorf("this benchmark needs at least 2 brokers, the cluster has %d", len(brokers))
	}
	victim := brokers[n%len(brokers)]
	watch, err := openViews(brokers)
	if err != nil {
		return 0, err
	}
	defer watch.close()
	topic := fmt.Sprintf("bench-loss-%d", time.Now().UnixNano())
	admin, err := adminOf(brokers)
	if err != nil {
		return 0, err
	}
	defer admin.Close()
	if _, err := admin.CreateTopic(ctx, lossPartitions, int16(min(3, len(brokers))), nil, topic); err != nil {
		return 0, err
	}
	led, err := watch.ledBy(ctx, victim, topic)
	if err != nil {
		return 0, err
	}
	sent, err := c.signal(ctx, victim, s)
	if err != nil {
		return 0, err
	}
	err = retry(ctx, func() error { return watch.checkNewLeaders(ctx, victim, topic, led) })
	took := time.Since(sent)
	err = errors.Join(err, c.revive(ctx, victim, s))
	_, dropErr := admin.DeleteTopic(ctx, topic)
	return took, errors.Join(err, dropErr)
}

func adminOf(brokers []localcluster.Node) (*kadm.Client, error) {
	var seeds []string
	for _, b := range brokers {
		seeds = append(seeds, b.Addresses[0])
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return nil, err
	}
	return kadm.NewClient(client), nil
}

// brokerViews holds a View for each broker id.
type brokerViews map[int32]*View

func openViews(brokers []localcluster.Node) (brokerViews, error) {
	w := brokerViews{}
	for _, b := range brokers {
		view, err := NewView(b.Addresses[0])
		if err != nil {
			w.close()
			return nil, err
		}
		w[b.ID] = view
	}
	return w, nil
}

func (w brokerViews) close() {
	for _, view := range w {
		view.Close()
	}
}

// ledBy waits until all brokers have the topic, and returns the partitions that victim leads.
func (w brokerViews) ledBy(ctx context.Context, victim localcluster.Node, topic string) (led []int32, err error) {
	err = retry(ctx, func() error {
		for id, view := range w {
			t, err := view.Topic(ctx, topic)
			if err != nil {
				return fmt.Errorf("broker %d: %w", id, err)
			}
			led = led[:0]
			for _, p := range t.Partitions {
				if p.Leader == victim.ID {
					led = append(led, p.Partition)
				}
			}
		}
		if len(led) == 0 {
			return fmt.Errorf("%s leads none of %d partitions", victim.Name, lossPartitions)
		}
		return nil
	})
	return led, err
}

// checkNewLeaders returns an error unless all other brokers report a new leader for every partition in led.
func (w brokerViews) checkNewLeaders(ctx context.Context, victim localcluster.Node, topic string, led []int32) error {
	for id, view := range w {
		if id == victim.ID {
			continue
		}
		t, err := view.Topic(ctx, topic)
		if err != nil {
			return fmt.Errorf("broker %d: %w", id, err)
		}
		for _, p := range t.Partitions {
			if slices.Contains(led, p.Partition) && (p.ErrorCode != 0 || p.Leader < 0 || p.Leader == victim.ID) {
				return fmt.Errorf("broker %d: partition %d has leader %d, error %d", id, p.Partition, p.Leader, p.ErrorCode)
			}
		}
	}
	return nil
}
