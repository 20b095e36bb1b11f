package sleep

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSpreadPausesOnlyInALongList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for items, want := range map[int]time.Duration{0: 0, spreadItems: 0, 50_000: 97 * time.Millisecond} {
			began := time.Now()
			if got := slices.Collect(Spread(make([]int, items))); len(got) != items || time.Since(began) != want {
				t.Errorf("got %d of %d items in %v, want %v", len(got), items, time.Since(began), want)
			}
		}
	})
}
