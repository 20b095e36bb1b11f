package inspect

import (
	"slices"
	"testing"
)

// A topic named orders-0 takes precedence over partition 0 of orders.
func TestATopicGoesBeforeAPartition(t *testing.T) {
	for _, c := range []struct {
		exist     []string
		topic     string
		partition int32
	}{{[]string{"orders"}, "orders", 0}, {[]string{"orders", "orders-0"}, "orders-0", -1}, {nil, "orders-0", -1}} {
		topic, partition := PartitionOf("orders-0", func(name string) bool { return slices.Contains(c.exist, name) })
		if topic != c.topic || (partition == nil) != (c.partition < 0) {
			t.Errorf("with the topics %v: got %s, %v", c.exist, topic, partition)
		}
	}
}
