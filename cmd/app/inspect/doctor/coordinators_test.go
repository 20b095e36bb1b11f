package doctor

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
)

// findCoordinator makes broker 1 create the topic of groups (kind 0) or of transactions (kind 1).
func findCoordinator(t *testing.T, c *brokerdtest.Cluster, kind int8) {
	t.Helper()
	req := &kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKeys: []string{"key"}}
	if _, err := req.RequestWith(t.Context(), c.Client().Broker(1)); err != nil {
		t.Fatal(err)
	}
}

func TestDoctorNamesInternalTopicsThatLackBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) {
			cfg.OffsetsTopic.Replicas, cfg.TransactionsTopic.Replicas = 2, 2
			cfg.OffsetsTopic.Partitions, cfg.TransactionsTopic.Partitions = 1, 1
		})
		if err := c.Terminate(c.Broker(2)); err != nil {
			t.Fatal(err)
		}
		checkDoctor(t, c, finding.NodeDown, "broker 2")
		resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: 2}).RequestWith(t.Context(), c.Client().Broker(1))
		if err != nil || resp.ErrorCode != 0 {
			t.Fatalf("unregister broker 2: %+v (%v)", resp, err)
		}
		checkDoctor(t, c, "", "") // no client has needed the topics
		findCoordinator(t, c, 1)
		checkDoctor(t, c, finding.Refusal, "transactional producers cannot start",
			"lower transaction.state.log.replication.factor")
		findCoordinator(t, c, 0)
		checkDoctor(t, c, finding.Refusal, "consumer groups cannot start", "lower offsets.topic.replication.factor")

		c.Start(c.Broker(2))
		checkDoctor(t, c, "", "") // although no client has retried
		findCoordinator(t, c, 0)
		findCoordinator(t, c, 1)
		checkDoctor(t, c, "", "", "0 of 2 partitions have no leader")
	})
}

func TestDoctorNamesUnsafeConfigsOfInternalTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		set := func(topic, key, value string) {
			t.Helper()
			resp, err := kadm.NewClient(c.Client()).AlterTopicConfigs(t.Context(),
				[]kadm.AlterConfig{{Name: key, Value: &value}}, topic)
			if err != nil || resp[0].Err != nil {
				t.Fatalf("set %s of %s: %v (%v)", key, topic, resp, err)
			}
		}
		c.CreateTopic(fsm.OffsetsTopic, 1, 1, map[string]*string{"cleanup.policy": new("compact,delete")})
		c.CreateTopic(fsm.TransactionsTopic, 1, 1, map[string]*string{"unclean.leader.election.enable": new("true")})
		for _, topic := range []string{fsm.OffsetsTopic, fsm.TransactionsTopic} {
			checkDoctor(t, c, finding.Coordinator, topic+" is not compact",
				"skiff topic alter "+topic+" --config cleanup.policy=compact")
			set(topic, "cleanup.policy", "compact")
		}
		checkDoctor(t, c, "", "", "--config flush.messages=1", "--config unclean.leader.election.enable=false")
		set(fsm.TransactionsTopic, "flush.messages", "1")
		set(fsm.TransactionsTopic, "unclean.leader.election.enable", "false")
		if text := examine(t, configOf(c.Quorum)).reportText(); strings.Contains(text, fsm.TransactionsTopic) {
			t.Errorf("after the repair, doctor reports: %s", text)
		}
	})
}
