package command

import (
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestBrokerWaitDoesNotTrustASilentBrokerThatIsNotFencedYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 3, 3, map[string]*string{"min.insync.replicas": new("3")})
		expectExit(t, finderOf(c.Quorum).brokerWait(), "2", exit.CodeOK, "active")
		c.Isolate(c.Broker(2))
		expectExit(t, finderOf(c.Quorum).brokerWait(), "2", exit.CodeUnhealthy, "broker 2 is not in sync")
	})
}
