package replica

import (
	"errors"
	"testing"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestAConvertedBatchKeepsItsSequenceAndItsLimits(t *testing.T) {
	b := newTestReplica(t)
	b.lead(1)
	b.settings.Compression = "uncompressed"
	send := func(sequence int32, size int) (Appended, error) {
		batch, err := recordbatch.Build([]recordbatch.Record{{Value: make([]byte, size), TimestampMs: epochZero.UnixMilli()}},
			recordbatch.BuildOptions{Codec: recordbatch.CodecLZ4, Producer: &recordbatch.Producer{ID: 1, BaseSequence: sequence}})
		if err != nil {
			t.Fatal(err)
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
	b.grownBytes.Add(plainBytesMax)
	if _, err := send(1, 1000); !errors.Is(err, ErrConversionBacklog) {
		t.Errorf("I20: while other converted batches wait: %v", err)
	}
	b.grownBytes.Add(-plainBytesMax)
	if a, err := send(1, 1000); err != nil || a.BaseOffset != 1 || b.grownBytes.Load() != 0 {
		t.Errorf("the retry got %+v, %v, and %d bytes still count", a, err, b.grownBytes.Load())
	}
}
