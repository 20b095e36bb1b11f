package fsm

import (
	"bytes"
	"slices"
	"testing"
)

func TestAPublicImageHasNoSecretsAndIsAValidSnapshot(t *testing.T) {
	full := fullImage(t)
	private := func(img *Image) []int {
		return []int{img.scram.Len(), img.tokens.Len(), img.quotas.Len(), img.responses.Len()}
	}
	public, err := ReadSnapshot(bytes.NewReader(snapshotOf(t, full.Public())))
	if err != nil {
		t.Fatal(err)
	}
	if slices.Contains(private(full), 0) || slices.Max(private(public)) > 0 {
		t.Errorf("the full image has %v private objects, and the public one %v", private(full), private(public))
	}
	if public.NumPartitions() != full.NumPartitions() || public.NumBrokers() != full.NumBrokers() || public.NextOffset() != full.NextOffset() {
		t.Errorf("got\n%s\nwant the brokers and topics of\n%s", Describe(public), Describe(full))
	}
}
