package data

import (
	"strings"
	"testing"
)

// If a topic is recovered with fewer replicas, the warning shows the command that adds them.
func TestUndeleteSaysWhatIsMissing(t *testing.T) {
	if text := (undeleted{Name: "orders", Partitions: 3, Factor: 3}).warnings(); len(text) > 0 {
		t.Errorf("a whole topic: %q", text)
	}
	text := strings.Join(undeleted{Name: "orders", Partitions: 3, Factor: 3, Thin: []int32{0, 2}}.warnings(), "\n")
	for _, want := range []string{"had 3 replicas", "2 of its 3 partitions", "skiff reassign plan --topic orders --replication-factor 3"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in %q", want, text)
		}
	}
}
