package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
)

// groupCluster has the topic orders. Its tool has only the addresses of brokers.
type groupCluster struct {
	*brokerdtest.Cluster
	t     *testing.T
	tool  *tool
	kafka *kgo.Client
	admin *kadm.Client
}

func newGroupCluster(t *testing.T, brokers int) *groupCluster {
	c := &groupCluster{t: t, Cluster: brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
		cfg.OffsetsTopic.Partitions, cfg.OffsetsTopic.Replicas = 1, int16(brokers)
		cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas = 1, 1
		cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true}
	})}
	c.CreateTopic("orders", 2, int16(brokers), nil)
	c.tool, c.kafka = brokersTool(c.Cluster), c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	c.admin = kadm.NewClient(c.kafka)
	return c
}

func (c *groupCluster) must(_ any, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// produce writes a record of each age.
func (c *groupCluster) produce(topic string, partition int32, ages ...time.Duration) {
	c.t.Helper()
	var records []*kgo.Record
	for _, age := range ages {
		records = append(records, &kgo.Record{Topic: topic, Partition: partition, Timestamp: time.Now().Add(-age)})
	}
	c.must(nil, c.kafka.ProduceSync(c.t.Context(), records...).FirstErr())
}

func (c *groupCluster) commit(group, topic string, partition int32, offset int64) {
	c.t.Helper()
	c.must(nil, c.admin.CommitAllOffsets(c.t.Context(), group,
		kadm.Offsets{topic: {partition: {Topic: topic, Partition: partition, At: offset, LeaderEpoch: -1}}}))
}

// join starts a member of the group billing that never commits, and returns after its first poll.
func (c *groupCluster) join(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl := c.Client(append(opts, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
	c.must(nil, cl.PollFetches(c.t.Context()).Err())
	return cl
}

// shows runs a command, and looks for each text in its output with single spaces.
func (c *groupCluster) shows(cmd *cobra.Command, args string, code int, texts ...string) {
	c.t.Helper()
	out := expectExit(c.t, cmd, args, code, "")
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		if strings.Contains(strings.Join(strings.Fields(out), " "), text) == absent {
			c.t.Errorf("%s %s: %q must be absent: %t\n%s", cmd.Use, args, text, absent, out)
		}
	}
}

func (c *groupCluster) explains(group string, code int, texts ...string) {
	c.t.Helper()
	c.shows(c.tool.command("explain group"), group, code, texts...)
}

func TestExplainGroupNamesTheMember(t *testing.T) {
	t.Parallel()
	for protocol, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		synctest.Test(t, func(t *testing.T) {
			c := newGroupCluster(t, 1)
			c.explains("billing", exit.CodeFailed, "GROUP_ID_NOT_FOUND", "skiff group list")
			c.produce("orders", 0, 9*time.Hour, 3*time.Hour, time.Hour)
			c.produce("orders", 1, 0)
			c.commit("billing", "orders", 0, 1)
			c.explains("billing", exit.CodeUnhealthy, "without members; the lag is 2 records and 3h")

			first := c.join(append(opts, kgo.InstanceID("first"),
				kgo.BlockRebalanceOnPoll(), kgo.RebalanceTimeout(5*time.Minute))...)
			defer first.AllowRebalance()
			c.shows(c.tool.command("group list"), "", exit.CodeOK, "billing "+protocol+" Stable 1 2 orders")
			c.shows(c.tool.command("group describe"), "billing", exit.CodeOK, "orders 0 1 3 2 3h first",
				"orders 1 - 1 up to 1 - first", "and 1 in 1 partition without a commit")
			c.shows(c.tool.command("group describe"), "billing --members", exit.CodeOK, protocol+" 2 orders:0,1")
			c.explains("billing", exit.CodeUnhealthy, "group billing: stuck",
				"member first on", "records wait in orders-0", "--partition 0 --from 1")

			c.must(nil, first.CommitRecords(t.Context(), &kgo.Record{Topic: "orders", Offset: 2}))
			c.explains("billing", exit.CodeUnhealthy, "without commits", "no committed offset in orders-1")
			c.must(nil, first.CommitRecords(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}))
			c.produce("orders", 0, 0)
			c.explains("billing", exit.CodeOK, "healthy; the lag is 1 record", "!watching")

			if protocol == "consumer" { // the first member blocks the rebalance
				c.Client(append(opts, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
				time.Sleep(10 * time.Second)
				c.explains("billing", exit.CodeUnhealthy, "rebalancing", "waits for member first on", "to give up orders-")
				c.shows(c.tool.command("group describe"), "billing --members", exit.CodeOK, "moving to orders:")
			}
		})
	}
}

func TestLagOfTransactionsAndDeletedRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGroupCluster(t, 1)
		c.must(nil, begin(t, c.Cluster, "done", 0).EndTransaction(t.Context(), kgo.TryCommit))
		c.must(nil, begin(t, c.Cluster, "undone", 0).EndTransaction(t.Context(), kgo.TryAbort))
		member := c.join(kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		c.must(nil, member.CommitRecords(t.Context(), &kgo.Record{Topic: "orders", Offset: 0}))
		time.Sleep(time.Minute)
		c.explains("billing", exit.CodeOK, "healthy; the lag is 3 records and 0s", "only transaction markers")

		begin(t, c.Cluster, "open", 0)
		time.Sleep(time.Minute)
		c.explains("billing", exit.CodeUnhealthy, "stuck; the lag is 4 records and 1m1",
			"an open transaction blocks", "it starts at offset 4")

		c.produce("orders", 1, 3*time.Hour, 2*time.Hour, time.Hour)
		c.commit("late", "orders", 1, 1)
		c.must(c.admin.DeleteRecords(t.Context(), kadm.Offsets{"orders": {1: {Topic: "orders", Partition: 1, At: 2}}}))
		c.explains("late", exit.CodeUnhealthy, "2 records and 1h",
			"orders-1 starts at offset 2, and the committed offset is 1", "skiff group reset late --to-earliest")
	})
}

