package brokercmd

import "testing"

func TestOnlySmallHeapsAreCollectedLessOften(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 32 << 20: 400, 64 << 20: 200, 128 << 20: 100, 200 << 20: 60, 8 << 30: 50} {
		if got := gcPercent(live); got != want {
			t.Errorf("GOGC for %d live bytes is %d, want %d", live, got, want)
		}
	}
}
