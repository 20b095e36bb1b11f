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
