package main_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/cli"
	"github.com/skiffmq/skiff/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// tool runs skiff commands against one cluster.
type tool struct {
	t *testing.T
	c *harness.Cluster
}

// runJSON runs a command and decodes its JSON output.
func (k tool) runJSON(into any, args ...string) {
	k.t.Helper()
	out, err := k.c.Skiff(append(args, "-o", "json")...)
	if err != nil {
		k.t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(out), into); err != nil {
		k.t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// fails runs a command, and checks its exit code and error text.
func (k tool) fails(code string, words string, args ...string) {
	k.t.Helper()
	_, err := k.c.Skiff(args...)
	if err == nil || !strings.Contains(err.Error(), "exit status "+code) || !strings.Contains(err.Error(), words) {
		k.t.Errorf("%q: want exit status %s and %q, got %v", args, code, words, err)
	}
}

// warns runs a command that must succeed, and checks the text on its standard error.
func (k tool) warns(words string, args ...string) {
	k.t.Helper()
	var stdout, stderr bytes.Buffer
	dir := "--data"
	if slices.Contains(args, "brokerd") {
		dir = "--data-dir"
	}
	code := cli.Main(append(args, dir, k.c.Dir()), &stdout, &stderr)
	if code != 0 || !strings.Contains(stderr.String(), words) {
		k.t.Errorf("%q: want exit status 0 and %q, got %d, %q", args, words, code, stderr.String())
	}
}

// TestOperatorsWalk runs the commands against one cluster of real processes.
func TestOperatorsWalk(t *testing.T) {
	archive := filepath.Join(t.TempDir(), "archive")
	c := harness.Start(t, harness.Options{Set: []string{
		"snapshot.archive.dir=" + archive, "snapshot.archive.interval.ms=1000", "snapshot.archive.retention.count=5",
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3",
	}})
	k := tool{t: t, c: c}
	topics(k)
	checkConfig(k)
	quotas(k)
	brokers(k)
	quorum(k)
	fromOtherAddresses(k)
	logs(k)
	snapshots(k, archive)
	groups(k)
	features(k)
}

// checkConfig runs `skiff config check` with mistakes that only the network reveals.
func checkConfig(k tool) {
	k.t.Helper()
	broker := k.c.BootstrapServers()[0]
	for want, flags := range map[string][]string{
		"cannot reach a quorum node at 127.0.0.1:1 (connection refused)": {"--node-id", "9", "--controllers", "127.0.0.1:1"},
		"cannot reach a quorum node at " + broker:                        {"--node-id", "9", "--controllers", broker},
		"node.id=103 is also the id of a quorum node":                    {"--node-id", "103", "--controllers", k.c.Controllers()[0]},
	} {
		k.warns(want, append([]string{"config", "check", "brokerd"}, flags...)...)
	}
}

// features checks that eligible leader replicas cannot be turned off.
func features(k tool) {
	k.t.Helper()
	k.fails("", "cannot be set to 0", "feature", "downgrade", "eligible.leader.replicas.version=0")
}

func topics(k tool) {
	k.t.Helper()
	var created []struct {
		Name       string
		Partitions int
		Replicas   int `json:"replication_factor"`
	}
	k.runJSON(&created, "topic", "create", "orders", "--partitions", "4", "--config", "retention.ms=1000")
	if len(created) != 1 || created[0].Name != "orders" || created[0].Partitions != 4 || created[0].Replicas != 3 {
		k.t.Errorf("created %+v", created)
	}
	k.fails("1", "orders: TOPIC_ALREADY_EXISTS", "topic", "create", "orders")
	k.fails("1", "INVALID_REPLICATION_FACTOR", "topic", "create", "wide", "--replication-factor", "4")
	var described []struct {
		Configs    map[string]string
		Partitions []struct {
			Leader   int32
			Replicas []int32
			ISR      []int32
		}
	}
	k.runJSON(&described, "topic", "describe", "orders")
	if len(described) != 1 || len(described[0].Partitions) != 4 || described[0].Configs["retention.ms"] != "1000" {
		k.t.Fatalf("described %+v", described)
	}
	for _, p := range described[0].Partitions {
		if p.Leader < 1 || len(p.Replicas) != 3 || len(p.ISR) != 3 {
			k.t.Errorf("partition %+v", p)
		}
	}
	k.fails("1", "nothing: UNKNOWN_TOPIC_OR_PARTITION", "topic", "describe", "nothing")
	var list []struct{ Name string }
	k.runJSON(&list, "topic", "list")
	if len(list) != 1 || list[0].Name != "orders" {
		k.t.Errorf("list %+v", list)
	}
	k.fails("2", `"nosuch" is not a topic configuration`, "config", "get", "topic", "orders", "retention.ms", "nosuch")
	k.fails("2", `"nosuch" is not a topic configuration`, "topic", "alter", "orders", "--delete-config", "nosuch")
	k.fails("2", `"nosuch" is not a dynamic broker config`, "config", "unset", "broker", "1", "nosuch")
	k.fails("1", "broker 99 is not up", "config", "get", "broker", "99")
	k.fails("1", "no broker 99 is registered", "reassign", "plan", "--exclude-broker", "99")
	k.fails("1", `there is no topic "nosuch"`, "reassign", "plan", "--topic", "nosuch")
	k.fails("2", "in the future", "topic", "list", "--as-of", "2100-01-01T00:00:00Z")
	k.fails("1", "`skiff history orders`", "topic", "describe", "orders", "--as-of", "15m")
	readsOwnWrites(k)
}

// readsOwnWrites checks that a command sees the previous command's change, even through a broker that was paused during
// that change.
func readsOwnWrites(k tool) {
	k.t.Helper()
	first, behind := k.c.Node("b1"), k.c.Node("b3")
	for _, at := range [][]string{nil, {"--bootstrap-server", behind.Addresses[0]}} {
		for i := range 6 {
			var created, set []struct{ Configs map[string]string }
			name, retention := fmt.Sprintf("new-%d-%d", len(at), i), fmt.Sprint(1000+i)
			k.c.Pause(behind.Name)
			k.runJSON(&created, "topic", "create", name,
				"--config", "retention.ms="+retention, "--bootstrap-server", first.Addresses[0])
			awake := make(chan error, 1)
			go func() {
				_, err := k.c.Skiff("node", "resume", behind.Name)
				awake <- err
			}()
			k.runJSON(&set, append([]string{"topic", "describe", name}, at...)...)
			if err := <-awake; err != nil {
				k.t.Fatal(err)
			}
			if len(set) != 1 || set[0].Configs["retention.ms"] != retention {
				k.t.Errorf("%q: created with retention.ms=%s and described as %+v", at, retention, set)
			}
			var gone []string
			k.runJSON(&gone, "topic", "delete", name)
		}
	}
}

func quotas(k tool) {
	k.t.Helper()
	type quota struct {
		Entity []struct{ Type, Name string }
		Key    string
		Value  float64
	}
	change := func(args ...string) {
		k.t.Helper()
		var items []struct{ Done bool }
		if k.runJSON(&items, append([]string{"quota"}, args...)...); len(items) != 1 || !items[0].Done {
			k.t.Errorf("%q: %+v", args, items)
		}
	}
	change("set", "user", "alice", "client-id", "batch", "controller_mutation_rate=2.5")
	change("set", "default-user", "producer_byte_rate=1000")
	var all, hers, none []quota
	k.runJSON(&all, "quota", "list")
	k.runJSON(&hers, "quota", "list", "user", "alice")
	if len(all) != 2 || len(hers) != 1 || len(hers[0].Entity) != 2 ||
		hers[0].Key != "controller_mutation_rate" || hers[0].Value != 2.5 {
		k.t.Errorf("all %+v, hers %+v", all, hers)
	}
	k.fails("1", "for user alice; expected one of", "quota", "set", "user", "alice", "speed=1")
	change("unset", "default-user", "producer_byte_rate")
	change("unset", "client-id", "batch", "user", "alice", "controller_mutation_rate")
	if k.runJSON(&none, "quota", "list"); len(none) != 0 {
		k.t.Errorf("left are %+v", none)
	}
}

func brokers(k tool) {
	k.t.Helper()
	type broker struct {
		ID       int32
		State    string
		Replicas int
		Led      int
		OutOfISR int `json:"out_of_isr"`
	}
	var list []broker
	k.runJSON(&list, "broker", "list")
	led := 0
	for _, b := range list {
		led += b.Led
		if b.State != "active" || b.Replicas != 4 || b.OutOfISR != 0 {
			k.t.Errorf("broker %+v", b)
		}
	}
	if len(list) != 3 || led != 4 {
		k.t.Errorf("brokers %+v", list)
	}
	k.c.Kill("b3")
	harness.Eventually(k.t, 30*time.Second, "broker 3 is fenced and out of every ISR", func() error {
		var b broker
		k.runJSON(&b, "broker", "describe", "3")
		if b.State != "fenced" || b.OutOfISR != 4 || b.Led != 0 {
			return fmt.Errorf("broker %+v", b)
		}
		return nil
	})
	moves(k)
	var restarted []any
	k.runJSON(&restarted, "node", "restart", "b3", "--wait", "60s")
	var b broker
	if k.runJSON(&b, "broker", "describe", "3"); b.State != "active" || b.OutOfISR != 0 {
		k.t.Errorf("node restart returned before the broker was in sync: %+v", b)
	}
	k.fails("1", "no broker 9 is registered", "broker", "describe", "9")
}

// moves starts and cancels a reassignment to broker 3, which is down. The list must reflect each change immediately.
func moves(k tool) {
	k.t.Helper()
	var list []struct{ Topic string }
	var created, items []any
	k.runJSON(&created, "topic", "create", "moving", "--partitions", "1", "--replication-factor", "2")
	plan := filepath.Join(k.t.TempDir(), "plan.json")
	if err := os.WriteFile(plan, []byte(`[{"topic":"moving","partition":0,"to":[1,3]}]`), 0o600); err != nil {
		k.t.Fatal(err)
	}
	for range 10 {
		k.runJSON(&items, "reassign", "apply", plan)
		if k.runJSON(&list, "reassign", "list"); len(list) != 1 || list[0].Topic != "moving" {
			k.t.Errorf("after apply: %+v", list)
		}
		k.runJSON(&items, "reassign", "cancel", "--all")
		if k.runJSON(&list, "reassign", "list"); len(list) != 0 {
			k.t.Errorf("after cancel: %+v", list)
		}
	}
	var deleted []string
	k.runJSON(&deleted, "topic", "delete", "moving")
}

func quorum(k tool) {
	k.t.Helper()
	var status struct {
		ActiveID int32 `json:"active_id"`
		Healthy  bool
		Nodes    []struct{ ID int32 }
	}
	k.runJSON(&status, "quorum", "status")
	if !status.Healthy || len(status.Nodes) != 3 {
		k.t.Fatalf("status %+v", status)
	}
	target := int32(101)
	if status.ActiveID == target {
		target = 102
	}
	var moved struct{ From, To int32 }
	k.runJSON(&moved, "quorum", "transfer", "--to", map[int32]string{101: "101", 102: "102"}[target])
	if moved.From != status.ActiveID || moved.To != target {
		k.t.Errorf("moved %+v, want %d to %d", moved, status.ActiveID, target)
	}
	voters := make([]string, 3)
	for i, address := range k.c.Controllers() {
		voters[i] = []string{"101", "102", "103"}[i] + "@" + address
	}
	var again struct {
		ClusterID string `json:"cluster_id"`
		Changed   bool
	}
	k.runJSON(&again, "quorum", "init", "--voters", strings.Join(voters, ","))
	if again.Changed || again.ClusterID == "" {
		k.t.Errorf("init of what is initialised: %+v", again)
	}
	k.fails("78", "is initialised with voters",
		"quorum", "init", "--voters", strings.Join(voters[:2], ","), "--timeout", "20s")
	k.c.Kill("c3")
	k.fails("10", "the quorum is not healthy", "quorum", "status")
	restartQuorumNode(k, "c3")
}

// fromOtherAddresses checks the ways to find a cluster other than --data.
func fromOtherAddresses(k tool) {
	k.t.Helper()
	var list []struct{ Name string }
	k.runJSON(&list, "topic", "list", "--bootstrap-server", k.c.BootstrapServers()[1])
	if len(list) != 1 {
		k.t.Errorf("by a broker: %+v", list)
	}
	k.runJSON(&list, "topic", "list", "--controllers", k.c.Controllers()[2])
	if len(list) != 1 {
		k.t.Errorf("by a quorum node: %+v", list)
	}
	var brokers []struct{ ID int32 }
	k.runJSON(&brokers, "broker", "list", "--config", filepath.Join(k.c.Dir(), "conf", "b1.properties"))
	if len(brokers) != 3 {
		k.t.Errorf("by a configuration file: %+v", brokers)
	}
}

func logs(k tool) {
	k.t.Helper()
	var deleted []string
	k.runJSON(&deleted, "topic", "delete", "orders")
	if len(deleted) != 1 || deleted[0] != "orders" {
		k.t.Errorf("deleted %q", deleted)
	}
	k.c.AwaitAgreement(30 * time.Second)
	for _, node := range []string{"c1", "b1"} { // both nodes are running
		out, err := k.c.Skiff("log", "dump", node)
		if err != nil {
			k.t.Errorf("%s: %v", node, err)
		}
		for _, want := range []string{"CreateTopics by", `"name":"orders"`, "DeleteTopics by", "broker_unfenced"} {
			if !strings.Contains(strings.ReplaceAll(out, `": "`, `":"`), want) {
				k.t.Errorf("%s: the log does not show %q:\n%s", node, want, out)
			}
		}
		if out, err := k.c.Skiff("log", "dump", node, "--topic", "orders"); err != nil ||
			!strings.Contains(out, "orders") || strings.Contains(out, "broker_unfenced") {
			k.t.Errorf("%s: of the topic alone: %v\n%s", node, err, out)
		}
	}
}
