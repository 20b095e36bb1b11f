package brokerdtest_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// The broker never loses its controller before the end, so only the metadata can give it the new addresses.
func TestABrokerFindsVotersThatAreNotInItsConfiguration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		for _, id := range []int32{102, 103} {
			c.Quorum.Change(quorumv1.QuorumChange_QUORUM_CHANGE_ADD, c.Quorum.Add(id))
		}
		c.Await("the new voters to register", func() bool { return len(slices.Collect(c.Image().Controllers())) == 3 })
		c.AwaitSame()
		c.Quorum.Crash(c.Quorum.Nodes[0])
		c.Quorum.AwaitSame()
		c.AwaitSame()
	})
}
