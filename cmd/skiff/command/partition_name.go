package command

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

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
	if topic, partition, ok := cutPartition(text); ok {
		return topic, partition, nil
	}
	return "", 0, exit.Usage("write TOPIC-PARTITION, for example orders-0", "%q is not a partition", text)
}

// cutPartition splits the name of a partition at its last separator.
func cutPartition(text string) (topic string, partition int32, ok bool) {
	at := strings.LastIndexByte(text, '/')
	if at < 0 {
		at = strings.LastIndexByte(text, '-')
	}
	if at <= 0 {
		return "", 0, false
	}
	n, err := strconv.ParseUint(text[at+1:], 10, 31)
	if err != nil || fsm.CheckTopicName(text[:at]) != nil {
		return "", 0, false
	}
	return text[:at], int32(n), true
}

// parseSubject parses a topic name, or a partition in the form orders/0. It returns orders-0 as a topic name;
// partitionOf resolves that ambiguity.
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

// partitionOf decides what a name such as orders-0 means: the topic of exactly that name if it exists, otherwise partition 0 of the
// topic orders if that exists.
func partitionOf(name string, exists func(topic string) bool) (topic string, partition *int32) {
	topic, n, ok := cutPartition(name)
	if !ok || exists(name) || !exists(topic) {
		return name, nil
	}
	return topic, &n
}

// topicIn returns the exists function of partitionOf for an image.
func topicIn(img *fsm.Image) func(string) bool {
	return func(name string) bool {
		_, ok := img.TopicByName(name)
		return ok
	}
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
