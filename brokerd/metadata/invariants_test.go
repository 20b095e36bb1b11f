package metadata

import (
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestAssertionsFire(t *testing.T) {
	imageAt := func(next int64) *fsm.Image {
		img, err := fsm.Genesis(&metadatav1.LineageStarted{
			ClusterId: fsm.UUID{1}.String(),
			Lineage:   fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: next,
		})
		if err != nil {
			t.Fatal(err)
		}
		return img
	}
	f := &Follower{}
	f.appliedImage.Store(imageAt(5))
	f.assertMonotonic(imageAt(5))
	invariants.Expect(t, 6, func() { f.assertMonotonic(imageAt(4)) })

	f.confirmed.Store(true)
	f.assertDeletionsStopped(fsm.Result{})
	invariants.Expect(t, 22, func() { f.assertDeletionsStopped(fsm.Result{Alarm: &fsm.Mismatch{}}) })
}
