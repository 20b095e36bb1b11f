package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func examine(t *testing.T, cfg inspect.Config) *Report {
	t.Helper()
	cluster := inspect.New(cfg)
	defer cluster.Close()
	report, err := Examine(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

// reportText returns what an operator sees of a report, each line in brackets.
// Only the first problem has its next step.
func (r *Report) reportText() string {
	lines := slices.Clone(r.State)
	for _, note := range r.Notes {
		lines = append(lines, note.String())
	}
	for i, p := range r.Problems {
		if lines = append(lines, p.Cause); i == 0 {
			lines = append(lines, p.Fix)
		}
	}
	return "[" + strings.Join(lines, "] [") + "]"
}

// checkDoctor gives a cluster time to notice a fault. It checks the first problem, and further texts in the report.
func checkDoctor(t *testing.T, c *brokerdtest.Cluster, kind finding.Kind, cause string, texts ...string) {
	t.Helper()
	time.Sleep(15 * time.Second)
	report := examine(t, configOf(c.Quorum))
	checkCause(t, report.Problems, kind, cause)
	for _, text := range texts {
		if !strings.Contains(report.reportText(), text) {
			t.Errorf("the report lacks %q: %s", text, report.reportText())
		}
	}
}

// callAll calls the methods of a Cluster from several goroutines each. It checks that the results have a topic that was
// created after the metadata offset before, a group of the same name, and the expected health.
func callAll(t *testing.T, c *inspect.Cluster, name string, before int64, healthy bool) {
	ctx, cancel := context.WithTimeout(t.Context(), c.Config().Timeout)
	defer cancel()
	request := &quorumv1.HistoryRequest{Topic: name + "-0"} // shared, so no call may change it
	check := func(method string, result any, err error, ok func() bool) {
		if err != nil || !ok() {
			t.Errorf("%s with %s: got %+v (%v)", method, name, result, err)
		}
	}
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			r, err := ExamineQuorum(ctx, c)
			check("Quorum", r, err, func() bool { return r.Healthy == healthy && r.ActiveID >= 0 })
		})
		all.Go(func() {
			r, err := Examine(ctx, c)
			if err != nil {
				t.Errorf("Doctor with %s: %v", name, err)
			} else if r.Healthy != healthy || !strings.Contains(r.reportText(), "brokers are active") {
				t.Errorf("Doctor with %s: healthy is %t, want %t: %s", name, r.Healthy, healthy, r.reportText())
			}
		})
		all.Go(func() {
			r, err := Explain(ctx, c, Question{Topic: name})
			check("Explain", r, err, func() bool { return len(r.Value) == 1 && r.Value[0].Subject == name+"-0" && r.Warnings == nil })
		})
		all.Go(func() {
			r, err := c.History(ctx, request)
			check("History", r, err, func() bool { return r.Value.Topic == name && len(r.Value.Changes) > 0 })
		})
		for moment, exists := range map[string]bool{"": true, fmt.Sprint(before): false} {
			all.Go(func() {
				r, err := c.ImageAt(ctx, moment)
				check("ImageAt "+moment, r.Warnings, err, func() bool { return inspect.TopicIn(r.Value)(name) == exists && r.Warnings == nil })
			})
		}
		all.Go(func() {
			r, err := groups.NewMonitor(c, nil).List(ctx)
			check("Groups", r, err, func() bool { return slices.ContainsFunc(r.Value, func(g lag.Group) bool { return g.Group == name }) })
		})
		all.Go(func() {
			r, err := groups.NewMonitor(c, nil).Describe(ctx, []string{name})
			check("DescribeGroups", r, err, func() bool { return r.Value[0].Err == nil && len(r.Value[0].Offsets) == 1 })
		})
	}
	all.Wait()
	if request.PartitionId != nil {
		t.Errorf("History has changed its request to %v", request)
	}
}

func TestOneClusterServesConcurrentCallsThroughFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 3, nil)
		cluster := inspect.New(configOf(c.Quorum))
		defer cluster.Close()
		round := func(name string, healthy bool) {
			time.Sleep(20 * time.Second)
			before := c.Image().AppliedOffset()
			c.CreateTopic(name, 1, 2, nil)
			admin, offsets := kadm.NewClient(c.Client()), kadm.Offsets{}
			defer admin.Close()
			offsets.AddOffset(name, 0, 0, -1)
			if err := admin.CommitAllOffsets(t.Context(), name, offsets); err != nil {
				t.Fatal(err)
			}
			callAll(t, cluster, name, before, healthy)
		}
		round("first", true)

		controller, broker := c.Quorum.Active(), c.Broker(1)
		c.Quorum.Crash(controller)
		c.Crash(broker)
		round("during", false)

		c.Quorum.Start(controller)
		c.Start(broker)
		round("after", true)

		for _, n := range c.Quorum.Others(controller) {
			c.Quorum.Crash(n)
		}
		time.Sleep(5 * time.Second)
		if r, err := cluster.ImageAt(t.Context(), ""); err != nil ||
			!strings.Contains(fmt.Sprint(r.Warnings), "no controller is active") {
			t.Errorf("without a majority: got the warnings %q (%v)", r.Warnings, err)
		}
	})
}

// configOf returns the addresses of all nodes of a cluster in a bubble.
func configOf(c *quorumtest.Cluster) inspect.Config {
	cfg := inspect.Config{Dial: c.Net.Host("tool").Dial, Timeout: 10 * time.Second, Version: "test"}
	for _, n := range c.Nodes {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	return cfg
}
