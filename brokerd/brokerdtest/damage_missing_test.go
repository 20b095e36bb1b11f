package brokerdtest_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// The broker has also lost its checkpoint, so it cannot notice the loss. The only other eligible replica stays away.
func TestAMissingLogLosesAgainstAReplicaThatLeftTheISR(t *testing.T) {
	withDamage(t, "2", func(o *outage, first, second, third *brokerdtest.Broker) {
		for _, b := range []*brokerdtest.Broker{third, second, first} {
			o.stopCleanly(b)
		}
		err := errors.Join(os.RemoveAll(filepath.Join(first.Dir, "partitions")),
			os.Remove(filepath.Join(first.Dir, "high-watermarks")))
		wantError(o.t, "remove", err, nil)
		o.Start(first)
		time.Sleep(3 * time.Second)
		o.Start(third)
		o.AwaitISR("t", 0, first.ID, third.ID)
		o.Start(second)
		o.checkNothingIsLost()
		o.awaitEqualReplicas()
	})
}
