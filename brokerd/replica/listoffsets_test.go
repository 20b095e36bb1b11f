package replica

import (
	"testing"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// Produce does not decode every record, so a log can contain a batch that a lookup by timestamp cannot read.
func TestAnUndecodableBatchDoesNotFailTheDirectory(t *testing.T) {
	for name, damage := range map[string]func(batch []byte){
		"not gzip":         func(batch []byte) { batch[recordbatch.ChecksumStart+1] |= byte(recordbatch.CodecGzip) },
		"bad header count": func(batch []byte) { batch[len(batch)-1] = 100 },
	} {
		s := newTestManager(t)
		id, batch := s.create(1), records(t, 0, -1, 1)
		damage(batch)
		recordbatch.Seal(batch)
		s.appendBatch(id, batch)
		for _, timestamp := range []int64{0, TimestampMax} {
			if got, err := s.ListOffset(id, ListOffsetQuery{CurrentLeaderEpoch: -1, Timestamp: timestamp}); err != nil || got.Offset != 0 {
				t.Errorf("%s: got %+v, %v; want the start of the batch", name, got, err)
			}
		}
		if err := s.Directories()[0].Err; err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
