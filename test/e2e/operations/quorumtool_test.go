package operations

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

var (
	recordFrom = flag.String("record", "", "directory of a running Kafka cluster; see record.sh")
	recordVia  = flag.String("record-via", "broker", "the key of toolRoutes to record")
)

// toolRoute is one way in which the tool connects to a cluster.
type toolRoute struct {
	flags string
	// recording has Kafka's output for each of toolSteps.
	recording string
}

var toolRoutes = map[string]toolRoute{
	"broker":     {"--bootstrap-server <b1>", "testdata/kafka-4.1.1-quorum-tool.txt"},
	"controller": {"--bootstrap-controller <c2>", "testdata/kafka-4.1.1-quorum-tool-controller.txt"},
}

// unknownDirectory is a valid directory id that no node has.
const unknownDirectory = "unknown-directory-id-A"

// toolStep is one call of kafka-metadata-quorum.sh. In args, <c4.dir> stands for the directory id of c4.
type toolStep struct {
	name, args string
	// node describes the new voter for add-controller: its id, directory id and listener.
	node string
}

// toolSteps start with the voters 101 to 103 on c1 to c3. Node 104 runs on c4, and does not vote.
var toolSteps = []toolStep{
	{"add, dry run", "add-controller --dry-run", "104 <c4.dir> CONTROLLER://<c4>"},
	{"add with a wrong directory id", "add-controller", "104 " + unknownDirectory + " CONTROLLER://<c4>"},
	{"add a node that is not running", "add-controller", "105 " + unknownDirectory + " CONTROLLER://<closed>"},
	{"add a voter's id with another directory", "add-controller", "101 " + unknownDirectory + " CONTROLLER://<closed>"},
	{"remove a node that does not vote", "remove-controller -i 104 -d <c4.dir>", ""},
	{"status before the addition", "describe --status", ""},
	{"add", "add-controller", "104 <c4.dir> CONTROLLER://<c4>"},
	{"add again", "add-controller", "104 <c4.dir> CONTROLLER://<c4>"},
	{"add with another listener name", "add-controller", "104 <c4.dir> OTHER://<c4>"},
	{"remove, dry run", "remove-controller -i 104 -d <c4.dir> --dry-run", ""},
	{"remove an unknown id", "remove-controller -i 105 -d <c4.dir>", ""},
	{"remove with a wrong directory id", "remove-controller -i 104 -d <c1.dir>", ""},
	{"remove with the zero directory id", "remove-controller -i 104 -d AAAAAAAAAAAAAAAAAAAAAA", ""},
	{"status", "describe --status", ""},
	{"replication", "describe --replication", ""},
	{"replication for humans", "describe --replication --human-readable", ""},
	{"remove", "remove-controller -i 104 -d <c4.dir>", ""},
	{"remove again", "remove-controller -i 104 -d <c4.dir>", ""},
	{"status after the removal", "describe --status", ""},
}

// TestRecordQuorumTool writes the recording of one route. record.sh runs it.
func TestRecordQuorumTool(t *testing.T) {
	if *recordFrom == "" {
		t.Skip("needs Apache Kafka; run make record-kafka")
	}
	tool := newQuorumTool(t, *recordFrom, toolRoutes[*recordVia])
	tool.names["<b1.dir>"] = tool.find("b1/meta.properties", `directory.id=(.+)`)
	tool.names["<cluster>"] = tool.find("b1/meta.properties", `cluster.id=(.+)`)
	harness.Eventually(t, patience, "Kafka has two observers", func() error {
		if out := tool.run(toolStep{args: "describe --replication"}); strings.Count(out, "Observer") != 2 {
			return errors.New(out)
		}
		return nil
	})
	text := "Output of kafka-metadata-quorum.sh for Apache Kafka 4.1.1, written by record.sh. Ids and addresses are replaced with <names>.\n"
	for _, step := range toolSteps {
		text += "\n== " + step.name + "\n" + tool.run(step)
	}
	tool.must(os.WriteFile(tool.route.recording, []byte(text), 0o600))
}

