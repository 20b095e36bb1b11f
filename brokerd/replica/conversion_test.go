package replica

import (
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/semaphore"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestAConvertedBatchKeepsItsSequenceAndItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestReplica(t)
		b.lead(1)
		b.settings.Compression = "uncompressed"
		send := func(sequence int32, size int) (Appended, error) {
			batch, err := recordbatch.Build([]recordbatch.Record{{Value: make([]byte, size), TimestampMs: epochZero.UnixMilli()}},
				recordbatch.BuildOptions{Codec: recordbatch.CodecLZ4, Producer: &recordbatch.Producer{ID: 1, BaseSequence: sequence}})
			if err != nil {
				return Appended{}, err
			}
			return b.append(batch, AppendOptions{Acks: AcksAll, LeaderEpoch: -1})
		}
		for _, duplicate := range []bool{false, true} {
			if a, err := send(0, 1000); err != nil || a.BaseOffset != 0 || a.Duplicate != duplicate {
				t.Fatalf("got %+v, %v; want offset 0 and duplicate %t", a, err, duplicate)
			}
		}
		if _, err := send(1, 1<<20); !errors.Is(err, recordbatch.ErrTooLarge) {
			t.Errorf("above max.message.bytes after the conversion: %v", err)
		}
		b.growth = semaphore.NewWeighted(2000)
		b.growth.TryAcquire(2000)
		result := make(chan error, 1)
		go func() {
			_, err := send(1, 1000)
			result <- err
		}()
		if synctest.Wait(); len(result) > 0 {
			t.Fatalf("I20: the batch must wait for the other converted ones, but got %v", <-result)
		}
		b.growth.Release(2000)
		if err := <-result; err != nil || b.log.EndOffset() != 2 || !b.growth.TryAcquire(2000) {
			t.Errorf("after the wait: %v, log end %d; want 2, and all memory released", err, b.log.EndOffset())
		}
	})
}
