package command

import (
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/cmd/config"
)

func TestBrokerWaitDoesNotTrustASilentBrokerThatIsNotFencedYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		expectExit(t, finderOf(c.Quorum).brokerWait(), "2", config.ExitOK, "active")
		c.Isolate(c.Broker(2))
		expectExit(t, finderOf(c.Quorum).brokerWait(), "2", config.ExitUnhealthy, "broker 2 is not in sync")
	})
}
