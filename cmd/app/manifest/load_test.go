package manifest

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

func load(text string) (*Manifest, error) { return Load([]string{"-"}, strings.NewReader(text)) }

var wrongFiles = []struct{ text, want string }{
	{"", "stdin:1: the input is empty"},
	{"# nothing\n---\n", "stdin:1: the input is empty"},
	{"\xff\xfe#\x00", "stdin:1: the input is not UTF-8"},
	{"{}", "stdin:1: the document lists nothing"},
	{"skiff: no controller is active", `stdin:1: unknown key "skiff"`},
	{"just text", "stdin:1: expected lines of the form key: value"},
	{"topics: []\n\tacls: []", "stdin:2: found"},
	{"topics: []\ntopic: []", `stdin:2: unknown key "topic"`},
	{"topics: []\ntopics: []", `stdin:2: the key "topics" appears twice, first on line 1`},
	{"topics: []\nacls:\n", "stdin:2: expected a list; write [] for an empty one"},
	{"topics:\n- name: a\n  partition: 3", `stdin:3: unknown key "partition"`},
	{"topics:\n- name: a\n- name: a", "stdin:3: topic a is listed twice, first at stdin:2"},
	{"topics:\n- name: a\n---\ntopics:\n- {name: a, state: absent}", "stdin:5: topic a is listed twice"},
	{"topics:\n- partitions: 3", "stdin:2: the key name is missing"},
	{"topics:\n- name: ''", "stdin:2: name is empty"},
	{"topics:\n- name: a/b", "stdin:2: topic name"},
	{"topics:\n- name: __consumer_offsets", "stdin:2: __consumer_offsets is an internal topic"},
	{"topics:\n- name: a\n  partitions: 0", `stdin:3: partitions is "0"`},
	{"topics:\n- name: a\n  replication_factor: 65539", "stdin:3: replication_factor is"},
	{"topics:\n- name: a\n  state: deleted", `stdin:3: state is "deleted"`},
	{"topics:\n- name: a\n  id: 7", `stdin:3: "7" is not a topic id`},
	{"topics:\n- name: a\n  configs:\n", "stdin:3: expected lines of the form key: value; write {} for none"},
	{"topics:\n- name: a\n  configs:\n    retention.mss: 1", "stdin:4: topic a: \"retention.mss\" is not a topic configuration; did you mean retention.ms?"},
	{"topics:\n- name: a\n  configs:\n    retention.ms: 7d", "stdin:4: topic a: retention.ms="},
	{"topics:\n- name: a\n  configs:\n    retention.ms:", "stdin:4: expected a single value"},
	{"topics:\n- name: a\n  configs:\n    retention.ms: !env 5", "stdin:4: YAML tags"},
	{"topics:\n- name: a\n  configs:\n    retention.ms: 1\n    retention.ms: 2", "stdin:5: the key \"retention.ms\" appears twice"},
	{"topics:\n- name: a\n  configs: {leader.replication.throttled.replicas: '*'}", "belongs to moves of replicas"},
	{"topics:\n- name: a\n  configs: {min.compaction.lag.ms: 9, max.compaction.lag.ms: 1}", "stdin:2: topic a: min.compaction.lag.ms=9 is above"},
	{"cluster: {configs: {retention.ms: 1}}", "the broker config is called log.retention.ms"},
	{"cluster: {configs: {}}\n---\ncluster: {configs: {}}", "stdin:3: cluster is listed twice"},
	{"brokers:\n- configs: {}", "stdin:2: the key id is missing"},
	{"brokers:\n- id: 1\n- id: 01", "stdin:3: broker 1 is listed twice"},
	{"scope: {kinds: [topics, acls]}\ntopics: []", "stdin:1: the scope has the kind acls, but the file has no such section"},
	{"scope: {prefix: a}\ntopics: []", "stdin:1: the scope needs a list of kinds"},
	{"scope: {kinds: [acl]}\nacls: []", `stdin:1: "acl" is not a kind`},
	{"scope: {kinds: [acls], prefix: ''}\nacls: []", "stdin:1: prefix is empty"},
	{"scope:\n  kinds: [acls]\n  prefix:\nacls: []", "stdin:3: expected a single value"},
	{"scope: {kinds: [cluster], prefix: a}\ncluster: []", "a scope with a prefix cannot have the kind cluster"},
	{"acls:\n- {principal: alice, topic: a, allow: [read]}", "stdin:2: invalid ACL"},
	{"acls:\n- {principal: 'User:a', topic: a, host: example.com, allow: [read]}", "the host must be an IP address"},
	{"acls:\n- {principal: 'User:a', cluster: true, allow: [alter]}", "must be kafka-cluster"},
	{"acls:\n- {principal: 'User:a', topic: a, group: a, allow: [read]}", "stdin:2: an ACL needs exactly one of"},
	{"acls:\n- {principal: 'User:a', topic: a}", "stdin:2: an ACL needs a list of operations"},
	{"acls:\n- {principal: 'User:a', topic: a, allow: [any]}", `stdin:2: "any" is not an operation`},
	{"acls:\n- {principal: 'User:a', topic: a, allow: [read]}\n- {principal: 'User:a', topic: a, allow: [write, read]}", "stdin:3: allow User:a from * to read topic literal a is listed twice"},
	{"quotas:\n- limits: {}", "stdin:2: invalid quota"},
	{"quotas:\n- {user: a, limits: {producer_rate: 1}}", `stdin:2: unknown key "producer_rate"`},
	{"quotas:\n- {user: a, limits: {producer_byte_rate: NaN}}", "expected a number above 0"},
	{"quotas:\n- user: a\n- user: a", "stdin:3: user a is listed twice"},
	{"users:\n- {name: a, password: secret}", `stdin:2: unknown key "password"`},
	{"users:\n- {name: a, password_env: A, password_file: a}", "expected only one"},
	{"topics:\n- &a {name: a, <<: *a}", "stdin:2: this mapping is merged into another"},
}

