package replica

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

// copyBatches gives the replica batches of one leader epoch, with the given numbers of records.
func (b *testReplica) copyBatches(leaderEpoch int32, sizes ...int) {
	b.t.Helper()
	b.follow(3, leaderEpoch)
	for _, n := range sizes {
		end := b.log.EndOffset()
		_, err := b.applyFetch(fetchedData{leaderEpoch: leaderEpoch, records: records(b.t, end, leaderEpoch, n)})
		if err != nil {
			b.t.Fatal(err)
		}
	}
}

// catchUp fetches from the leader until nothing changes any more, and checks that both logs are equal.
func (b *testReplica) catchUp(leader *testReplica) {
	b.t.Helper()
	for range 8 {
		if err := b.fetchFrom(leader); err != nil {
			b.t.Fatal(err)
		}
	}
	start, end := leader.log.StartOffset(), leader.log.EndOffset()
	if b.log.StartOffset() != start || b.log.EndOffset() != end {
		b.t.Fatalf("the follower has offsets %d to %d, the leader %d to %d",
			b.log.StartOffset(), b.log.EndOffset(), start, end)
	}
	want, wantErr := leader.log.Read(start, 1<<20, end, true)
	got, err := b.log.Read(start, 1<<20, end, true)
	if err := errors.Join(err, wantErr); err != nil || !bytes.Equal(got.Records, want.Records) {
		b.t.Fatalf("the follower's records differ from the leader's: %v", err)
	}
}

// fetchFrom fetches once, as broker 2.
func (b *testReplica) fetchFrom(leader *testReplica) error {
	d := PartitionDriver{p: b.Partition}
	at, err := d.Position(leader.leaderEpoch)
	if err != nil {
		return err
	}
	at.MaxBytes = 1 << 20
	res, _ := leader.read(at, reader{replicaID: 2, replicaEpoch: 12, firstPass: true},
		readLimit{bytes: 1 << 20, atLeastOne: true})
	_, err = d.ApplyFetchResult(leader.leaderEpoch, res)
	return err
}

// The leader has three batches of ten records: one of leader epoch 1, and two of epoch 3.
func TestAFollowerCatchesUpFromAnyLogStartOffset(t *testing.T) {
	emptyAt := func(offset int64) func(*testReplica) {
		return func(b *testReplica) {
			if err := b.restartAt(offset); err != nil {
				b.t.Fatal(err)
			}
		}
	}
	for name, prepare := range map[string]func(*testReplica){
		"new":                 func(*testReplica) {},
		"away":                func(b *testReplica) { b.copyBatches(1, 10) },
		"diverged":            func(b *testReplica) { b.copyBatches(1, 10, 5, 4, 6) },
		"empty inside batch":  emptyAt(11),
		"empty beyond leader": emptyAt(45),
	} {
		for _, start := range []int64{11, 15, 19, 20, 25, 30} {
			t.Run(fmt.Sprintf("%s, start %d", name, start), func(t *testing.T) {
				leader, follower := newTestReplica(t), newTestReplica(t)
				leader.copyBatches(1, 10)
				leader.lead(3, 1)
				leader.mustAppend(10)
				leader.mustAppend(10)
				if _, err := leader.deleteRecords(start); err != nil {
					t.Fatal(err)
				}
				prepare(follower)
				follower.follow(1, 3)
				follower.catchUp(leader)
			})
		}
	}
}
