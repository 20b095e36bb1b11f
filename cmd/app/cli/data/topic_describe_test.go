package data

import (
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect"
)

func TestConfigsWithoutEffectAreMarked(t *testing.T) {
	topic := inspect.Topic{Configs: map[string]string{"cleanup.policy": "compact", "preallocate": "true"}}
	if got, want := configsText(topic), "cleanup.policy=compact preallocate=true (no effect)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
