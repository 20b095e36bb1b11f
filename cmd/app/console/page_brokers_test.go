package console

import (
	"strings"
	"testing"
	"testing/synctest"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestTheBrokersPageShowsThePlanOfTheBalancer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		if r := s.await("/brokers", "b3:9092"); strings.Contains(r.Text, "Balancer") {
			t.Errorf("there is nothing to balance, but the page is %s", r.Text)
		}
		topic := &controllerv1.CreatableTopic{Name: "orders", NumPartitions: -1, ReplicationFactor: -1}
		for n := range int32(3) {
			topic.Assignments = append(topic.Assignments, &controllerv1.ReplicaAssignment{PartitionId: n, BrokerIds: []int32{1}})
		}
		if _, err := s.cluster.Controller().CreateTopics(t.Context(),
			&controllerv1.CreateTopicsRequest{Topics: []*controllerv1.CreatableTopic{topic}}); err != nil {
			t.Fatal(err)
		}
		s.await("/brokers", "The mode is suggest. The plan has 2 moves",
			"[1] [2]", "broker 1 has 3 replicas of orders", "skiff balance status")
		s.cluster.Crash(s.cluster.Broker(2))
		s.cluster.Crash(s.cluster.Broker(3))
		if _, err := s.cluster.Controller().RemoveBrokers(t.Context(),
			&controllerv1.RemoveBrokersRequest{BrokerIds: []int32{1}}); err != nil {
			t.Fatal(err)
		}
		s.await("/brokers", "broker 1 is being removed: 3 replicas")
	})
}