func TestAWrongFileGetsOneErrorWithItsLine(t *testing.T) {
	for _, c := range wrongFiles {
		if _, err := load(c.text); exit.CodeOf(err) != exit.CodeUsage || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c.text, err, c.want)
		}
	}
}

func TestValuesStayAsTheyAreWritten(t *testing.T) {
	m, err := load(`
topics:
- name: 007
  configs: &shared {retention.ms: 8.64e+07, retention.bytes: 9223372036854775807, preallocate: true}
- name: no
  configs: {retention.ms: -1, <<: *shared, cleanup.policy: ""}`)
	if err != nil {
		t.Fatal(err)
	}
	want := map[fsm.ConfigResource]map[string]string{
		fsm.TopicResource("007"): {
			"retention.ms": "86400000", "retention.bytes": "9223372036854775807", "preallocate": "true",
		},
		fsm.TopicResource("no"): {
			"retention.ms": "-1", "retention.bytes": "9223372036854775807", "preallocate": "true", "cleanup.policy": "",
		},
	}
	if !reflect.DeepEqual(m.Configs, want) {
		t.Errorf("got %v", m.Configs)
	}
}

func TestADirectoryIsReadWithAllItsLevels(t *testing.T) {
	dir, elsewhere := t.TempDir(), t.TempDir()
	write := func(path, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expectError := func(want string) {
		t.Helper()
		if _, err := Load([]string{dir}, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	write(dir+"/README.md", "text")
	expectError("has no file that ends in .yaml or .yml")
	write(dir+"/a.yaml", "topics: [{name: a}]")
	write(dir+"/..data/a.yaml", "topics: [{name: a}]")
	write(dir+"/b/b.yml", "users: [{name: b, password_file: secret}]")
	write(elsewhere+"/c.yaml", "topics: [{name: c}]")
	if err := os.Symlink(elsewhere, dir+"/c"); err != nil {
		t.Fatal(err)
	}
	m, err := Load([]string{dir}, nil)
	if err != nil || len(m.Topics) != 2 || m.Users["b"].PasswordFile != dir+"/b/secret" {
		t.Fatalf("got %+v and %v", m, err)
	}
	write(dir+"/d.yaml", "\ntopics: [{name: a}]")
	expectError(dir + "/d.yaml:2: topic a is listed twice, first at " + dir + "/a.yaml:1")
	write(dir+"/d.yaml", "")
	expectError(dir + "/d.yaml:1: the input is empty")
	if err := os.Symlink(dir, dir+"/a"); err != nil {
		t.Fatal(err)
	}
	expectError("a loop of symbolic links")
}

func TestAliasesCannotMultiplyTheInput(t *testing.T) {
	text := "cluster:\n  configs: &a\n"
	for i := range 50 {
		text += fmt.Sprintf("    listener.name.l%d.max.connections: 1\n", i)
	}
	text += "brokers: [{id: 1, configs: *a}, {id: 2, configs: *a}]"
	p := &parser{m: newManifest(), bytesLeft: inputBytesMax, nodesLeft: 300}
	if err := p.open("-", strings.NewReader(text)); !strings.Contains(fmt.Sprint(err), "keys and list items") {
		t.Errorf("got %v", err)
	}
}

// FuzzLoad checks that the export of every valid file is valid, and describes the same objects.
func FuzzLoad(f *testing.F) {
	f.Add(example)
	for _, c := range wrongFiles {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		first, err := load(text)
		if err != nil {
			return
		}
		file := export(t, stateOf(first))
		second, err := load(file)
		if err != nil {
			t.Fatalf("%v\n%s", err, file)
		}
		if again := export(t, stateOf(second)); again != file || !reflect.DeepEqual(first.ACLs, second.ACLs) {
			t.Errorf("the exports differ:\n%s\n%s", file, again)
		}
	})
}
