package principal

import "testing"

func TestDenyListRejectsEntriesThatCannotMatch(t *testing.T) {
	for _, text := range []string{"7", "CN=alice", "user:alice", "User:", "skiff://prod/brokers/7", "SKIFF://prod/broker/7", "skiff://prod/broker/7,skiff://prod/broker/8"} {
		if list, err := ParseDenyList(text); err == nil {
			t.Errorf("%q was accepted as %q", text, list)
		}
	}
}
