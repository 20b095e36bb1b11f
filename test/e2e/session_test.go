package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/test/harness"
)

// startUnfenced starts a cluster in which every broker leads. check fails if one has been fenced since.
func startUnfenced(t *testing.T, o harness.Options) (c *harness.Cluster, check func()) {
	t.Helper()
	c = harness.Start(t, o)
	createTopic(t, c, "unfenced", 6, 3)
	awaitFullISR(t, c, "unfenced")
	before := leaderEpochs(t, c, "unfenced")
	return c, func() { t.Helper(); wantNoFencing(t, c, "unfenced", before) }
}

// wantFrozenBrokerFenced freezes broker 2, and checks that the default session timeout fences it.
func wantFrozenBrokerFenced(t *testing.T, c *harness.Cluster) {
	t.Helper()
	view := viewOf(t, c.Node("b1").Addresses[0])
	c.Pause("b2")
	defer c.Resume("b2")
	harness.Eventually(t, patience, "broker 2 has left its ISRs", func() error {
		topic, err := view.Topic(t.Context(), "unfenced")
		for _, p := range topic.Partitions {
			if len(p.ISR) != 2 || p.Leader == 2 {
				return fmt.Errorf("partition %d has leader %d and ISR %v", p.Partition, p.Leader, p.ISR)
			}
		}
		return err
	})
	want := regexp.MustCompile(`broker 2 sent no heartbeat for [2-7]\.\d s \(session timeout 2s`)
	if lines := c.ExpiredSessions(); len(lines) != 1 || !want.MatchString(lines[0]) {
		t.Errorf("the controllers logged %q, want one line with %q", lines, want)
	}
}

func TestAFrozenBrokerIsFencedButNotAFrozenMachine(t *testing.T) {
	t.Parallel()
	c, check := startUnfenced(t, harness.Options{})
	controllers, brokers := []string{"c1", "c2", "c3"}, []string{"b1", "b2", "b3"}
	for _, name := range append(brokers, controllers...) {
		c.Pause(name)
	}
	span(t, controller.LongSessionTimeout+time.Second)
	for _, name := range append(controllers, brokers...) {
		c.Resume(name)
	}
	span(t, afterTheirTime)
	check()
	wantFrozenBrokerFenced(t, c)
}

// The brokers begin with a heartbeat every 5 s.
func TestAShorterSessionTimeoutFencesNoBroker(t *testing.T) {
	t.Parallel()
	const long = "broker.session.timeout.ms=30000"
	c, check := startUnfenced(t, harness.Options{Set: []string{long}})
	for _, name := range []string{"c1", "c2", "c3"} {
		path := filepath.Join(c.Dir(), "conf", name+".properties")
		config, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path,
			[]byte(strings.ReplaceAll(string(config), long, "broker.session.timeout.ms=2000")), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Restart(name)
	}
	span(t, afterTheirTime)
	check()
	wantFrozenBrokerFenced(t, c)
}

func TestTwoBrokersThatAreBrieflyCutFromTheQuorumAreNotFenced(t *testing.T) {
	harness.NeedNamespaces(t)
	t.Parallel()
	c, check := startUnfenced(t, harness.Options{Namespaces: true, Controllers: 1})
	began := time.Now()
	c.Sever("c1", "b1", "b2")
	span(t, 5*time.Second-time.Since(began))
	for _, name := range []string{"b1", "b2"} { // Heal takes longer, and TCP retransmits for the last time after 6 s
		if err := errors.Join(c.Wires().Pass("c1", name), c.Wires().Pass(name, "c1")); err != nil {
			t.Fatal(err)
		}
	}
	span(t, controller.LongSessionTimeout+time.Second-time.Since(began))
	check()
}
