package cli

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

// partitionText formats a partition as orders-0.
func partitionText(topic string, partition int32) string {
	return fmt.Sprintf("%s-%d", topic, partition)
}

// parsePartition reads orders-0 or orders/0.
func parsePartition(text string) (topic string, partition int32, err error) {
	if topic, partition, ok := inspect.CutPartition(text); ok {
		return topic, partition, nil
	}
	return "", 0, exit.Usage("write TOPIC-PARTITION, for example orders-0", "%q is not a partition", text)
}

// parseSubject parses a topic name, or a partition in the form orders/0. It returns orders-0 as a topic name;
// inspect.PartitionOf resolves that ambiguity.
func parseSubject(text string) (topic string, partition *int32, err error) {
	if strings.Contains(text, "/") {
		topic, n, err := parsePartition(text)
		return topic, &n, err
	}
	if err := fsm.CheckTopicName(text); err != nil {
		return "", nil, exit.Usage("write TOPIC or TOPIC-PARTITION, for example orders or orders-0", "%v", err)
	}
	return text, nil, nil
}

// partitionNames accepts only arguments that name partitions.
func partitionNames(_ *cobra.Command, args []string) error {
	_, err := parsePartitions(args)
	return err
}

// parsePartitions reads the names of partitions for a request.
func parsePartitions(names []string) ([]*controllerv1.TopicPartition, error) {
	list := make([]*controllerv1.TopicPartition, 0, len(names))
	for _, name := range names {
		topic, partition, err := parsePartition(name)
		if err != nil {
			return nil, err
		}
		list = append(list, &controllerv1.TopicPartition{Topic: topic, PartitionId: partition})
	}
	return list, nil
}
