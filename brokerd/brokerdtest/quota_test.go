package brokerdtest_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
)

// Version 4 of CreateTopics has no error code for the quota, so its client must never see one.
func TestReconnectingClientsStayWithinTheirMutationQuota(t *testing.T) {
	t.Parallel()
	for _, version := range []int16{4, 7} {
		synctest.Test(t, func(t *testing.T) {
			c := brokerdtest.New(t, 1, 1, nil)
			if _, err := kadm.NewClient(c.Client()).AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
				Entity: kadm.ClientQuotaEntity{{Type: "client-id"}},
				Ops:    []kadm.AlterClientQuotaOp{{Key: fsm.ControllerMutationRate, Value: 1}},
			}}); err != nil {
				t.Fatal(err)
			}
			versions := kversion.Stable()
			versions.SetMaxKeyVersion(kmsg.CreateTopics.Int16(), version)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			for i := 0; ctx.Err() == nil && i < 100; i++ {
				client := c.Client(kgo.MaxVersions(versions))
				req := &kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{
					{Topic: fmt.Sprint("t", i), NumPartitions: 2, ReplicationFactor: 1},
				}}
				resp, err := req.RequestWith(ctx, client.SeedBrokers()[0])
				if client.Close(); err != nil && ctx.Err() == nil {
					t.Fatal(err)
				}
				if err == nil && resp.Topics[0].ErrorCode != 0 &&
					(version < 6 || resp.Topics[0].ErrorCode != kerr.ThrottlingQuotaExceeded.Code) {
					t.Fatalf("version %d: %+v", version, resp)
				}
				time.Sleep(400 * time.Millisecond)
			}
			if n := c.Image().NumPartitions(); n < 30 || n > 45 {
				t.Errorf("version %d created %d partitions in 30 s, want 30 to 45", version, n)
			}
		})
	}
}
