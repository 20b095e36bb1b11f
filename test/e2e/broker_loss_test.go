package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
)

// lossMax is the timeout of a broker failover. It allows for a busy machine; the test logs the real time.
const lossMax = 10 * time.Second

// The test kills each broker in turn. All other brokers must soon report a live leader for each of its partitions.
func TestAKilledBrokerLosesItsLeaderships(t *testing.T) {
	const topic, partitions = "led", 12
	cluster := harness.Start(t, harness.Options{})
	createTopic(t, cluster, topic, partitions, 3)
	views := viewsOfBrokers(t, cluster)
	for _, victim := range cluster.Nodes() {
		if victim.Role != localcluster.Broker {
			continue
		}
		led := awaitLeaderships(t, views, topic, victim.ID)
		killed := time.Now()
		cluster.Kill(victim.Name)
		for id, view := range views {
			if id == victim.ID {
				continue
			}
			harness.Eventually(t, lossMax,
				fmt.Sprintf("broker %d has new leaders for the partitions that %s led", id, victim.Name), func() error {
					return notLedBy(t, view, topic, victim.ID)
				})
		}
		t.Logf("%s led %d of %d partitions; every other broker knew their next leaders %s after the kill",
			victim.Name, led, partitions, time.Since(killed).Round(time.Millisecond))
		cluster.Restart(victim.Name)
		awaitFullISR(t, cluster, topic)
	}
}

// viewsOfBrokers returns a metadata client for each broker, by broker id.
func viewsOfBrokers(t *testing.T, cluster *harness.Cluster) map[int32]*measure.View {
	t.Helper()
	views := map[int32]*measure.View{}
	for _, n := range cluster.Nodes() {
		if n.Role != localcluster.Broker {
			continue
		}
		view, err := measure.NewView(n.Addresses[0])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(view.Close)
		views[n.ID] = view
	}
	return views
}

// awaitLeaderships waits until every broker knows the topic, and returns how many partitions a broker leads.
func awaitLeaderships(t *testing.T, views map[int32]*measure.View, topic string, broker int32) (led int) {
	t.Helper()
	harness.Eventually(t, patience, "every broker knows all leaders of "+topic, func() error {
		for id, view := range views {
			leaders, err := leadersOf(t, view, topic)
			if err != nil {
				return fmt.Errorf("broker %d: %w", id, err)
			}
			led = 0
			for _, leader := range leaders {
				if leader == broker {
					led++
				}
			}
		}
		return nil
	})
	return led
}

func notLedBy(t *testing.T, view *measure.View, topic string, broker int32) error {
	t.Helper()
	leaders, err := leadersOf(t, view, topic)
	if err != nil {
		return err
	}
	for partition, leader := range leaders {
		if leader == broker {
			return fmt.Errorf("partition %d is led by %d", partition, leader)
		}
	}
	return nil
}

// leadersOf returns the leader of each partition of a topic. It fails if a partition has no leader.
func leadersOf(t *testing.T, view *measure.View, topic string) (map[int32]int32, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	detail, err := view.Topic(ctx, topic)
	if err != nil {
		return nil, err
	}
	leaders := map[int32]int32{}
	for _, p := range detail.Partitions {
		if p.ErrorCode != 0 || p.Leader < 0 {
			return nil, fmt.Errorf("partition %d: leader %d, error %d", p.Partition, p.Leader, p.ErrorCode)
		}
		leaders[p.Partition] = p.Leader
	}
	return leaders, nil
}
