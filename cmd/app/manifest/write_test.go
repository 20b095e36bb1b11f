package manifest

import (
	"bytes"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

const example = `# Written by skiff export.
scope:
  kinds: [cluster, brokers, topics, groups, users, acls, quotas]
cluster:
  configs:
    listener.name.sasl.max.connections: 10
    min.insync.replicas: 2
brokers:
  - id: 9
    configs:
      max.connections: 5000
  - id: 10
    configs:
      max.connections: 5000
topics:
  - name: "007"
    partitions: 1
    replication_factor: 3
  - name: orders
    partitions: 6
    replication_factor: 2
    configs:
      cleanup.policy: compact,delete
      min.cleanable.dirty.ratio: 0.25
      retention.bytes: "9223372036854775807"
      retention.ms: 86400000
groups: []
users:
  - name: alice
  - name: bob
    mechanism: SCRAM-SHA-512
acls:
  - {principal: 'User:alice', topic: orders, allow: [read, describe-configs], deny: [write]}
  - {principal: 'User:alice', transactional_id: orders, allow: [two-phase-commit]}
  - {principal: 'User:bob', group: team-a., pattern: prefixed, host: "10.0.0.0/8", deny: [all]}
quotas:
  - ip: <default>
    limits:
      connection_creation_rate: 100
  - user: alice
    client_id: <default>
    limits:
      producer_byte_rate: 1048576
      request_percentage: 12.5
# End of the export.
`

// stateOf returns a cluster that matches a manifest.
func stateOf(m *Manifest) *State {
	s := NewState()
	s.Configs, s.ACLs, s.Quotas = m.Configs, m.ACLs, m.Quotas
	for name, t := range m.Topics {
		partitions := make([]Partition, min(max(t.Partitions, 1), 10))
		partitions[0].Replicas = make([]int32, max(t.ReplicationFactor, 1))
		s.Topics[name] = LiveTopic{Partitions: partitions}
	}
	for r := range m.Configs {
		if id, err := strconv.ParseInt(r.Name, 10, 32); err == nil && KindOf(r) == Brokers {
			s.Brokers[int32(id)] = Broker{}
		}
	}
	for name, u := range m.Users {
		if s.Users[name] = map[fsm.ScramMechanism]int32{fsm.ScramSHA256: 4096, fsm.ScramSHA512: 4096}; u.Mechanism != 0 {
			s.Users[name] = map[fsm.ScramMechanism]int32{u.Mechanism: 4096}
		}
	}
	return s
}

func export(t *testing.T, s *State) string {
	t.Helper()
	file, err := s.Export(Scope{Kinds: AllKinds}, nil).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return string(file)
}

func exampleState(t *testing.T) *State {
	t.Helper()
	m, err := load(example)
	if err != nil {
		t.Fatal(err)
	}
	return stateOf(m)
}

func TestExportIsSortedAndShort(t *testing.T) {
	if got := export(t, exampleState(t)); got != example {
		t.Errorf("got\n%s", got)
	}
}

func TestNoPartOfAnExportIsAccepted(t *testing.T) {
	topicsOnly, err := exampleState(t).Export(Scope{Kinds: []Kind{Topics}}, nil).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{example, string(topicsOnly), "\ufeff" + example} {
		for n := range len(file) - 1 {
			if _, err := load(file[:n]); err == nil {
				t.Fatalf("accepted:\n%s", file[:n])
			}
		}
	}
}

func TestExportOmitsWhatSkiffManagesAndNamesWhatItLacks(t *testing.T) {
	s := exampleState(t)
	s.Topics["__consumer_offsets"] = LiveTopic{Internal: true}
	s.Configs[fsm.TopicResource("__consumer_offsets")] = map[string]string{"cleanup.policy": "compact"}
	s.Configs[fsm.TopicResource("orders")]["leader.replication.throttled.replicas"] = "*"
	s.Brokers[1] = Broker{}
	s.Configs[fsm.BrokerResource("1")] = map[string]string{"leader.replication.throttled.rate": "5"}
	if got := export(t, s); got != example {
		t.Errorf("got\n%s", got)
	}
	s.Configs[fsm.BrokerResource("1")]["listener.name.ssl.ssl.keystore.password"] = "hunter2"
	s.Configs[fsm.GroupResource("queue")] = map[string]string{"share.session.timeout.ms": "50000"}
	s.ACLs[fsm.ACL{ResourceType: 2, ResourceName: "a", Principal: "User:a", Host: "example.com", Operation: 3}] = true
	s.Configs[fsm.BrokerResource("101")] = map[string]string{"max.connections": "5"}
	got := export(t, s)
	if _, err := load(got); err != nil || strings.Count(got, "\n# Left out: ") != 4 || strings.Contains(got, "hunter2") {
		t.Errorf("got %v\n%s", err, got)
	}
}

func TestOddNamesSurviveAndCannotControlATerminal(t *testing.T) {
	s := NewState()
	for _, name := range []string{
		"no", "null", "~", "1e3", "0x10", "1:30", "<<", "*", "a: b", "a #b",
		" a", "a ", "a,b", "a:", "- a", "'", `"`, `\u0041`, "a\nb", "\x1b[2J",
		"\u202eabc", "\u2028", "\u0085", "ü", "2026-01-01", firstLine, lastLine, strings.Repeat("long ", 100),
	} {
		s.Configs[fsm.GroupResource(name)] = map[string]string{"consumer.session.timeout.ms": "50000"}
		s.ACLs[fsm.ACL{ResourceType: 3, ResourceName: name, PatternType: Literal, Principal: "User:" +
			name, Host: "*", Operation: 3, Permission: Allow}] = true
		s.Quotas[fsm.QuotaEntity{
			ClientID: fsm.QuotaPart{Given: true, Name: name},
		}] = map[string]float64{"request_percentage": 1e-7}
		file := export(t, s)
		m, err := load(file)
		if err != nil || !reflect.DeepEqual([]any{m.Configs, m.ACLs, m.Quotas}, []any{s.Configs, s.ACLs, s.Quotas}) ||
			human.PrintableText(file) != file {
			t.Fatalf("%q: %v\n%s", name, err, file)
		}
	}
}

func TestAPrefixCoversOnlyWhatLiesWhollyInIt(t *testing.T) {
	m, err := load(`
groups: [{name: kafka-a.in}, {name: kafka}]
users: [{name: kafka-a.in}, {name: other}]
acls:
- {principal: 'User:in', topic: kafka-a., pattern: prefixed, allow: [read]}
- {principal: 'User:in', group: kafka-a.x, allow: [read]}
- {principal: 'User:kafka-a.', topic: kafka, pattern: prefixed, allow: [read]}
- {principal: 'User:kafka-a.', topic: '*', allow: [read]}
- {principal: 'User:kafka-a.', cluster: kafka-cluster, allow: [describe]}
quotas:
- {user: kafka-a.in}
- {user: kafka-a.in, client_id: kafka-a.in}
- {user: kafka-a., client_id: other}
- {user: <default>}
- {ip: 10.0.0.1}`)
	if err != nil {
		t.Fatal(err)
	}
	scope, _ := NewScope(nil, "kafka-")
	for object, at := range m.At {
		if want := strings.Contains(object.String(), "in"); scope.Covers(object) != want {
			t.Errorf("%s: %s: want %t", at, object, want)
		}
		if (Scope{Kinds: []Kind{Topics}}).Covers(object) || !(Scope{Kinds: AllKinds}).Covers(object) {
			t.Errorf("%s: %s: the kinds have no effect", at, object)
		}
	}
}

func TestSchemaAcceptsAnExportAndFindsTypos(t *testing.T) {
	data, err := Schema()
	if err != nil {
		t.Fatal(err)
	}
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(data))
	compiler := jsonschema.NewCompiler()
	if err != nil || compiler.AddResource("skiff.json", doc) != nil {
		t.Fatal(err)
	}
	compiled := compiler.MustCompile("skiff.json")
	for text, valid := range map[string]bool{
		example: true, "cluster: []\nas_of: 7\ntopics: [{name: a, id: b, state: absent}]": true,
		"users: [{name: a, password_file: b}, {name: b, password_env: B}]": true,
		"topic: []": false, "topics: [{partitions: 1}]": false, "topics: [{name: a, configs: {retention.mss: 1}}]": false,
		"acls: [{principal: a, allow: [fly]}]": false, "users: [{name: a, password: b}]": false,
	} {
		var value any
		if err := yaml.Unmarshal([]byte(text), &value); err != nil {
			t.Fatal(err)
		}
		if err := compiled.Validate(value); (err == nil) != valid {
			t.Errorf("%s\ngot %v, want valid=%t", text, err, valid)
		}
	}
}
