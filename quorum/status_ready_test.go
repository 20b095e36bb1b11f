package quorum

import "testing"

func TestAReadyNodeStaysReadyBetweenACommitAndItsApply(t *testing.T) {
	var m member
	for _, c := range []struct {
		applied, committed uint64
		want               bool
	}{{0, 0, false}, {9, 10, false}, {10, 10, true}, {10, 11, true}, {10, 1000, false}} {
		if got := m.keepsUp(&Status{AppliedIndex: c.applied, CommitIndex: c.committed}); got != c.want {
			t.Errorf("with %d of %d entries applied: got %t, want %t", c.applied, c.committed, got, c.want)
		}
	}
}
