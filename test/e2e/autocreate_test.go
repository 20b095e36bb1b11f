package e2e

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/harness"
)

// The quorum's defaults are one partition and one replica.
func TestTopicDefaultsOfABrokerProcessApplyToAutomaticTopics(t *testing.T) {
	t.Parallel()
	cluster, address := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1}), harness.FreeAddress(t)
	args := append(brokerArgs(cluster, "2", t.TempDir()), "--set", "listeners=PLAINTEXT://"+address,
		"--set", "num.partitions=4", "--set", "default.replication.factor=2")
	harness.StartProcess(t, exec.Command(harness.Binary(t), append([]string{"brokerd"}, args...)...), "")
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	var topic kmsg.MetadataResponseTopic
	harness.Eventually(t, patience, "the topic is created", func() error {
		req := &kmsg.MetadataRequest{AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
		resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
		if err != nil {
			return err
		}
		if topic = resp.Topics[0]; len(topic.Partitions) == 0 {
			return fmt.Errorf("error code %d", topic.ErrorCode)
		}
		return nil
	})
	if partitions, replicas := len(topic.Partitions), len(topic.Partitions[0].Replicas); partitions != 4 || replicas != 2 {
		t.Errorf("the topic has %d partitions and %d replicas, want 4 and 2", partitions, replicas)
	}
}
