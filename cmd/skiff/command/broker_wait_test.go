package command

import (
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/internal/exit"
)

func TestBrokerWaitDoesNotTrustASilentBrokerThatIsNotFencedYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replicatedCluster(t, 1, nil)
		expectExit(t, finderOf(c.Quorum).brokerWait(), "2", exit.CodeOK, "active")
		c.Isolate(c.Broker(2))
		expectExit(t, finderOf(c.Quorum).brokerWait(), "2", exit.CodeUnhealthy, "broker 2 is not in sync")
	})
}
