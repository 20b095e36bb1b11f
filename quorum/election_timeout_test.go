package quorum

import (
	"testing"
	"time"
)

func TestElectionTimeoutFollowsTheSlowestWrite(t *testing.T) {
	const configured = 500 * time.Millisecond
	for slowest, want := range map[time.Duration]time.Duration{
		0: configured, time.Millisecond: configured,
		125 * time.Millisecond: configured, 126 * time.Millisecond: 2 * configured,
		400 * time.Millisecond: 2 * time.Second, stallTicks * stallTick: 8 * time.Second,
	} {
		if got := electionTimeout(configured, slowest); got != want {
			t.Errorf("%s for writes of %s, want %s", got, slowest, want)
		}
	}
}
