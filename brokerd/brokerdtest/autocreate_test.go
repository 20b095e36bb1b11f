package brokerdtest_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/kafka"
)

func TestAnAutomaticTopicHasTheBrokersDefaults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
			cfg.AutoCreated = kafka.TopicDefaults{NumPartitions: 4, ReplicationFactor: 3}
		})
		produce(t, c.Client(kgo.AllowAutoTopicCreation()), "t", 0, 1)
		if replicas := c.Partition("t", 3).Replicas; len(replicas) != 3 {
			t.Errorf("the fourth partition has the replicas %v, want three", replicas)
		}
	})
}
