package brokercmd

import "testing"

func TestOnlySmallHeapsAreCollectedLessOften(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 24 << 20: 400, 48 << 20: 200, 96 << 20: 100, 160 << 20: 60, 8 << 30: 40} {
		if got := gcPercent(live); got != want {
			t.Errorf("GOGC for %d live bytes is %d, want %d", live, got, want)
		}
	}
}
