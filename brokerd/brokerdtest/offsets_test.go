package brokerdtest_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// The snapshot is older than __consumer_offsets. Confirming the restore brings that topic back, before a client can
// cause an empty one to be created.
func TestGroupsKeepTheirPlacesInARestoreOfAnOlderSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 3, nil)
		saved, admin := c.Image(), kadm.NewClient(c.Client())
		at := kadm.Offsets{}
		at.AddOffset("t", 0, 3, -1)
		if err := admin.CommitAllOffsets(t.Context(), "g", at); err != nil {
			t.Fatal(err)
		}
		c.DestroyQuorum()
		c.Restore(saved)
		c.AwaitElected()
		c.Confirm()
		c.AwaitElected()
		told, err := admin.FetchOffsets(t.Context(), "g")
		if o, ok := told.Lookup("t", 0); err != nil || !ok || o.At != 3 {
			t.Fatalf("the group is at %v, %v", told, err)
		}
	})
}
