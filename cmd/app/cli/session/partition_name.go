package session

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Partitions are named as in Kafka: orders-0 is partition 0 of the topic orders. Commands also accept orders/0, which
// is unambiguous because topic names cannot contain a slash.

// PartitionText formats a partition as orders-0.
func PartitionText(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}

// ParsePartition reads orders-0 or orders/0.
func ParsePartition(text string) (topic string, partition int32, err error) {
	if topic, partition, ok := inspect.CutPartition(text); ok {
		return topic, partition, nil
	}
	return "", 0, exit.Usage("write TOPIC-PARTITION, for example orders-0", "%q is not a partition", text)
}

// ParseSubject parses a topic name, or a partition in the form orders/0. It returns orders-0 as a topic name;
// inspect.PartitionOf resolves that ambiguity.
func ParseSubject(text string) (topic string, partition *int32, err error) {
	if strings.Contains(text, "/") {
		topic, n, err := ParsePartition(text)
		return topic, &n, err
	}
	if err := fsm.CheckTopicName(text); err != nil {
		return "", nil, exit.Usage("write TOPIC or TOPIC-PARTITION, for example orders or orders-0", "%v", err)
	}
	return text, nil, nil
}

// PartitionNames accepts only arguments that name partitions.
func PartitionNames(_ *cobra.Command, args []string) error {
	_, err := ParsePartitions(args)
	return err
}

// ParsePartitions reads the names of partitions for a request.
func ParsePartitions(names []string) ([]*controllerv1.TopicPartition, error) {
	list := make([]*controllerv1.TopicPartition, 0, len(names))
	for _, name := range names {
		topic, partition, err := ParsePartition(name)
		if err != nil {
			return nil, err
		}
		list = append(list, &controllerv1.TopicPartition{Topic: topic, PartitionId: partition})
	}
	return list, nil
}