// quorumTool runs kafka-metadata-quorum.sh on Kafka or Skiff.
type quorumTool struct {
	t     *testing.T
	route toolRoute
	// dir has the configuration NAME.properties and the data directory NAME of each node.
	dir string
	// names maps placeholders, such as <c1.dir>, to the values in this cluster.
	names map[string]string
}

func newQuorumTool(t *testing.T, dir string, route toolRoute) *quorumTool {
	q := &quorumTool{t: t, route: route, dir: dir, names: map[string]string{"<closed>": harness.FreeAddress(t)}}
	for _, name := range []string{"c1", "c2", "c3", "c4", "b1"} {
		q.names["<"+name+">"] = q.find(name+".properties", `listeners=\w+://(.+)`)
		if name != "b1" {
			q.names["<"+name+".dir>"] = q.find(name+"/meta.properties", `directory.id=(.+)`)
		}
	}
	return q
}

func (q *quorumTool) must(err error) {
	q.t.Helper()
	if err != nil {
		q.t.Fatal(err)
	}
}

// find returns the first group of a regular expression in a file of the cluster.
func (q *quorumTool) find(file, pattern string) string {
	text, err := os.ReadFile(filepath.Join(q.dir, file))
	q.must(err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if len(match) < 2 {
		q.t.Fatalf("%s does not match %s", file, pattern)
	}
	return string(match[1])
}

// javaNoise matches stack traces, which repeat the error, and the notes of the JVM and of the logging library.
var javaNoise = regexp.MustCompile(
	`(?m)^((\t|Caused by: |java\.util\.concurrent\.ExecutionException|Picked up |SLF4J).*)?\n`)

// run returns the output and the exit code of a step, with placeholders for ids and addresses.
func (q *quorumTool) run(step toolStep) string {
	args := []string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", filepath.Join(*kafkaTools, "*"),
		"org.apache.kafka.tools.MetadataQuorumCommand",
	}
	args = append(args, q.expand(q.route.flags)...)
	if node := q.expand(step.node); len(node) > 0 {
		args = append(args, "--command-config", q.writeNode(node[0], node[1], node[2]))
	}
	ctx, cancel := context.WithTimeout(q.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "java", append(args, q.expand(step.args)...)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() < 0 {
		q.t.Fatalf("%s: %v: %s", cmd, err, out)
	}
	text := javaNoise.ReplaceAllString(string(out), "")
	for name, value := range q.names {
		// One port can be a prefix of another.
		text = regexp.MustCompile(regexp.QuoteMeta(value)+`(\D)`).ReplaceAllString(text, name+"$1")
	}
	return fmt.Sprintf("%sexit code %d\n", text, cmd.ProcessState.ExitCode())
}

// expand replaces the placeholders in text, and splits it into words.
func (q *quorumTool) expand(text string) []string {
	for name, value := range q.names {
		text = strings.ReplaceAll(text, name, value)
	}
	return strings.Fields(text)
}

// writeNode writes the two files that add-controller reads, and returns the path of the configuration.
func (q *quorumTool) writeNode(id, directory, listener string) string {
	dir := q.t.TempDir()
	name, _, _ := strings.Cut(listener, "://")
	meta := fmt.Sprintf("version=1\ncluster.id=%s\nnode.id=%s\ndirectory.id=%s\n", q.names["<cluster>"], id, directory)
	config := fmt.Sprintf("process.roles=controller\nnode.id=%s\nmetadata.log.dir=%s\nlisteners=%s\ncontroller.listener.names=%s\n",
		id, dir, listener, name)
	path := filepath.Join(dir, "controller.properties")
	q.must(errors.Join(os.WriteFile(filepath.Join(dir, "meta.properties"), []byte(meta), 0o600),
		os.WriteFile(path, []byte(config), 0o600)))
	return path
}
