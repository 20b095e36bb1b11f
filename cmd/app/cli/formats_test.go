package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"gopkg.in/yaml.v3"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/profile"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/quorum"
)

// These tests run every command that has -o, once with JSON and once with YAML. In their lines, $F is the format, so
// that both runs can create or delete something.

// localLines need no cluster. The test imitates `skiff up` for the commands of node.
var localLines = []string{
	"version", "config print brokerd", "config print quorumd",
	"node list", "node kill b1", "node stop b1", "node pause b1", "node resume b1", "node restart b1 --wait 0",
	"node isolate b1", "node heal b1",
	"pki create --out $F --name prod --controllers 101@c1", "pki show --out $F", "pki renew --out $F --all",
	"pki new-ca --out $F", "profile list", "profile show prod",
}

// clusterLines run in this order. A line in brackets names a step of the test that prepares the next lines.
var clusterLines = []string{
	"quorum init --voters 101@c1:9093", "quorum status", "quorum awaiting", "quorum confirm", "quorum replace 101",
	"quorum apply --voters 101@c1:9093", "quorum transfer --to 101",
	"topic create $F --dry-run", "topic create $F", "topic produce $F", "topic trim $F --before 1 --yes", "topic list",
	"topic alter $F --partitions 5 --config retention.ms=99999 --dry-run",
	"topic alter $F --partitions 5 --config retention.ms=99999", "topic describe $F",
	"config set topic $F retention.ms=1000 --dry-run", "config get topic $F", "config unset topic $F retention.ms",
	"[commit offsets]", "group reset $F orders --to-earliest", "group list", "group describe $F",
	"explain group $F", "group delete $F --yes",
	"topic delete $F --dry-run", "topic delete $F --yes",
	"[await strays]", "topic undelete --list", "topic undelete $F",
	"quota set user $F producer_byte_rate=1", "quota list", "quota unset user $F producer_byte_rate",
	"user set $F", "user list", "token create --owner User:$F",
	"[find a token]", "token list", "token renew $TOKEN",
	"token expire $TOKEN --in 1h",
	"acl add --allow-principal User:$F --operation read --topic $F", "acl list",
	"security review", "acl remove --allow-principal User:$F --operation read --topic $F", "user delete $F",
	"[write a file]", "apply -f quota.yaml --dry-run",
	"pki deny User:$F", "pki denied", "pki allow User:$F",
	"security review --before 1h --reset --yes",
	"feature list", "feature upgrade eligible.leader.replicas.version=1 --dry-run",
	"feature downgrade eligible.leader.replicas.version=0 --dry-run",
	"balance status", "balance apply", "reassign plan", "reassign apply -", "reassign list", "reassign cancel --all",
	"elect --preferred", "elect --awaiting --now",
	"mirror check", "mirror sync --acls --quotas --dry-run",
	"mirror create $F --topics $F-source --groups none", "mirror alter $F --rate 1MiB", "[await the copies]",
	"mirror status", "mirror verify $F", "mirror promote $F .* --dry-run", "mirror promote $F .*",
	"mirror promote $F .* --source-lost", "mirror delete $F",
	"doctor", "explain orders", "history", "debug bundle $F.tar.gz",
	"snapshot save $F.snapshot", "snapshot inspect $F.snapshot --topics --brokers", "snapshot top $F.snapshot",
	"snapshot verify $F.snapshot", "snapshot diff $F.snapshot $F.snapshot",
	"[begin]", "txn list", "txn describe lost", "[lose the transaction]", "txn hanging",
	"txn abort orders-0 --start-offset 0 --dry-run", "txn commit orders-0 --start-offset 0 --dry-run",
	"broker list", "broker describe 1", "broker wait 1", "broker drain 1 --dry-run", "broker fence 1 --dry-run",
	"broker resume 1", "broker remove 9",
	"[stop the broker]", "broker purge --data-dir $BROKER", "broker adopt --data-dir $BROKER --dry-run",
	"broker unregister 1 --dry-run",
	"[start nodes]", "quorum add 102@c2:9093", "quorum add 103@c3:9093", "quorum remove 109",
	"quorum set-address 101@c1:9093 --dry-run",
	"[stop a node]", "quorum rejoin --data-dir $QUORUM --dry-run",
	"snapshot restore $F.snapshot --voters 104@c4:9093 --dry-run",
	"[lose the majority]", "quorum recover --voters 101@c1:9093 --lost 102,103 --dry-run",
}

