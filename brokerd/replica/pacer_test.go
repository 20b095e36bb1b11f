package replica

import (
	"testing"
	"time"
)

func TestCopiesTakeTurns(t *testing.T) {
	c, now := newPacer(), epochZero
	c.set(1<<30, 1)
	first, second, urgent := copyID{broker: 1}, copyID{broker: 2}, copyID{broker: 3}
	want := func(why string, id copyID, runs bool) {
		t.Helper()
		rank := notUrgent
		if id == urgent {
			rank = 1
		}
		if got := c.delay(id, rank, now) <= 0; got != runs {
			t.Fatalf("%s: the copy to broker %d runs: %t", why, id.broker, got)
		}
	}
	want("a place is free", first, true)
	want("no place is free", second, false)
	for end := range int64(10) {
		c.record(first, transfer{bytes: 100, end: end, high: 100}, now)
		now = now.Add(copyStallMin / 2)
		want("the running copy makes progress", second, false)
	}
	want("its partition lacks replicas", urgent, true)
	want("it was displaced", first, false)
	now = now.Add(copyStallMin + time.Second)
	want("the running copy has stalled", second, true)
	want("it has just stalled", urgent, false)
	c.release(second)
	want("the running copy has ended", first, true)
}

func TestTransfersAreSmallUnlessThatLowersTheRate(t *testing.T) {
	c, now, id := newPacer(), epochZero, copyID{broker: 1}
	c.set(32<<20, 4)
	end, high := int64(0), int64(1<<40)
	// run copies for a second, with one offset for each byte. It returns the MiB gained and the last transfer's KiB.
	run := func(roundTrip time.Duration, growthPerSecond float64) (gained int64, kib int) {
		lag := high - end
		for begun := now; now.Sub(begun) < time.Second; {
			last := now
			now = now.Add(max(c.delay(id, notUrgent, now), 0))
			bytes := c.size(id, now)
			now, end, kib = now.Add(roundTrip), end+int64(bytes), bytes>>10
			high += int64(growthPerSecond * now.Sub(last).Seconds())
			c.record(id, transfer{bytes: bytes, end: end, high: high}, now)
		}
		return (lag - (high - end)) >> 20, kib
	}
	run(time.Millisecond, 0) // uses up the burst
	for _, want := range []struct {
		roundTrip time.Duration
		growth    float64
		kibMax    int
	}{{time.Millisecond, 0, 256}, {25 * time.Millisecond, 0, 1024}, {time.Millisecond, 400 << 20, 1024}} {
		if gained, kib := run(want.roundTrip, want.growth); gained < 28 || gained > 36 || kib > want.kibMax {
			t.Errorf("%+v: at 32 MiB/s the copy gained %d MiB in a second, with transfers of %d KiB", want, gained, kib)
		}
	}
}
