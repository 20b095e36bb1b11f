package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
)

// managed is a cluster that is changed through files.
type managed struct {
	*brokerdtest.Cluster
	t *testing.T
	// admin makes the changes by hand, and tool runs export and apply.
	admin, tool *tool
}

// newManaged starts three brokers with an authorizer. Their files keep records for one day.
func newManaged(t *testing.T, controllers int, viaBroker bool) *managed {
	c := brokerdtest.New(t, controllers, 3, func(cfg *brokerd.Config) {
		cfg.Access = access.Settings{Enabled: true, SuperUsers: []string{"User:ANONYMOUS"}}
		cfg.Topics = topicconfig.Static{"log.retention.ms": "86400000"}
	})
	m := &managed{Cluster: c, t: t, admin: toolOf(c.Quorum), tool: toolOf(c.Quorum)}
	if viaBroker {
		m.tool = brokersTool(c)
	}
	return m
}

// bothWays runs a test through the quorum and through a broker.
func bothWays(t *testing.T, test func(*testing.T, *managed)) {
	t.Parallel()
	for name, viaBroker := range map[string]bool{"quorum": false, "broker": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, newManaged(t, 1, viaBroker)) })
		})
	}
}

func writeText(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// apply pipes a file into `skiff apply`. It returns the output on one line.
func (m *managed) apply(file, flags string, code int, texts ...string) string {
	m.t.Helper()
	cmd := m.tool.command("apply -f -")
	cmd.SetIn(strings.NewReader(file))
	out := strings.Join(strings.Fields(expectExit(m.t, cmd, flags, code, "")), " ")
	for _, text := range texts {
		if !strings.Contains(out, text) {
			m.t.Errorf("the output lacks %q:\n%s\n%s", text, file, out)
		}
	}
	return out
}

// refuses is like apply, and checks that nothing has changed.
func (m *managed) refuses(file, flags string, code int, texts ...string) {
	m.t.Helper()
	before := m.admin.output(m.t, "export")
	m.apply(file, flags, code, texts...)
	if after := m.admin.output(m.t, "export"); after != before {
		m.t.Errorf("%s\nhas changed\n%s\nto\n%s", file, before, after)
	}
}

func (m *managed) byHand(lines ...string) {
	m.t.Helper()
	for _, line := range lines {
		cmd := m.admin.command(line)
		cmd.SetIn(strings.NewReader("secret\n"))
		expectExit(m.t, cmd, "", exit.CodeOK, "")
	}
}

const shop = `
cluster: {configs: {min.insync.replicas: 2}}
topics:
- {name: orders, partitions: 2, replication_factor: 3, configs: {retention.ms: -1, flush.messages: 1}}
- {name: events, partitions: 1, replication_factor: 3}
acls:
- {principal: 'User:a', topic: orders, allow: [read], deny: [write]}
- {principal: 'User:a', group: billing, allow: [read]}
`

func TestARiskyPlanChangesNothingWithoutAConfirmation(t *testing.T) {
	bothWays(t, func(t *testing.T, m *managed) {
		m.apply(shop, "", exit.CodeOK, "applied 6 steps")
		m.AwaitISR("events", 0, 1, 2, 3)
		fillTopic(t, m.Cluster, "orders", 30)
		fillTopic(t, m.Cluster, "events", 12)
		ofDefault := "it can remove at most 12 records"
		if m.tool.bootstrap != nil { // other topics may be hidden
			ofDefault = "the number of records that it can remove is unknown"
		}
		for _, c := range [][3]string{
			{"name: orders,", "name: orders, state: absent,", "the topic is deleted; it can remove at most 30 records"},
			{"retention.ms: -1", "retention.ms: -1, cleanup.policy: compact", "(delete -> compact); it can remove at most 30 records"},
			{"retention.ms: -1", "retention.ms: 5", "shorter (-1 -> 5); it can remove at most 30 records"},
			{"retention.ms: -1,", "", "shorter (-1 -> 86400000); it can remove at most 30 records"},
			{"replicas: 2", "replicas: 2, log.retention.ms: 5", "shorter (86400000 -> 5); " + ofDefault},
			{"partitions: 2", "partitions: 3", "partitions: 2 -> 3 needs a confirmation"},
			{"factor: 3}", "factor: 2}", "replication_factor: 3 -> 2 needs a confirmation"},
			{"replicas: 2", "replicas: 1", "fewer replicas acknowledge a write (2 -> 1)"},
			{", flush.messages: 1", "", "records reach the disk later"},
			{"flush.messages: 1", "flush.messages: 1, unclean.leader.election.enable: true", "an unclean election"},
			{", deny: [write]", "", "removing a deny"},
			{"- {principal: 'User:a', group: billing, allow: [read]}", "", "the resource has no ACL left"},
		} {
			file := "scope: {kinds: [acls]}\ngroups: [{name: harmless, configs: {consumer.session.timeout.ms: 50000}}]" +
				strings.Replace(shop, c[0], c[1], 1)
			m.refuses(file, "--prune", exit.CodeFailed, c[2], "there is no terminal to confirm 1 change,", "--yes")
		}
		m.refuses("scope: {kinds: [acls], prefix: bill}\nacls: []\ntopics: [{name: orders, state: absent}]",
			"--prune", exit.CodeFailed,
			"stdin:3: topic orders lies outside the scope of its file", "2 changes, such as: delete topic orders")
		m.refuses("topics: [{name: orders, state: absent}]", "--dry-run --yes",
			exit.CodeOK, "delete topic orders", "nothing was changed")
		m.apply("topics: [{name: orders, state: absent}]", "--yes", exit.CodeOK, "applied 1 step")
		if _, exists := m.Image().TopicByName("orders"); exists {
			t.Error("the topic still exists")
		}
	})
}

func TestAnImpossibleStepPreventsAllOthers(t *testing.T) {
	bothWays(t, func(_ *testing.T, m *managed) {
		m.apply(shop, "", exit.CodeOK)
		const harmless = "cluster: {configs: {log.roll.ms: 5000}}\n"
		for file, text := range map[string]string{
			"topics:\n- {name: orders, partitions: 1}":                                       "stdin:3: topic orders: it has 2 partitions and cannot shrink to 1",
			"topics:\n- {name: events, replication_factor: 4}":                               "stdin:3: topic events: it needs 4 replicas",
			"topics:\n- {name: events, configs: {min.insync.replicas: 4}}":                   "stdin:3: topic events: min.insync.replicas=4 is larger",
			"topics:\n- {name: a, replication_factor: 1, configs: {min.insync.replicas: 3}}": "stdin:3: topic a: min.insync.replicas=3 is larger",
			"topics:\n- {name: a, configs: {retention.m: 1}}":                                "stdin:3: topic a: \"retention.m\" is not",
			"users:\n- {name: a, password_env: SKIFF_TEST_UNSET}":                            "stdin:3: user a: the variable SKIFF_TEST_UNSET has no password",
			"brokers:\n- {id: 7, configs: {max.connections: 5}}":                             "stdin:3: broker 7: there is no such broker",
			"topics:\n- {name: orders, partitions: 1}\n---\nas_of: 5\nacls: []":              "cannot shrink to 1",
			"users:\n- {name: a, password_file: /missing}":                                   "stdin:3: user a: open /missing",
		} {
			m.refuses(harmless+file, "--yes", exit.CodeUsage, text, "nothing was changed")
		}
		for file, text := range map[string]string{
			"topics:\n- {name: a, replication_factor: 4}":                           "stdin:3: topic a:",
			"groups:\n- {name: g, configs: {consumer.session.timeout.ms: 1}}":       `stdin:3: group "g":`,
			"quotas:\n- {ip: 10.0.0.1, limits: {producer_byte_rate: 1}}":            `stdin:3: quota of ip "10.0.0.1":`,
			"brokers:\n- {id: 1, configs: {unclean.leader.election.enable: false}}": "stdin:3: broker 1:",
		} {
			m.refuses(harmless+file, "--yes", exit.CodeFailed, text)
		}
		m.refuses(harmless, "--prune --yes", exit.CodeUsage, "stdin:1: --prune needs a scope in each file")
		m.refuses("scope: {kinds: [acls]}\nacls: []\n---\n"+harmless, "--prune --yes",
			exit.CodeUsage, "stdin:4: --prune needs a scope")
		m.refuses("", "--prune --yes", exit.CodeUsage, "stdin:1: the input is empty")
	})
}

func TestPruneRemovesOnlyWhatLiesInTheScope(t *testing.T) {
	bothWays(t, func(t *testing.T, m *managed) {
		m.apply(`
cluster: {configs: {log.roll.ms: 5000}}
topics: [{name: a.app-store-changelog, configs: {cleanup.policy: compact}}, {name: b.orders, configs: {retention.ms: -1}}]
groups: [{name: b.billing, configs: {consumer.session.timeout.ms: 50000}}]
acls:
- {principal: 'User:a.app', topic: b.orders, allow: [read]}
- {principal: 'User:b', topic: a, pattern: prefixed, allow: [read]}
- {principal: 'User:b', topic: '*', deny: [delete]}
quotas: [{user: <default>, limits: {request_percentage: 5}}, {user: a.app, client_id: b, limits: {request_percentage: 5}}]`,
			"", exit.CodeOK)
		m.byHand("user set a.app")
		others := m.admin.output(t, "export")
		m.apply(`
groups: [{name: a.billing, configs: {consumer.session.timeout.ms: 50000}}]
acls: [{principal: 'User:b', topic: a.x, allow: [read]}]
quotas: [{user: a.app, limits: {request_percentage: 5}}]`, "", exit.CodeOK)
		const empty = "scope: {kinds: [topics, groups, users, acls, quotas], prefix: a.}\ntopics: []\ngroups: []\nusers: []\nacls: []\nquotas: []"
		m.refuses(empty, "--yes", exit.CodeOK, "nothing to do")
		out := m.apply(empty, "--prune --yes", exit.CodeOK, "applied 3 steps",
			"keep topic a.app-store-changelog (not listed)", "keep user a.app (not listed)")
		if got := m.admin.output(t, "export"); got != others || strings.Contains(out, "b.orders") {
			t.Errorf("got\n%s\nwant\n%s\n%s", got, others, out)
		}
	})
}

func TestAListedObjectGetsExactlyItsConfigs(t *testing.T) {
	bothWays(t, func(t *testing.T, m *managed) {
		m.byHand("topic create a --config segment.ms=5000 --config preallocate=true --config leader.replication.throttled.replicas=*",
			"config set cluster min.insync.replicas=2 log.roll.ms=5000",
			"config set broker 1 max.connections=50 leader.replication.throttled.rate=5")
		m.apply("scope: {kinds: [cluster, brokers]}\ncluster: []\nbrokers: []\ntopics: [{name: a, configs: {segment.ms: 6000}}]",
			"--prune",
			exit.CodeOK, "preallocate: true -> not set segment.ms: 5000 -> 6000", "applied 3 steps")
		img := m.Image()
		got := fmt.Sprint(img.Configs(fsm.TopicResource("a")),
			img.Configs(fsm.BrokerResource("")), img.Configs(fsm.BrokerResource("1")))
		if want := "[{leader.replication.throttled.replicas *} {segment.ms 6000}] [{min.insync.replicas 2}] [{leader.replication.throttled.rate 5}]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestANewReplicationFactorIsAMoveThatASecondRunLeavesAlone(t *testing.T) {
	bothWays(t, func(t *testing.T, m *managed) {
		m.CreateTopic("a", 1, 1, nil)
		fillTopic(t, m.Cluster, "a", 10)
		leader := m.Leader("a", 0)
		for _, b := range m.Brokers {
			m.Quorum.Net.Partition(leader.Name, b.Name)
		}
		const file = "topics: [{name: a, partitions: 2, replication_factor: 3, configs: {min.insync.replicas: 3}}]"
		m.apply(file, "--yes", exit.CodeOK, "replication_factor: 1 -> 3", "skiff reassign list")
		if first, second := m.Partition("a", 0), m.Partition("a", 1); len(first.Adding) != 2 || len(second.Replicas) != 3 {
			t.Fatalf("got %v and %v, want a running move and a new partition with 3 replicas", first, second)
		}
		m.apply(file, "--check", exit.CodeOK, "nothing to do")
		m.Heal(leader)
		m.AwaitISR("a", 0, 1, 2, 3)
	})
}

func TestCheckNamesWhoCausedTheDrift(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t, 1, false)
		m.apply(shop, "", exit.CodeOK)
		m.byHand("user set alice")
		file := m.admin.output(t, "export")
		m.refuses(file, "--check --prune", exit.CodeOK, "the cluster matches the file")
		var want []string
		for line, change := range map[string]string{
			"config set topic orders retention.ms=7":   "retention.ms: 7 -> -1",
			"config unset topic orders flush.messages": "flush.messages: not set -> 1",
			"topic alter orders --partitions 3":        "cannot shrink to 2", "topic delete events --yes": "create topic events",
			"acl remove --allow-principal User:a --operation read --group billing": "to read group literal billing",
		} {
			time.Sleep(time.Second)
			offset := m.Image().NextOffset()
			m.byHand(line)
			want = append(want, change+`|`+fmt.Sprint(offset))
		}
		m.byHand("user delete alice", "quota set user a request_percentage=5")
		m.refuses(file, "--check --prune", exit.CodeUnhealthy, "differs from the file in 6 places")
		out := m.apply(file, "--check", exit.CodeUnhealthy, "1 unlisted object that --prune would remove",
			"names no password last changed by")
		for _, pair := range want {
			change, offset, _ := strings.Cut(pair, "|")
			_, rest, _ := strings.Cut(out, change+" last changed by ")
			author, _, _ := strings.Cut(rest, ")")
			if !strings.Contains(author, " at 2000-01-01T00:0") || !strings.HasSuffix(author, "offset "+offset) {
				t.Errorf("want the offset %s after %q:\n%s", offset, change, out)
			}
		}
	})
}

