package command

import (
	"testing"

	"github.com/skiffmq/skiff/cmd/inspect"
)

func TestConfigsWithoutEffectAreMarked(t *testing.T) {
	topic := inspect.Topic{Configs: map[string]string{"cleanup.policy": "compact", "compression.type": "lz4"}}
	if got, want := configsText(topic), "cleanup.policy=compact compression.type=lz4 (no effect)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
