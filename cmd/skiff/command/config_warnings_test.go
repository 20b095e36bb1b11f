package command

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

func TestConfigsWithoutEffectGetAWarning(t *testing.T) {
	configs := map[string]*string{"compression.type": new("zstd"), "retention.ms": new("1"), "preallocate": nil}
	if got := configWarnings(topicconfig.Lookup, configs); len(got) != 1 || !strings.Contains(got[0], "compression.type=zstd has no effect") {
		t.Errorf("got %q", got)
	}
}
