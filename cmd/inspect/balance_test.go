package inspect

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestRemovedBrokerExitsAndCannotReturn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("orders", 3, 2, nil)
		tool := c.Quorum.Client()
		defer tool.Close()
		if _, err := tool.RemoveBrokers(t.Context(), &controllerv1.RemoveBrokersRequest{BrokerIds: []int32{3}}); err != nil {
			t.Fatal(err)
		}
		c.Await("broker 3 is unregistered", func() bool {
			_, registered := c.Image().Broker(3)
			return !registered
		})
		for start := range 2 {
			if start > 0 {
				c.Start(c.Broker(3))
			}
			if err := c.Ended(c.Broker(3)); exit.CodeOf(err) != exit.CodeRefused || !strings.Contains(err.Error(), "was removed") {
				t.Fatalf("broker 3 ended with %v, want a refusal", err)
			}
		}
		checkDoctor(t, c, "", "", "0 of 3 partitions have no leader")
	})
}
