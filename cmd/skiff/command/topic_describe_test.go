package command

import (
	"fmt"
	"strings"
	"testing"
)

func TestConfigsWithoutEffectAreMarked(t *testing.T) {
	topic := describedTopic{Configs: map[string]string{"cleanup.policy": "compact", "compression.type": "lz4"}, Partitions: []describedPartition{{}}}
	table := describedHead()
	topic.addTo(&table)
	if got, want := fmt.Sprint(table), "cleanup.policy=compact compression.type=lz4 (no effect)"; !strings.Contains(got, want) {
		t.Errorf("got %s, want it to contain %q", got, want)
	}
}
