package partlog

import (
	"bytes"
	"errors"
	"testing"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/disk"
)

func FuzzAborts(f *testing.F) {
	good := newAbortIndex([]abortEntry{{AbortedTxn{1, 4}, 12, 9}, {AbortedTxn{2, 9}, 15, 16}}, noneOpen).encode(10, 500)
	f.Add(good)
	f.Add(good[:len(good)-1])
	f.Add(newAbortIndex([]abortEntry{{AbortedTxn{1, 4}, 15, 9}, {AbortedTxn{2, 9}, 12, 13}}, 3).encode(10, 500))
	f.Fuzz(func(t *testing.T, body []byte) {
		x, err := decodeAborts(body, 10, 500)
		if err != nil {
			if !errors.Is(err, disk.ErrDamaged) || bytes.Equal(body, good) {
				t.Fatal(err)
			}
			return
		}
		if !bytes.Equal(x.encode(10, 500), body) {
			t.Fatal("the index encodes differently")
		}
		for _, want := range x.entries {
			var got abortEntry
			if err := x.scan(want.markerOffset, func(e abortEntry) bool { got = e; return false }); err != nil || got != want {
				t.Fatalf("the search for %+v finds %+v: %v", want, got, err)
			}
		}
	})
}

// Any accepted snapshot must survive a round trip, and a marker must end each of its open transactions.
func FuzzSnapshotWithTransactions(f *testing.F) {
	apply := func(ps *producers, id, offset int64, marker *recordbatch.Marker) {
		h := recordbatch.Header{ProducerID: id, BaseOffset: offset, RecordCount: 1, Attributes: recordbatch.AttrTransactional}
		if marker != nil {
			h.Attributes |= recordbatch.AttrControl
		}
		ps.update(h, 7)
		ps.updateTransaction(h, marker, 7)
	}
	ps := newProducers(8)
	apply(ps, 1, 0, nil)
	apply(ps, 2, 1, nil)
	apply(ps, 1, 2, &recordbatch.Marker{CoordinatorEpoch: 3})
	apply(ps, 3, 3, nil)
	good := ps.encode(100).body
	for n := len(good); n > len(good)-120; n -= 4 {
		f.Add(good[:n])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		ps, err := decodeProducers(pendingSnapshot{100, snapshotTxnVersion, body}, 8)
		if err != nil {
			if !errors.Is(err, disk.ErrDamaged) || bytes.Equal(body, good) {
				t.Fatal(err)
			}
			return
		}
		encoded := ps.encode(100)
		if again, err := decodeProducers(*encoded, 8); err != nil ||
			!bytes.Equal(again.encode(100).sealed(), encoded.sealed()) {
			t.Fatalf("the snapshot reads back differently: %v", err)
		}
		for n := len(ps.txns.open); n > 0; n-- {
			if apply(ps, ps.txns.open[n/2].producerID, 200-int64(n), &recordbatch.Marker{}); len(ps.txns.open) != n-1 ||
				len(ps.txns.firstOf) != n-1 {
				t.Fatalf("a marker leaves %+v of %d transactions", ps.txns, n)
			}
		}
	})
}
