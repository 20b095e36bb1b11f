package topicconfig

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// Replication throttling (KIP-73): two topic configs select the replicas, and two broker configs set the rates. Kafka's
// kafka-reassign-partitions.sh --throttle sets all four.
const (
	LeaderThrottledReplicas   = "leader.replication.throttled.replicas"
	FollowerThrottledReplicas = "follower.replication.throttled.replicas"
	LeaderThrottledRate       = "leader.replication.throttled.rate"
	FollowerThrottledRate     = "follower.replication.throttled.rate"
)

// The limits of the replicas that reassignments add. They apply to each broker, separately for sending and receiving.
const (
	ReassignmentRate   = "reassignment.max.bytes.per.second"
	ReassignmentCopies = "reassignment.max.concurrent.copies"
)

// ReplicaList is a set of replicas of one topic: empty, "*" for all, or ",PARTITION:BROKER,PARTITION:BROKER,".
type ReplicaList string

// Has reports whether the replica of a partition on a broker is in the list.
func (l ReplicaList) Has(partition, broker int32) bool {
	return l == "*" || l != "" && strings.Contains(string(l), fmt.Sprintf(",%d:%d,", partition, broker))
}

func replicaList(img *fsm.Image, static Static, topic, name string) ReplicaList {
	v, _ := Effective(img, static, topic, name)
	list := strings.Join(strings.Fields(v.Value), "")
	if list == "" || list == "*" {
		return ReplicaList(list)
	}
	return ReplicaList("," + list + ",")
}

// validateThrottled accepts what Kafka accepts as throttled replicas: "*", or a list of PARTITION:BROKER.
func validateThrottled(value string) error {
	if strings.TrimSpace(value) == "*" {
		return nil
	}
	for replica := range strings.SplitSeq(value, ",") {
		partition, broker, _ := strings.Cut(strings.TrimSpace(replica), ":")
		if !isID(partition) || !isID(broker) {
			return fmt.Errorf("%.60q: must be * or a list of PARTITION:BROKER, for example 0:1,0:2", value)
		}
	}
	return nil
}

// isID reports whether word is a non-negative int32 without a sign or leading zeros.
func isID(word string) bool {
	n, err := strconv.ParseInt(word, 10, 32)
	return err == nil && n >= 0 && strconv.FormatInt(n, 10) == word
}
