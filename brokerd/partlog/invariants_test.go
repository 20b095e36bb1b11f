package partlog

import (
	"testing"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/invariants"
)

func TestAssertionsFire(t *testing.T) {
	l := &Log{next: 10, recovered: Recovered{LostTo: NoOffset}}
	l.view.Store(&view{segments: []*segment{{base: 0}, {base: 5}}, epochs: epochHistory{{epoch: 3}}})

	l.assertAppend([]recordbatch.Header{{BaseOffset: 10, LeaderEpoch: 3}})
	invariants.Expect(t, 14, func() { l.assertAppend([]recordbatch.Header{{BaseOffset: 10, LeaderEpoch: 2}}) })
	invariants.Expect(t, 16, func() { l.assertAppend([]recordbatch.Header{{BaseOffset: 11, LeaderEpoch: 3}}) })

	l.assertDeletable(1, RetentionPolicy{UpTo: 5})
	invariants.Expect(t, 16, func() { l.assertDeletable(1, RetentionPolicy{UpTo: 4}) })

	l.assertLossReported(10)
	invariants.Expect(t, 17, func() { l.assertLossReported(11) })
}
