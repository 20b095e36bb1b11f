package console

import (
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

func TestAMirroredTopicHasALabelAndItsMirrorsProblem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOn(t, brokerdtest.New(t, 1, 1, nil), nil)
		s.cluster.MirrorWithoutSource("old", "orders")
		s.await("/topics", "orders mirrored")
		s.await("/topics/orders", "read-only: follows mirror old")
		s.await("/", "the file for the source cannot be used")
	})
}
