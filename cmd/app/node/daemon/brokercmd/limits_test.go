package brokercmd

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

func TestALimitAboveTheMemoryBudgetIsRefusedOrReported(t *testing.T) {
	check := func(memory int64, env ...string) (string, error) {
		env = append(env, "SKIFF_NODE_ID=1", "SKIFF_LOG_DIRS="+t.TempDir(), "SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=c:1")
		cfg, err := config.LoadBroker(config.Input{Env: env})
		if err != nil {
			t.Fatal(err)
		}
		warnings, err := checkMemory(cfg, memory)
		return strings.Join(warnings, "\n"), err
	}
	const raised = "SKIFF_SOCKET_REQUEST_MAX_BYTES=200000000"
	if _, err := check(1<<30, raised); err == nil || !strings.Contains(err.Error(), "at most 134217728") {
		t.Errorf("200 MB with 1 GiB of memory: %v", err)
	}
	if warnings, err := check(4<<30, raised); warnings != "" || err != nil {
		t.Errorf("200 MB with 4 GiB of memory: %q, %v", warnings, err)
	}
	if warnings, err := check(256 << 20); warnings != "" || err != nil {
		t.Errorf("the defaults with little memory: %q, %v", warnings, err)
	}
	if warnings, err := check(256<<20,
		"SKIFF_SOCKET_REQUEST_MAX_BYTES=104857600"); !strings.Contains(warnings, "counts as 33554432") || err != nil {
		t.Errorf("Kafka's sample value with little memory: %q, %v", warnings, err)
	}
}
