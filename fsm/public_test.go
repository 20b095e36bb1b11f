package fsm

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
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
	if public.NumPartitions() != full.NumPartitions() ||
		public.NumBrokers() != full.NumBrokers() || public.NextOffset() != full.NextOffset() {
		t.Errorf("got\n%s\nwant the brokers and topics of\n%s", Describe(public), Describe(full))
	}
}

// followPublic folds the public form of an entry.
func followPublic(t *testing.T, img *Image, e Entry) *Image {
	t.Helper()
	full, err := proto.Marshal(e.Envelope)
	if err != nil {
		t.Fatal(err)
	}
	sent, err := PublicEnvelope(full)
	if err != nil {
		t.Fatal(err)
	}
	env, err := DecodeEnvelope(sent)
	if err != nil {
		t.Fatal(err)
	}
	if img, _, err = FoldPublic(img, env.GetBatches(), e.ControllerEpoch, false); err != nil {
		t.Fatal(err)
	}
	return img
}

func TestEveryKindFoldsIntoThePublicImage(t *testing.T) {
	for number := range recordKinds.Fields().Len() {
		kind := string(recordKinds.Fields().Get(number).Message().Name())
		if slices.Contains([]string{"LineageStarted", "LineageConfirmed", "ControllerClaimed"}, kind) {
			continue // oneRecord cannot make these; TestPublicHistoryEqualsPublicImages has claims
		}
		w := newWorld(t)
		w.claim(101, 1)
		w.addBroker(1)
		w.addBroker(2)
		w.addTopic("t", uuid(10), []int32{1, 2})
		before, e := w.img.Public(), w.entry(oneRecord(t, w, kind)...)
		if r := w.apply(e); r.Outcome != Applied {
			t.Fatalf("%s: %v", kind, r.Err)
		}
		if got := followPublic(t, before, e); got.Digest() != w.img.Public().Digest() {
			t.Errorf("%s: the public image differs: %+v", kind, Diff(got, w.img.Public()))
		}
	}
}

func TestPublicHistoryEqualsPublicImages(t *testing.T) {
	for seed := range uint64(5) {
		w := newWorld(t)
		full, public := w.img, w.img.Public()
		for i, e := range randomHistory(w, seed, 200) {
			full = Follow(full, e).Image
			if public = followPublic(t, public, e); public.Digest() != full.Public().Digest() {
				t.Fatalf("seed %d, entry %d: the public image differs: %+v", seed, i, Diff(public, full.Public()))
			}
		}
	}
}
