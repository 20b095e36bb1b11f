package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func checkMembershipMetrics(t *testing.T, registry *prometheus.Registry, want string) {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var values []string
	for _, f := range families {
		if name, ok := strings.CutPrefix(f.GetName(), "skiff_quorum_"); ok && strings.Contains(want, name+"=") {
			values = append(values, fmt.Sprint(name, "=", f.GetMetric()[0].GetGauge().GetValue()))
		}
	}
	if got := strings.Join(values, " "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestStatusAndMetricsShowTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registries := map[int32]*prometheus.Registry{}
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			registries[cfg.NodeID] = prometheus.NewRegistry()
			cfg.Build, cfg.Registerer = "1.4.0", registries[cfg.NodeID]
		})
		time.Sleep(5 * time.Second)
		leader := c.Active()
		follower, stopped := c.Others(leader)[0], c.Others(leader)[1]
		checkMembershipMetrics(t, registries[leader.ID],
			"change_in_progress=0 failure_tolerance=1 healthy_voters=3 learners=0 voters=3")
		checkMembershipMetrics(t, registries[follower.ID], "failure_tolerance=0")

		c.Crash(stopped)
		learner := c.Add(104)
		c.Net.Cut(follower.Name, learner.Name) // it stays a learner
		expectExit(t, toolOf(c).command("quorum add"), "104@c4:9093 --timeout 20s", exit.CodeFailed, "not done yet")
		checkMembershipMetrics(t, registries[leader.ID],
			"change_in_progress=1 failure_tolerance=0 healthy_voters=2 learners=1 voters=3")
		expectExit(t, toolOf(c).command("quorum status"), "", exit.CodeUnhealthy, "\n    trouble: node 104 cannot reach")
		out := expectExit(t, toolOf(c).command("quorum status"), "-o wide", exit.CodeUnhealthy, "BEHIND  HEARD")
		for id, cells := range map[int32]string{
			leader.ID: `true +0 +- +1.4.0 `, follower.ID: `false +0 +(0s|\d+ms) +1.4.0 `, stopped.ID: `false +- +2\d[.\d]*s +- `,
			learner.ID: `learner .* false +0 +(0s|\d+ms) +1.4.0 .*cannot reach`,
		} {
			if !regexp.MustCompile(fmt.Sprintf(`(?m)^%d .* %s`, id, cells)).MatchString(out) {
				t.Errorf("the row of node %d does not match %q:\n%s", id, cells, out)
			}
		}
	})
}

func TestStatusNamesAChangedAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		time.Sleep(25 * time.Second)
		for _, n := range c.Nodes {
			c.Crash(n)
			c.Move(n)
		}
		for _, n := range c.Nodes {
			c.Start(n)
		}
		time.Sleep(25 * time.Second)
		expectExit(t, toolOf(c).command("quorum status"), "", exit.CodeUnhealthy, "`skiff quorum set-address 101@c1:9094`")
	})
}
