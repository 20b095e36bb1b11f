package recordbatch_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

func TestEditHeaderMatchesAFullChecksum(t *testing.T) {
	random := rand.NewChaCha8([32]byte{})
	for n := 0; n < 2<<20; n += 1 + n/2 {
		batch := make([]byte, recordbatch.HeaderBytes+n)
		_, _ = random.Read(batch) // never fails
		recordbatch.Seal(batch)
		recordbatch.EditHeader(batch, func() { _, _ = random.Read(batch[21:recordbatch.HeaderBytes]) })
		want := bytes.Clone(batch)
		if recordbatch.Seal(want); !bytes.Equal(batch, want) {
			t.Fatalf("%d bytes of records: checksum %x, want %x", n, batch[17:21], want[17:21])
		}
	}
}
