package doctor

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
)

// damagedCluster has three batches in orders-0, of which the second is damaged in all replicas.
// Its disks are low on space.
func damagedCluster(t *testing.T, replicas int16) *brokerdtest.Cluster {
	c := brokerdtest.New(t, 1, int(replicas), func(cfg *brokerd.Config) { cfg.BootID, cfg.StrayFreeBytesMin = "boot", math.MaxInt64 })
	c.CreateTopic("orders", 1, replicas, map[string]*string{"min.insync.replicas": new(fmt.Sprint(replicas))})
	for _, value := range []string{"first", "intact", "last"} {
		produce(t, c, "orders", 0, []byte(value))
	}
	time.Sleep(time.Second)
	for _, b := range c.Brokers {
		replaceInLogs(t, b.Dir, "intact", "broken")
	}
	return c
}

// consumeAWhile returns the values that a consumer of orders gets.
func consumeAWhile(t *testing.T, c *brokerdtest.Cluster) (values string) {
	client := c.Client(kgo.ConsumeTopics("orders"))
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values += string(r.Value) })
	}
	return values
}

func TestDoctorNamesTheFileThatRecoveryHasCutFromTheOnlyReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := damagedCluster(t, 1)
		b := c.Broker(1)
		c.Crash(b)
		c.Start(b)
		checkDoctor(t, c, finding.GivenUp, "the recovery of orders-0 gave up offsets 1 to 2",
			"skiff log dump "+b.Dir, "@1-2.-1.given-up.tail")
	})
}

func TestDoctorNamesTheWayOutWithoutAGoodCopy(t *testing.T) {
	t.Parallel()
	for replicas, blocker := range map[int16]string{1: "this is the only replica", 2: "no undamaged in-sync replica"} {
		synctest.Test(t, func(t *testing.T) {
			c := damagedCluster(t, replicas)
			consumeAWhile(t, c)
			checkDoctor(t, c, finding.Disk, "skiff topic trim orders --partition 0 --before", "deletes ALL records")
			if !slices.ContainsFunc(examine(t, configOf(c.Quorum)).Problems, func(p *Finding) bool {
				return strings.Contains(p.Fix, blocker)
			}) {
				t.Errorf("no fix says %q", blocker)
			}
			topic, _ := c.Image().TopicByName("orders")
			faults := []*Finding{(&Finding{Blocks: true}).Of(c.Partition("orders", 0).Replicas[0])}
			e := explain.Partition(explain.Facts{Image: c.Image(), Findings: faults}, topic, 0, c.Partition("orders", 0))
			if strings.Contains(strings.Join(e.Needs, " "), "skiff elect") {
				t.Errorf("explain advises electing a damaged replica: %q", e.Needs)
			}
			_, err := kadm.NewClient(c.Client()).DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "orders", At: 2}}.Offsets())
			if err != nil {
				t.Fatal(err)
			}
			if got := consumeAWhile(t, c); got != "last" {
				t.Errorf("got %q after the trim", got)
			}
			checkDoctor(t, c, "", "")
		})
	}
}
