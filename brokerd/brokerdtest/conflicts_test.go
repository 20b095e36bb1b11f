package brokerdtest_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func TestACopiedDirectoryDoesNotReplaceItsBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		original := c.Brokers[0]
		epoch := original.Status().BrokerEpoch
		twin := c.Twin(original)
		twin.Dir = copyDir(t, original)
		c.Start(twin)
		time.Sleep(time.Second)
		const want = "one directory is a copy of the other"
		d, err := c.Controller().Diagnose(t.Context(), &controllerv1.DiagnoseRequest{BrokerId: &original.ID})
		if !strings.Contains(d.GetRefusedRegistration(), want) {
			t.Errorf("Diagnose after a second: %v, %v", d, err)
		}
		if err := c.Ended(twin); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the copy exited with %v", err)
		}
		if got := original.Status().BrokerEpoch; got != epoch {
			t.Errorf("the original has broker epoch %d, want %d", got, epoch)
		}
	})
}

func TestFindCoordinatorSaysWhyTheOffsetsTopicIsMissing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) { cfg.OffsetsTopic.Replicas = 3 })
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKeys = []string{"g"}
		resp, err := req.RequestWith(t.Context(), c.Client().Broker(1))
		if err != nil {
			t.Fatal(err)
		}
		if got := *resp.Coordinators[0].ErrorMessage; !strings.Contains(got, "lower offsets.topic.replication.factor") {
			t.Errorf("the error is %q", got)
		}
		begun := time.Now()
		if _, err := req.RequestWith(t.Context(), c.Client().Broker(1)); err != nil ||
			time.Since(begun) < 100*time.Millisecond {
			t.Errorf("a retry was not slowed down: %v after %s", err, time.Since(begun))
		}
	})
}
