package e2e

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/harness"
)

// A restarted broker that cannot reach one leader is ready for clients, but must hold up a rolling restart.
func TestRollingRestartWaitsForTheISR(t *testing.T) {
	t.Parallel()
	harness.NeedNamespaces(t)
	cluster := harness.Start(t, harness.Options{Namespaces: true})
	createTopic(t, cluster, "orders", 3, 3)
	awaitFullISR(t, cluster, "orders")
	cluster.StopNode("b3")
	cluster.Sever("b3", leaderNode(t, cluster, "orders", 0))
	cluster.StartNode("b3")
	cluster.AwaitReady("b3")
	inSync := func() error {
		return localcluster.CheckHealth(t.Context(), cluster.Node("b3").Admin, "/readyz/in-sync")
	}
	if err := inSync(); err == nil || !strings.Contains(err.Error(), "not in the ISR of orders-") {
		t.Errorf("/readyz/in-sync: %v", err)
	}
	out, err := cluster.Skiff("broker", "wait", "3", "--timeout", "3s")
	if err == nil || !strings.Contains(out+err.Error(), "not in the ISR of orders-") ||
		!strings.Contains(err.Error(), "exit status 10") {
		t.Errorf("broker wait: %v\n%s", err, out)
	}

	cluster.Heal("b3")
	if out, err := cluster.Skiff("broker", "wait", "3", "--timeout", patience.String()); err != nil {
		t.Fatalf("broker wait: %v\n%s", err, out)
	}
	harness.Eventually(t, patience, "/readyz/in-sync succeeds", inSync)
}