func TestAPasswordIsSetOnceAndThenOnlyOnRequest(t *testing.T) {
	bothWays(t, func(t *testing.T, m *managed) {
		path := writeText(t, filepath.Join(t.TempDir(), "password"), "hunter2\n")
		file := "users: [{name: bob}, {name: alice, password_file: " + path + "}]"
		stored := func() fsm.ScramCredential {
			c, _ := m.Image().ScramCredential(fsm.ScramID{User: "alice", Mechanism: fsm.ScramSHA512})
			return c
		}
		out := m.apply(file, "", exit.CodeOK,
			"skip user bob it does not exist, and the file names no password", "applied 2 steps")
		first := stored()
		m.apply(file, "", exit.CodeOK, "applied 0 steps")
		if first.User == "" || stored() != first || m.Image().NumScramCredentials() != 2 || strings.Contains(out, "hunter2") {
			t.Errorf("got %v, then %v:\n%s", first, stored(), out)
		}
		if m.apply(file, "--set-passwords", exit.CodeOK, "applied 2 steps"); stored() == first {
			t.Error("the password is still the old one")
		}
	})
}

func TestALargeFileIsSentInBatchesWithinTheQuota(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManaged(t, 1, true)
		m.byHand("quota set user ANONYMOUS controller_mutation_rate=1")
		file := "topics:\n"
		for i := range 20 {
			file += fmt.Sprintf("- {name: t%d, partitions: 2, replication_factor: 1}\n", i)
		}
		file += "acls:\n"
		for i := range 1500 {
			file += fmt.Sprintf("- {principal: 'User:u%d', topic: t, allow: [read]}\n", i)
		}
		m.apply(file, "--timeout 1m", exit.CodeOK, "applied 1,520 steps", "applying: ")
		batches := strings.Count(m.admin.output(t, "history --newest 3 -o json"),
			`"reason": "1000 access control entries were added"`)
		if img := m.Image(); img.NumTopics() != 20 || img.NumACLs() != 1500 || batches == 0 {
			t.Errorf("got %d topics and %d ACLs, and no batch of 1,000", img.NumTopics(), img.NumACLs())
		}
	})
}

func TestExportFailsRatherThanListTooLittle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		quorum, brokers := toolOf(c.Quorum), brokersTool(c)
		fails := func(k *tool, args, text string) {
			t.Helper()
			if out := expectExit(t, k.command("export"), args, exit.CodeFailed, text); strings.Contains(out, "scope:") {
				t.Errorf("export %s has printed a file:\n%s", args, out)
			}
		}
		fails(quorum, "--as-of 24h", "before the cluster was created")
		fails(brokers, "--kind acls", "the brokers have no authorizer")
		expectExit(t, brokers.command("export"), "", exit.CodeOK, "kinds: [cluster, brokers, topics, groups, users, quotas]")
		c.Crash(c.Broker(2))
		time.Sleep(time.Minute)
		fails(brokers, "", "broker 2 is down")
		c.Quorum.Crash(c.Quorum.Nodes[0])
		fails(quorum, "", "no active controller")
		fails(brokers, "--kind quotas", "may be stale")
	})
}
