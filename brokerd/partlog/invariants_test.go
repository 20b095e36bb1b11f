package partlog

import (
	"slices"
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

	data, err := recordbatch.Build([]recordbatch.Record{{}}, recordbatch.BuildOptions{
		BaseOffset: 10, Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{ID: 7},
	})
	if err != nil {
		t.Fatal(err)
	}
	read := func(commit bool, aborted ...AbortedTxn) {
		marker := recordbatch.Marker{ProducerID: 7, Commit: commit}.Batch(0)
		recordbatch.SetPosition(marker, 11, 0)
		l.assertAbortsListed(ReadInfo{Records: slices.Concat(data, marker), Aborted: aborted})
	}
	read(true)
	read(false, AbortedTxn{7, 10})
	invariants.Expect(t, 25, func() { read(false) })
	invariants.Expect(t, 25, func() { read(true, AbortedTxn{7, 4}) })
}
