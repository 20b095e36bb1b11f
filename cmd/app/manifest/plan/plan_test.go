package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func load(t *testing.T, text string) *manifest.Manifest {
	t.Helper()
	m, err := manifest.Load([]string{"-"}, strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// clusterOf returns three brokers that match a file.
func clusterOf(t *testing.T, text string) *manifest.State {
	t.Helper()
	m, s := load(t, text), manifest.NewState()
	s.ACLs, s.Quotas = m.ACLs, m.Quotas
	for _, id := range []string{"", "1", "2", "3"} {
		s.Configs[fsm.BrokerResource(id)] = map[string]string{}
	}
	for r, configs := range m.Configs {
		s.Configs[r] = configs
	}
	s.Brokers = map[int32]manifest.Broker{1: {Open: true}, 2: {Open: true}, 3: {Open: true}}
	for name, topic := range m.Topics {
		replicas := []int32{1, 2, 3}[:cmp.Or(topic.ReplicationFactor, 3)]
		s.Topics[name] = manifest.LiveTopic{
			Partitions: slices.Repeat([]manifest.Partition{{Replicas: replicas, ISR: replicas}}, int(max(topic.Partitions, 1))),
		}
	}
	return s
}

// files stands for the brokers' files. That of broker 3 has its own retention.
func files() map[int32]Defaults {
	return map[int32]Defaults{1: {}, 2: {}, 3: {topicconfig.SourceStatic: {"log.retention.bytes": "5000"}}}
}

func build(t *testing.T, file string, have *manifest.State, o Options) *Plan {
	t.Helper()
	if o.Defaults == nil {
		o.Defaults = files
	}
	p, err := Build(load(t, file), have, o)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func risksOf(p *Plan) string {
	var lines []string
	_, changes := p.Risks()
	for _, c := range changes {
		if lines = append(lines, c.Risk); c.Loss != nil {
			lines[len(lines)-1] += fmt.Sprint(" ", slices.Sorted(slices.Values(c.Loss.Topics)))
		}
	}
	return strings.Join(lines, "; ")
}

func names(p *Plan) (lines []string) {
	for _, s := range p.Steps {
		lines = append(lines, fmt.Sprint(s.Action, " ", s.Name))
	}
	return lines
}

func TestRisksComeFromEffectiveValues(t *testing.T) {
	topic := func(configs string) string { return "topics: [{name: a, configs: {" + configs + "}}]\n" }
	cluster := func(configs string) string { return "cluster: {configs: {" + configs + "}}\n" }
	for _, c := range []struct{ before, after, want string }{
		{topic("retention.ms: 10"), topic("retention.ms: 9"), "the retention gets shorter (10 -> 9) [a]"},
		{topic("retention.ms: 10"), topic("retention.ms: -1"), ""},
		{topic("retention.ms: 10"), topic(""), ""},
		{topic("retention.ms: -1"), topic(""), "the retention gets shorter (-1 -> 604800000) [a]"},
		{topic(""), topic("retention.ms: 604800000"), ""},
		{topic("retention.ms: -1"), topic("") + cluster("log.retention.ms: -1"), ""},
		{topic("") +
			cluster("log.retention.ms: -1"), topic("retention.ms: 999999999999"),
			"the retention gets shorter (-1 -> 999999999999) [a]"},
		{topic("") + cluster("log.retention.ms: -1"), cluster(""), "the retention gets shorter (-1 -> 604800000) [a]"},
		{"topics: [{name: a}, {name: b}]", topic("retention.ms: -1") +
			cluster("log.retention.ms: 5"), "the retention gets shorter (604800000 -> 5) [b]"},
		{topic("") +
			"brokers: [{id: 2, configs: {log.retention.ms: -1}}]",
			"brokers: [{id: 2}]", "the retention gets shorter (-1 -> 604800000) [a]"},
		{topic("retention.ms: 9") +
			"brokers: [{id: 2, configs: {log.retention.ms: 8}}]", topic(""), "the retention gets shorter (9 -> 8) [a]"},
		{topic("retention.bytes: 6000"), topic(""), "the retention gets smaller (6000 -> 5000) [a]"},
		{topic("retention.bytes: 4000"), topic(""), ""},
		{"topics: []", cluster("log.retention.ms: 5"), ""},
		{topic(""), topic("cleanup.policy: compact"), "the new cleanup policy removes records (delete -> compact) [a]"},
		{topic("cleanup.policy: compact"), topic(""), "the new cleanup policy removes records (compact -> delete) [a]"},
		{topic("cleanup.policy: 'compact,delete'"), topic("cleanup.policy: compact"), ""},
		{topic("cleanup.policy: compact, min.compaction.lag.ms: 5"), topic("cleanup.policy: compact"), "compaction removes values sooner (5 -> 0) [a]"},
		{topic("cleanup.policy: compact"), topic("cleanup.policy: compact, delete.retention.ms: 1"), "compaction removes tombstones sooner (86400000 -> 1) [a]"},
		{topic(""), topic("delete.retention.ms: 1"), ""},
		{topic("min.insync.replicas: 3") +
			cluster("min.insync.replicas: 2"), topic(""), "fewer replicas acknowledge a write (3 -> 2)"},
		{cluster("min.insync.replicas: 2"), cluster("min.insync.replicas: 1"), "fewer replicas acknowledge a write (2 -> 1)"},
		{topic("flush.messages: 1"), topic(""), "records reach the disk later (1 -> 9223372036854775807)"},
		{cluster("log.flush.interval.ms: 0"), cluster("log.flush.interval.ms: 1"), "records reach the disk later (0 -> 1)"},
		{topic(""), topic("flush.ms: 0"), ""},
		{topic(""), topic("unclean.leader.election.enable: True"), "an unclean election can lose acknowledged records (false -> True)"},
		{topic("unclean.leader.election.enable: true"), topic(""), ""},
		{topic("unclean.leader.election.enable: false"), topic(""), "a default is unknown, so it is possible that an unclean election can lose acknowledged records"},
	} {
		if got := risksOf(build(t, c.after, clusterOf(t, c.before), Options{})); got != c.want {
			t.Errorf("from %s\nto   %s\ngot %q, want %q", c.before, c.after, got, c.want)
		}
	}
}

func TestASilentBrokerMayHaveAnyDefault(t *testing.T) {
	silent := Options{Defaults: func() map[int32]Defaults { return map[int32]Defaults{1: {}, 2: {}} }}
	have := clusterOf(t, "topics: [{name: a, configs: {retention.ms: 10}}, {name: b}]")
	for file, risk := range map[string]bool{
		"topics: [{name: a}]": true, "topics: [{name: b, configs: {retention.ms: 999999999999}}]": true,
		"topics: [{name: a, configs: {retention.ms: 11}}]": false, "topics: [{name: b, configs: {retention.ms: -1}}]": false,
	} {
		if got := risksOf(build(t, file, have, silent)); strings.Contains(got, "a default is unknown") != risk {
			t.Errorf("%s: got %q", file, got)
		}
	}
}

func TestADefaultChangesTogetherWithTheTopicsThatLeaveIt(t *testing.T) {
	have := clusterOf(t, "topics: [{name: a}, {name: b}]")
	topics := "topics: [{name: a, configs: {segment.ms: 5}}, {name: b, configs: {retention.ms: -1}}]\n"
	for cluster, want := range map[string][]string{
		"log.retention.ms: 5": {"cluster", "topic b"}, "log.retention.ms: -1": nil,
	} {
		var got []string
		for i, s := range build(t, topics+"cluster: {configs: {"+cluster+"}}", have, Options{}).Steps {
			if s.SameRequest && i == len(got) {
				got = append(got, s.Name)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the first request has %q, want %q", cluster, got, want)
		}
	}
}

func TestStepsHaveASafeOrder(t *testing.T) {
	const id = "q83vEjRWeJASNFZ4kBI0Vg"
	have := clusterOf(t, `
topics: [{name: back, configs: {segment.ms: 5}}, {name: gone}, {name: more, replication_factor: 1}]
acls: [{principal: 'User:a', topic: t, allow: [read], deny: [write]}]`)
	back := have.Topics["back"]
	back.ID, _ = fsm.ParseUUID(id)
	back.Deleted = true
	have.Topics["back"] = back
	got := names(build(t, `
scope: {kinds: [acls]}
topics:
- {name: back, id: `+id+`}
- {name: gone, state: absent}
- {name: more, partitions: 2, replication_factor: 3, configs: {min.insync.replicas: 3}}
- {name: new}
cluster: {configs: {log.roll.ms: 5}}
acls: [{principal: 'User:a', topic: t, allow: [write], deny: [read]}]`, have, Options{Prune: true}))
	want := []string{
		"move topic more", "configure cluster", "configure topic more", "grow topic more", "create topic new",
		"add-deny deny User:a from * to read topic literal t", "undelete topic back",
		"add-allow allow User:a from * to write topic literal t", "remove-allow allow User:a from * to read topic literal t",
		"remove-deny deny User:a from * to write topic literal t", "delete topic gone",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

func TestAnUndeleteIsAssessedWithTheDefaultsOfItsMoment(t *testing.T) {
	const id = "q83vEjRWeJASNFZ4kBI0Vg"
	for _, c := range []struct{ then, now, deletedWith, listed, want string }{
		{"", "", "retention.ms: 1", "", ""},
		{"log.retention.ms: 5", "log.retention.ms: 5", "", "", ""},
		{"", "log.retention.ms: 5", "", "", "the retention gets shorter (604800000 -> 5) [a]"},
		{"", "log.retention.ms: 5", "retention.ms: 9", "retention.ms: 9", ""},
		{"", "", "retention.ms: -1", "retention.ms: 9", "the retention gets shorter (-1 -> 9) [a]"},
	} {
		have := clusterOf(t, "cluster: {configs: {"+c.now+"}}\ntopics: [{name: a, configs: {"+c.deletedWith+"}}]")
		a := have.Topics["a"]
		a.ID, _ = fsm.ParseUUID(id)
		a.Deleted = true
		have.Topics["a"] = a
		past := Options{Past: clusterOf(t, "cluster: {configs: {"+c.then+"}}").Configs}
		p := build(t, "topics: [{name: a, id: "+id+", configs: {"+c.listed+"}}]", have, past)
		if got := risksOf(p); got != c.want || len(p.Steps) != 1 {
			t.Errorf("%+v: got %q in %q", c, got, names(p))
		}
	}
}

func TestAConfirmationEndsWhenMuchMoreIsAtRisk(t *testing.T) {
	step := func(id byte, records int64) *Step {
		have := clusterOf(t, "topics: [{name: a}]")
		have.Topics["a"] = manifest.LiveTopic{ID: fsm.UUID{id}}
		s := build(t, "topics: [{name: a, state: absent}]", have, Options{}).Steps[0]
		s.Changes[0].Loss.RecordsMax = &records
		return s
	}
	got := []bool{
		step(1, 10).Confirms(step(1, 20)), step(1, 10).Confirms(step(1, 21)), step(1, 0).Confirms(step(1, 1)),
		step(1, 10).Confirms(step(2, 10)),
	}
	if !slices.Equal(got, []bool{true, false, false, false}) {
		t.Errorf("got %v", got)
	}
	unknown := step(1, 0)
	unknown.Changes[0].Loss.RecordsMax = nil
	if step(1, 0).Confirms(unknown) || !unknown.Confirms(step(1, 10)) {
		t.Error("an unknown number must count as larger than any other")
	}
}

func TestACallerKeepsItsOwnAccess(t *testing.T) {
	const (
		alter     = "{principal: 'User:me', cluster: kafka-cluster, allow: [alter]},"
		all       = "{principal: 'User:me', cluster: kafka-cluster, allow: [all]},"
		read      = "{principal: 'User:me', topic: ab, allow: [read]},"
		wider     = "{principal: 'User:me', topic: a, pattern: prefixed, allow: [all]},"
		others    = "{principal: 'User:other', cluster: kafka-cluster, allow: [all]},"
		everybody = "{principal: 'User:*', cluster: kafka-cluster, allow: [alter]},"
		public    = "{principal: 'User:*', topic: ab, allow: [read]},"
		open      = "{principal: 'User:*', topic: ab, allow: [all]},"
		myDenial  = "{principal: 'User:me', topic: '*', deny: [all]},"
		denial    = "{principal: 'User:*', cluster: kafka-cluster, deny: [all]},"
	)
	me, mapped := &Caller{Principals: []string{"User:me"}, Certain: true}, &Caller{Principals: []string{"User:CN=Me"}}
	super := &Caller{Principals: me.Principals, Certain: true, ClusterAction: true}
	for _, c := range []struct {
		caller        *Caller
		before, after string
		refused       bool
	}{
		{me, alter, "", true}, {me, alter + read, alter, true}, {me, everybody, "", true}, {me, alter, alter + denial, true},
		{me, alter + read, alter + wider, false}, {me, alter + others + public, alter, false}, {me, everybody, alter, false},
		{me, alter + open, alter, true}, {me, alter + open, alter + wider, false}, {me, alter, alter + myDenial, true},
		{&Caller{Principals: []string{"User:me", "User:other"}}, alter + others, others, true},
		{mapped, alter, "", true}, {mapped, alter + read, alter, false},
		{super, alter + others, "", false}, {super, all, "", true}, {nil, all, denial, false},
	} {
		_, err := Build(load(t, "scope: {kinds: [acls]}\nacls: ["+c.after+"]"), clusterOf(t, "acls: ["+c.before+"]"),
			Options{Prune: true, Caller: c.caller})
		if strings.Contains(fmt.Sprint(err), "would take your own access") != c.refused {
			t.Errorf("%+v\nfrom %s\nto   %s\ngot %v", c.caller, c.before, c.after, err)
		}
	}
}

func TestReplicasAreChosenBySyncRackAndLoad(t *testing.T) {
	racks := map[int32]manifest.Broker{
		1: {Rack: "a", Open: true}, 2: {Rack: "a", Open: true}, 3: {Rack: "b", Open: true}, 4: {Rack: "b", Open: true},
		5: {Rack: "c"},
	}
	for _, c := range []struct {
		replicas, isr []int32
		factor        int
		want          string
	}{
		{[]int32{1}, []int32{1}, 2, "[[1 3] [1 4]]"},
		{[]int32{2, 1, 3}, []int32{1, 2, 3}, 2, "[[2 3] [2 3]]"},
		{[]int32{2, 1, 3}, []int32{1, 2}, 2, "[[2 1] [2 1]]"},
		{[]int32{2, 1, 3}, []int32{3}, 1, "[[3] [3]]"},
	} {
		have := clusterOf(t, "topics: [{name: a}]")
		have.Brokers = racks
		have.Topics["a"] = manifest.LiveTopic{
			Partitions: slices.Repeat([]manifest.Partition{{Replicas: c.replicas, ISR: c.isr}}, 2),
		}
		var got [][]int32
		for _, item := range build(t, fmt.Sprintf("topics: [{name: a, replication_factor: %d}]", c.factor),
			have, Options{}).Steps[0].Items {
			got = append(got, item.(*controllerv1.Reassignment).GetReplicas().GetIds())
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%v with the ISR %v: got %v, want %s", c.replicas, c.isr, got, c.want)
		}
	}
}

func TestAMoveThatTheCallerCannotSeeStopsNothing(t *testing.T) {
	have := clusterOf(t, "topics: [{name: a, replication_factor: 3}]")
	have.MovesHidden = true
	if p := build(t, "topics: [{name: a, replication_factor: 2}]", have, Options{}); len(p.Steps) != 1 {
		t.Errorf("all replicas are in sync, so there is no move; got %+v", p.Skipped)
	}
	have.Topics["a"].Partitions[0].ISR = []int32{1, 2}
	p := build(t, "topics: [{name: a, replication_factor: 2, configs: {segment.ms: 5}}]", have, Options{})
	if !slices.Equal(names(p), []string{"configure topic a"}) || len(p.Skipped) != 1 {
		t.Errorf("got %q and %+v", names(p), p.Skipped)
	}
}

func TestPasswordsAreSetOnceUnlessRequested(t *testing.T) {
	type credentials = map[fsm.ScramMechanism]int32
	const sha256, sha512 = fsm.ScramSHA256, fsm.ScramSHA512
	for _, c := range []struct {
		has     credentials
		entry   string
		again   bool
		want    string
		skipped int
	}{
		{nil, "password_env: A", false, "[256 512]", 0}, {nil, "", false, "[]", 1},
		{nil, "password_env: A, mechanism: SCRAM-SHA-512", false, "[512]", 0},
		{credentials{sha256: iterationsOfFirst}, "password_env: A", false, "[512]", 0}, // an interrupted run
		{credentials{sha256: 4096}, "password_env: A", false, "[]", 0},
		{credentials{sha256: 4096}, "password_env: A, mechanism: SCRAM-SHA-256", false, "[]", 0},
		{credentials{sha256: 4096}, "", true, "[]", 0},
		{credentials{sha512: 4096}, "password_env: A", false, "[]", 0},
		{credentials{sha256: 4096, sha512: 4096}, "password_env: A", false, "[]", 0},
		{credentials{sha256: 4096, sha512: 4096}, "password_env: A, mechanism: SCRAM-SHA-512", true, "[256 512]", 0},
	} {
		have := clusterOf(t, "users: []")
		have.Users["a"] = c.has
		p := build(t, "users: [{name: a, "+c.entry+"}]", have, Options{SetPasswords: c.again})
		got := strings.NewReplacer("set-password SCRAM-SHA-", "", " of user a", "").Replace(fmt.Sprint(names(p)))
		if got != c.want || len(p.Skipped) != c.skipped {
			t.Errorf("%+v: got %s and %+v", c, got, p.Skipped)
		}
	}
}
