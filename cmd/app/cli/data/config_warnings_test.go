package data

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

func TestConfigsWithoutEffectGetAWarning(t *testing.T) {
	configs := map[string]*string{"segment.jitter.ms": new("5"), "retention.ms": new("1"), "preallocate": nil}
	got := configWarnings(topicconfig.Lookup, configs)
	if len(got) != 1 || !strings.Contains(got[0], "segment.jitter.ms=5 has no effect") {
		t.Errorf("got %q", got)
	}
}
