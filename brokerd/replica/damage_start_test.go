package replica

import (
	"errors"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

func TestALeaderWithoutItsFirstSegmentsHidesItsLogStartForAWhile(t *testing.T) {
	b := newTestReplica(t)
	if err := b.log.TruncateFullyAndStartAt(100); err != nil {
		t.Fatal(err)
	}
	b.high = 100
	b.damage.Store(&partlog.Damage{Offset: 100, Err: partlog.ErrCorruptBatch})
	b.lead(5, 1)
	for _, want := range []struct{ list, fetch error }{{ErrStorage, ErrStorage}, {nil, ErrOffsetOutOfRange}} {
		_, listErr := b.listOffset(ListOffsetQuery{Timestamp: TimestampEarliest, CurrentLeaderEpoch: -1})
		if fetchErr := b.fetchAs(-1, 50).Err; !errors.Is(listErr, want.list) || !errors.Is(fetchErr, want.fetch) {
			t.Errorf("got %v and %v, want %v and %v", listErr, fetchErr, want.list, want.fetch)
		}
		if err := b.fetchAs(2, 100).Err; err != nil {
			t.Errorf("a follower cannot catch up: %v", err)
		}
		b.now = b.now.Add(DefaultLagMax)
	}
}
