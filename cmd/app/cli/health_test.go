package cli

import (
	"context"
	"runtime"
	"strings"
	"testing"
)

func TestHealthFlagOverridesOnlyItsOwnDefault(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("containers need Linux")
	}
	t.Setenv("SKIFF_CONTAINER", "1")
	t.Setenv("KAFKA_NODE_ID", "1")
	t.Setenv("KAFKA_PROCESS_ROLES", "broker")
	t.Setenv("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", "127.0.0.1:1")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for flag, want := range map[string]string{"--admin": "127.0.0.1:1", "--controllers": "127.0.0.1:2"} {
		cmd := Command()
		cmd.SetArgs([]string{"health", flag, "127.0.0.1:2"})
		if err := cmd.ExecuteContext(ctx); err == nil || !strings.Contains(err.Error(), "no active controller at "+want) {
			t.Errorf("%s: %v, want a check of the quorum at %s", flag, err, want)
		}
	}
}
