package brokerdtest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// A broker holds a DeleteTopics request until after it is fenced. Meanwhile the topic is deleted and created again
// through another broker.
func TestALateDeletionDoesNotDeleteTheNextTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 2, nil)
		cut := c.Brokers[2]
		direct := c.Client(kgo.SeedBrokers(cut.Name + ":9092")).SeedBrokers()[0]
		if _, err := direct.Request(t.Context(), kmsg.NewPtrApiVersionsRequest()); err != nil {
			t.Fatal(err)
		}
		c.Isolate(cut)
		answered := make(chan int16, 1)
		go func() {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.TimeoutMillis, req.TopicNames = 60_000, []string{"t"} // version 6 moved the names to another field
			req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: kmsg.StringPtr("t")}}
			resp, err := direct.Request(t.Context(), req)
			if err != nil {
				t.Error(err)
				answered <- 0
				return
			}
			answered <- resp.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode
		}()
		c.Await("the broker to be fenced", func() bool { r, ok := c.Image().Broker(cut.ID); return ok && r.Fenced })
		others := c.Client(kgo.SeedBrokers("b1:9092"))
		if _, err := kadm.NewClient(others).DeleteTopics(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		if _, err := kadm.NewClient(others).CreateTopic(t.Context(), 1, 2, nil, "t"); err != nil {
			t.Fatal(err)
		}
		c.Heal(cut)
		if code := <-answered; code != kerr.NotController.Code {
			t.Errorf("the late deletion is answered %d", code)
		}
		time.Sleep(time.Second)
		if _, ok := c.Image().TopicByName("t"); !ok {
			t.Fatal("the late deletion deleted the new topic")
		}
	})
}
