package fsm

import (
	"strings"
	"testing"
)

func TestSharedAddress(t *testing.T) {
	listeners := func(hosts string) (list []Listener) {
		for host := range strings.FieldsSeq(hosts) {
			list = append(list, Listener{Host: host, Port: 9092})
		}
		return list
	}
	for _, row := range []struct {
		a, b   string
		shared bool
	}{
		{"b1", "b2", false},
		{"b1 public", "b2 Public.", true},
		{"localhost", "127.0.0.1", true},
		{"2001:db8::1", "2001:DB8:0::1", true},
		{"b1 localhost", "b2 localhost", false},
		{"b1 localhost", "localhost", true},
	} {
		if _, got := SharedAddress(listeners(row.a), listeners(row.b)); got != row.shared {
			t.Errorf("%q and %q: shared is %t, want %t", row.a, row.b, got, row.shared)
		}
	}
}
