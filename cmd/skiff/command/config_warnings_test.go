package command

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

func TestConfigsThatDoNotHoldGetAWarning(t *testing.T) {
	configs := map[string]*string{"compression.type": new("zstd"), "min.insync.replicas": new("2"), "retention.ms": new("1"), "preallocate": nil}
	got := configWarnings(topicconfig.Lookup, configs, 1)
	if len(got) != 2 || !strings.Contains(got[0], "compression.type=zstd has no effect") || !strings.Contains(got[1], "min.insync.replicas=2 counts as 1") {
		t.Errorf("with one replica: %q", got)
	}
	if got := configWarnings(topicconfig.Lookup, configs, 2); len(got) != 1 {
		t.Errorf("with two replicas: %q", got)
	}
}
