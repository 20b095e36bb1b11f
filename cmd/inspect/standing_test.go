package inspect

import "testing"

func TestCausesAreJoinedByState(t *testing.T) {
	for want, causes := range map[string][]string{
		"":                 nil,
		"broker 4 is down": {"broker 4 is down"},
		"brokers 1, 2 and 4 are down, and broker 3 is starting": {"broker 1 is down", "broker 3 is starting", "broker 2 is down", "broker 4 is down"},
		"brokers 1 and 2 have not caught up, and a disk failed": {"broker 1 has not caught up", "a disk failed", "broker 2 has not caught up"},
		"a, and b, and other brokers have problems too":         {"a", "b", "c", "d"},
	} {
		if got := joinCauses(causes); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