// withoutResult are the commands with -o that have no single result. The first two print one line of JSON for each
// record, and refuse YAML.
var withoutResult = []string{"topic consume", "log dump", "console", "export"}

func TestEveryCommandWithFormatsIsTried(t *testing.T) {
	root, tried := Command(), map[*cobra.Command]bool{}
	for _, line := range slices.Concat(localLines, clusterLines, withoutResult) {
		cmd, _, _ := root.Find(strings.Fields(line))
		tried[cmd] = true
	}
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Flag("output") != nil && !cmd.HasSubCommands() && !tried[cmd] {
			t.Errorf("add a line for %s to localLines or clusterLines", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root)
}

func TestLocalCommandsPrintOneValue(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(profile.FileVariable, "profiles.yaml")
	skiff(t, "profile", "create", "prod", "--controllers", "c1:9093")
	data, err := os.MkdirTemp("", "up") //nolint:usetesting // the path of t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(data)
	t.Setenv("SKIFF_DATA", data)
	listener, err := net.Listen("unix", filepath.Join(data, "up.sock"))
	if err != nil {
		t.Fatal(err)
	}
	up := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node := `{"name": "b1", "pid": 7, "addresses": ["b1:9092"]}`
		if r.Method == http.MethodGet {
			node = "[" + node + "]"
		}
		fmt.Fprint(w, node)
	})}
	defer up.Close()
	go up.Serve(listener) //nolint:errcheck // it returns when the test closes it
	for _, line := range localLines {
		expectOneValue(t, &tool{}, line)
	}
}

func TestClusterCommandsPrintOneValue(t *testing.T) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		old := newSource(t, access.Settings{})
		old.on(old.from, "topic create json-source yaml-source")
		t.Setenv("SKIFF_SOURCE_CONFIG", old.file)
		c := brokerdtest.NewWith(t, 1, 1, func(cfg *brokerd.Config) {
			old.connect(cfg)
			cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas = 1, 1
			cfg.OffsetsTopic.Partitions, cfg.OffsetsTopic.Replicas = 1, 1
			cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true}
		}, func(cfg *quorum.Config) { cfg.Defaults.Tokens.SecretKey = "secret" })
		c.CreateTopic("orders", 1, 1, nil)
		k, q, broker := toolOf(c.Quorum), c.Quorum, c.Broker(1)
		k.dial = old.dial(k.dial)
		values := []string{"$BROKER", broker.Dir}
		steps := map[string]func(){
			"[commit offsets]": func() {
				groups := groupCluster{t: t, admin: kadm.NewClient(c.Client())}
				groups.commit("json", "orders", 0, 0)
				groups.commit("yaml", "orders", 0, 0)
			},
			"[write a file]":     func() { writeText(t, "quota.yaml", "quotas: [{user: a, limits: {request_percentage: 5}}]") },
			"[await the copies]": func() { time.Sleep(10 * time.Second) },
			"[await strays]":     func() { time.Sleep(10 * time.Second) },
			"[find a token]": func() {
				id := regexp.MustCompile(`"id": "(.*)"`).FindStringSubmatch(k.output(t, "token list -o json"))
				values = append(values, "$TOKEN", id[1])
			},
			"[begin]": func() { begin(t, c, "lost", 0) },
			"[lose the transaction]": func() {
				c.Crash(broker)
				damageCoordinator(t, c, "lost", nil)
				c.Start(broker)
				c.AwaitReady()
				time.Sleep(15 * time.Second)
			},
			"[stop the broker]": func() { c.Crash(broker); time.Sleep(15 * time.Second) },
			"[start nodes]":     func() { q.Add(102); q.Add(103); q.Add(104) },
			"[stop a node]": func() {
				q.Crash(q.Nodes[2])
				values = append(values, "$QUORUM", q.Nodes[2].Dir)
			},
			"[lose the majority]": func() {
				q.Crash(q.Nodes[1])
				time.Sleep(time.Minute)
			},
		}
		for _, line := range clusterLines {
			if prepare := steps[line]; prepare != nil {
				prepare()
			} else {
				expectOneValue(t, k, strings.NewReplacer(values...).Replace(line))
			}
		}
	})
}