func TestGroupCommandsNeedOnlyDescribe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGroupCluster(t, 1)
		c.produce("orders", 0, time.Hour, time.Hour, time.Hour)
		c.commit("billing", "orders", 0, 1)
		c.commit("payroll", "orders", 0, 0)
		acls := func() *kadm.ACLBuilder {
			return kadm.NewACLs().AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral)
		}
		c.must(c.admin.CreateACLs(t.Context(),
			acls().Allow("User:ANONYMOUS").Topics("orders").Groups("billing").Operations(kadm.OpDescribe)))
		c.must(c.admin.CreateACLs(t.Context(), acls().Allow("User:other").Topics("*").Groups("*").Operations(kadm.OpAll)))
		c.AwaitSame()
		c.shows(c.tool.command("group list"), "", exit.CodeOK, "billing classic Empty 0 2",
			"payroll classic Empty - -", `1 of 2 groups; "payroll": GROUP_AUTHORIZATION_FAILED`)

		c.must(c.admin.CreateACLs(t.Context(), acls().Allow("User:other").Clusters().Operations(kadm.OpAll)))
		c.AwaitSame()
		c.shows(c.tool.command("group list"), "", exit.CodeOK, "billing classic Empty 0 2", "!payroll", "!warning")
		c.shows(c.tool.command("group describe"), "billing", exit.CodeOK, "orders 0 1 3 2 - -",
			"needs Read on the topic orders")
		c.shows(c.tool.command("group describe"), "payroll billing",
			exit.CodeFailed, "orders 0 1 3 2", "payroll: GROUP_AUTHORIZATION_FAILED")
		c.explains("billing", exit.CodeUnhealthy, "without members; the lag is 2 records", "needs Read")
	})
}

func TestWatchSurvivesACoordinatorFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newGroupCluster(t, 3)
		c.commit("billing", "orders", 0, 0)
		c.shows(c.tool.command("group describe"), "typo --watch", exit.CodeFailed, "GROUP_ID_NOT_FOUND")
		c.shows(c.tool.command("group describe"), "billing --interval 1s", exit.CodeUsage, "--watch")
		watch := func(format output.Format, while func()) string {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			var out, warnings strings.Builder
			cmd, done := c.tool.command("group describe"), make(chan error, 1)
			cmd.SetArgs([]string{"billing", "--watch", "-o", string(format)})
			cmd.SetOut(&out)
			cmd.SetErr(&warnings)
			go func() { done <- cmd.ExecuteContext(ctx) }()
			while()
			interrupt()
			c.must(nil, <-done)
			return out.String()
		}
		write := func() {
			for range 15 {
				c.produce("orders", 0, 0)
				time.Sleep(time.Second)
			}
		}
		if out := watch(output.Table, write); strings.Count(out, "LAG TIME") < 7 ||
			!strings.Contains(out, "growing by") || strings.Contains(out, "\x1b") {
			t.Errorf("want plain blocks with a growing lag:\n%s", out)
		}

		old := c.Leader(fsm.OffsetsTopic, 0)
		out := watch(output.JSON, func() {
			time.Sleep(3 * time.Second)
			c.Isolate(old)
			c.Crash(old)
			time.Sleep(30 * time.Second)
			write()
			time.Sleep(3 * time.Second)
		})
		var last lag.Group
		for line := range strings.Lines(out) {
			c.must(nil, json.Unmarshal([]byte(line), &last))
		}
		if last.Coordinator == old.ID || *last.Lag != 30 || last.Trend.Direction != lag.Growing ||
			!strings.Contains(fmt.Sprint(last.Story), "the coordinator moved") {
			t.Errorf("want a lag of 30 from another coordinator than %d:\n%s", old.ID, out)
		}
	})
}
