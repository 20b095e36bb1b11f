package moves

import "testing"

func TestUnevenBrokersAndUndoneMovesAreFound(t *testing.T) {
	first := Move{From: []int32{1, 2}, To: []int32{1, 3}}
	then := func(to ...int32) error { return CheckNotUndone([]Move{first, {From: first.To, To: to}}) }
	for name, c := range map[string]struct {
		err   error
		found bool
	}{
		"bytes at the limit":      {CheckBytes(map[int32]int64{1: 100, 2: 115}), false},
		"bytes beyond the limit":  {CheckBytes(map[int32]int64{1: 100, 2: 116, 3: 110}), true},
		"an empty broker":         {CheckBytes(map[int32]int64{1: 100, 2: 0}), true},
		"one more replica":        {CheckReplicas("t", map[int32]int{1: 3, 2: 4}), false},
		"two more replicas":       {CheckReplicas("t", map[int32]int{1: 3, 2: 4, 3: 5}), true},
		"a new preferred leader":  {then(3, 1), false},
		"the other replica moves": {then(4, 3), false},
		"a replica moves twice":   {then(1, 4), true},
		"a replica returns":       {then(2, 3), true},
	} {
		if (c.err != nil) != c.found {
			t.Errorf("%s: got %v, want an error: %v", name, c.err, c.found)
		}
	}
}
