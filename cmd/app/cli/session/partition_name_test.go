package session

import (
	"testing"
)

// Both orders-0 and orders/0 are accepted, even if the topic name contains hyphens.
func TestPartitionsAreNamedAsInKafka(t *testing.T) {
	for text, want := range map[string]struct {
		topic     string
		partition int32
	}{"orders-0": {"orders", 0}, "orders/0": {"orders", 0}, "a-b-12": {"a-b", 12}, "a-1/2": {"a-1", 2}} {
		topic, partition, err := ParsePartition(text)
		if err != nil || topic != want.topic || partition != want.partition {
			t.Errorf("%s: got %s, %d, %v", text, topic, partition, err)
		}
	}
	for _, text := range []string{"orders", "orders-", "-1", "orders-x", "orders--1/x", "orders/4294967296", "a b-1", ""} {
		if topic, partition, err := ParsePartition(text); err == nil {
			t.Errorf("%q: got %s, %d, want an error", text, topic, partition)
		}
	}
}
