package brokerd

import (
	"slices"
	"testing"
	"time"
)

func TestAReturningDiskFaultIsReportedForLonger(t *testing.T) {
	var f diskFault
	now := time.Unix(1_700_000_000, 0)
	// fault returns the seconds for which the report outlasts a fault of the given seconds.
	fault := func(seconds int) (extra int) {
		for ; f.update(seconds > 0, now); seconds-- {
			now = now.Add(time.Second)
		}
		return 1 - seconds
	}
	got := []int{fault(2), fault(2)} // too short to move anything
	for range 9 {
		got = append(got, fault(20))
	}
	now = now.Add(faultMemory)
	if got, want := append(got, fault(20)), []int{3, 3, 3, 6, 12, 24, 48, 96, 192, 300, 300, 3}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
