package data

import (
	"strings"
	"testing"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// If a topic is recovered with fewer replicas, the warning shows the command that adds them.
func TestUndeleteSaysWhatIsMissing(t *testing.T) {
	resp := &controllerv1.UndeleteTopicResponse{Name: "orders", NumPartitions: 3, ReplicationFactor: 3}
	if text := undeleteWarnings(resp); len(text) > 0 {
		t.Errorf("a whole topic: %q", text)
	}
	resp.ThinPartitions = []int32{0, 2}
	text := strings.Join(undeleteWarnings(resp), "\n")
	for _, want := range []string{
		"had 3 replicas", "2 of its 3 partitions", "skiff reassign plan --topic orders --replication-factor 3",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in %q", want, text)
		}
	}
}
