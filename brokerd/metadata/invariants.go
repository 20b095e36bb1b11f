package metadata

import (
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
)

// assertMonotonic checks that subscribers never see an image that is older than the previous one.
func (f *Follower) assertMonotonic(img *fsm.Image) {
	old := f.AppliedImage()
	if old == nil || img.Lineage().Descends(old.Lineage().ID) {
		return
	}
	if img.Lineage().ID != old.Lineage().ID || img.NextOffset() < old.NextOffset() {
		invariants.Failf(6, "metadata went from offset %d of lineage %s to offset %d of lineage %s",
			old.AppliedOffset(), old.Lineage().ID, img.AppliedOffset(), img.Lineage().ID)
	}
}

// assertDeletionsStopped checks that a digest mismatch has stopped deletions before subscribers see the entry.
func (f *Follower) assertDeletionsStopped(res fsm.Result) {
	if res.Alarm != nil && f.Trusted() {
		invariants.Failf(22, "the metadata is still trusted after a digest mismatch: %v", res.Alarm)
	}
}
