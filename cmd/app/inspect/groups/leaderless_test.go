package groups

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/fsm"
)

func TestListsWarnOfACoordinatorWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) {
			cfg.OffsetsTopic.Partitions, cfg.OffsetsTopic.Replicas = 2, 1
			cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas = 2, 1
		})
		admin := kadm.NewClient(c.Client())
		c.Await("both topics exist", func() bool {
			return admin.FindGroupCoordinators(t.Context(), "a").Ok() && admin.FindTxnCoordinators(t.Context(), "a").Ok()
		})
		c.Crash(c.Broker(2))
		cluster := inspect.New(configOf(c.Quorum))
		defer cluster.Close()
		warns := func(warnings []string, topic string) bool {
			return slices.Contains(warnings, "the list may be incomplete: "+topic+"-0 has no leader") ||
				slices.Contains(warnings, "the list may be incomplete: "+topic+"-1 has no leader")
		}
		c.Await("both lists warn", func() bool {
			groups, groupsErr := NewMonitor(cluster, nil).List(t.Context())
			ids, idsErr := txn.List(t.Context(), cluster, nil)
			return groupsErr == nil && idsErr == nil && warns(groups.Warnings, fsm.OffsetsTopic) &&
				warns(ids.Warnings, fsm.TransactionsTopic)
		})
	})
}
