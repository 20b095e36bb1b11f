package inspect

import (
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// CutPartition splits the name of a partition at its last separator.
func CutPartition(text string) (topic string, partition int32, ok bool) {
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

// PartitionOf decides what a name such as orders-0 means: the topic of exactly that name if it exists, otherwise
// partition 0 of the topic orders if that exists.
func PartitionOf(name string, exists func(topic string) bool) (topic string, partition *int32) {
	topic, n, ok := CutPartition(name)
	if !ok || exists(name) || !exists(topic) {
		return name, nil
	}
	return topic, &n
}

// TopicIn returns the exists function of PartitionOf for an image.
func TopicIn(img *fsm.Image) func(string) bool {
	return func(name string) bool {
		_, ok := img.TopicByName(name)
		return ok
	}
}