// expectOneValue runs a line in both formats. It compares the names and the types of the fields, because the values of
// two runs can differ. The input of the command is an empty reassignment plan, which is also a record and a password.
func expectOneValue(t *testing.T, k *tool, line string) {
	t.Helper()
	fields := map[string][]string{}
	for _, format := range []string{"json", "yaml"} {
		var stdout, stderr strings.Builder
		cmd := k.command(strings.ReplaceAll(line, "$F", format))
		cmd.SetArgs([]string{"-o", format})
		cmd.SetIn(strings.NewReader("[]\n"))
		cmd.SetOut(&stdout)
		cmd.SetErr(&stderr)
		failure := cmd.ExecuteContext(t.Context())
		var err error
		if fields[format], err = fieldsOf(format, stdout.String()); err != nil {
			t.Errorf("%s -o %s: %v\n%s%s%v", line, format, err, &stdout, &stderr, failure)
			return
		}
	}
	if !slices.Equal(fields["json"], fields["yaml"]) {
		t.Errorf("%s: the fields differ\njson %q\nyaml %q", line, fields["json"], fields["yaml"])
	}
}

// fieldsOf returns the sorted paths and types of all fields. It fails unless text is one object or one list.
func fieldsOf(format, text string) (fields []string, _ error) {
	var decoder interface{ Decode(any) error } = json.NewDecoder(strings.NewReader(text))
	if format == "yaml" {
		decoder = yaml.NewDecoder(strings.NewReader(text))
	}
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	if err := decoder.Decode(new(any)); !errors.Is(err, io.EOF) {
		return nil, errors.New("there is more than one value")
	}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch v := value.(type) {
		case map[string]any:
			for name, field := range v {
				walk(path+"."+name, field)
			}
		case []any:
			for _, element := range v {
				walk(path+"[]", element)
			}
		case int:
			value = float64(v) // as in JSON
		}
		fields = append(fields, fmt.Sprintf("%s %T", path, value))
	}
	walk("", value)
	if kind := fmt.Sprintf("%T", value); !strings.Contains(kind, "[") {
		return nil, fmt.Errorf("want an object or a list, got %s", kind)
	}
	slices.Sort(fields)
	return slices.Compact(fields), nil
}

func TestFormatCheckFindsPlantedFaults(t *testing.T) {
	for text, format := range map[string]string{
		"[]\n[]\n": "json", "done\n{}\n": "json", "null\n": "json", "": "json",
		"a: 1\n---\na: 1\n": "yaml", "a: 1\na: 1\n": "yaml", "started 1 move\n": "yaml",
	} {
		if fields, err := fieldsOf(format, text); err == nil {
			t.Errorf("%q is accepted as %s with the fields %q", text, format, fields)
		}
	}
	fromJSON, _ := fieldsOf("json", `{"mode": "auto", "running": 0}`)
	if fromText, _ := fieldsOf("yaml", "mode: auto\nrunning: 0 reassignments\n"); slices.Equal(fromJSON, fromText) {
		t.Errorf("a text has the fields of the JSON output: %q", fromText)
	}
}
