package restore

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// runbookFile holds the commands that these tests run.
const runbookFile = "../../../docs/operate/recovery.md"

// runbookChapter is the runbook. TestOperationsPage in test/e2e/operations runs the other chapters.
const runbookChapter = "Restore a snapshot"

// newShell returns a shell in which systemctl stops and starts the node $NODE of the cluster.
func newShell(t *testing.T, c *harness.Cluster) *harness.Shell {
	t.Helper()
	dir := harness.NewDir(t)
	s := harness.NewShell(t, dir)
	s.Export("SKIFF_DATA=" + filepath.Join(dir, "none"))
	s.Define("systemctl", "skiff node --data "+c.Dir()+" kill $NODE >/dev/null 2>&1 || true # it may be down already\n"+
		"test $1 = stop || skiff node --data "+c.Dir()+" restart $NODE")
	return s
}

// runBlock runs a block and logs it. It fails the test when any of its commands fails.
func runBlock(t *testing.T, s *harness.Shell, b harness.Block) {
	t.Helper()
	if b.Language != "sh" {
		t.Fatalf("only sh blocks can be run: %s", b)
	}
	out, _, err := s.Run(t.Context(), b.Text)
	if t.Logf("%s%s", b, out); err != nil {
		t.Fatal(err)
	}
}

// names returns the variables that the runbook's setup block exports.
func names(t *testing.T, blocks []harness.Block) []string {
	t.Helper()
	if blocks[0].Tag != "setup" {
		t.Fatalf("%s begins with the block %q", runbookFile, blocks[0].Tag)
	}
	var list []string
	for _, m := range regexp.MustCompile(`(?m)^export ([A-Z]+)=`).FindAllStringSubmatch(blocks[0].Text, -1) {
		list = append(list, m[1])
	}
	return list
}

// TestRunbook loses a quorum and follows the runbook to the letter.
func TestRunbook(t *testing.T) {
	blocks := harness.InChapter(t, runbookFile, runbookChapter)
	c := harness.Start(t, harness.Options{})
	skiff(t, c, "topic", "create", "orders", "--partitions", "3")
	s := newShell(t, c)
	file := filepath.Join(c.Dir(), "nightly.snapshot")
	before := save(t, c, file)
	skiff(t, c, "topic", "create", "newer", "--partitions", "1")
	skiff(t, c, "topic", "alter", "orders", "--partitions", "5")
	s.Export(variables(t, c, file, blocks)...)
	for _, n := range quorumNodes(c) { // the disaster
		c.Kill(n.Name)
	}
	for _, b := range blocks[1:] {
		switch b.Tag {
		case "":
			if strings.Contains(b.Text, "--replace") { // step 4 says how to go back on purpose, which step 8 needs
				if out, _, err := s.Run(t.Context(), b.Text); err == nil || !strings.Contains(out, "would drop newer metadata") {
					t.Fatalf("%swas not refused: %v\n%s", b, err, out)
				}
				b.Text = strings.Replace(b.Text, "--replace", "--replace --yes-go-back", 1)
			}
			runBlock(t, s, b)
		case "on every quorum node":
			for _, n := range quorumNodes(c) {
				s.Export("NODE="+n.Name, "DATA="+n.Data)
				runBlock(t, s, b)
			}
			s.Export("NODE=", "DATA="+dataElsewhere)
		case "drill":
			drill(t, b, file)
		default:
			t.Fatalf("%s:%d: unknown kind of block %q", runbookFile, b.Line, b.Tag)
		}
	}
	// partitions that were added again wait for their brokers
	skiff(t, c, "quorum", "awaiting", "--wait", "--timeout", patience.String())
	after := save(t, c, filepath.Join(c.Dir(), "after.snapshot"))
	for _, name := range []string{"orders", "newer"} {
		if _, ok := after.TopicByName(name); !ok {
			t.Errorf("topic %s is not there", name)
		}
	}
	if orders, _ := after.TopicByName("orders"); orders.NumPartitions() != 5 {
		t.Errorf("topic orders has %d partitions, not the 5 that it had", orders.NumPartitions())
	}
	if !after.Confirmed() || !after.Lineage().Descends(before.Lineage().ID) || after.NumAwaiting() > 0 {
		t.Errorf("lineage %v, confirmed %t, %d partitions wait", after.Lineage(), after.Confirmed(), after.NumAwaiting())
	}
}

// dataElsewhere is the value of $DATA in a block that does not run on a quorum node.
const dataElsewhere = "set-on-each-node"

// variables returns the runbook's variables as NAME=VALUE.
func variables(t *testing.T, c *harness.Cluster, file string, blocks []harness.Block) (set []string) {
	t.Helper()
	values := map[string]string{
		"VOTERS": voters(c), "CONTROLLERS": strings.Join(c.Controllers(), ","), "SNAPSHOT": file,
		"WITNESS": filepath.Join(c.Dir(), "c1.lost"), "DATA": dataElsewhere,
	}
	list := names(t, blocks)
	if len(list) != len(values) {
		t.Fatalf("the runbook sets %v", list)
	}
	for _, name := range list {
		if values[name] == "" {
			t.Fatalf("the runbook sets the unknown variable %s", name)
		}
		set = append(set, name+"="+values[name])
	}
	return set
}

// drill runs a block against empty nodes of another cluster.
func drill(t *testing.T, b harness.Block, file string) {
	t.Helper()
	c := harness.Start(t, harness.Options{NoBrokers: true, Controllers: 1})
	destroyQuorum(t, c)
	startEmpty(t, c)
	s := newShell(t, c)
	s.Export("VOTERS="+voters(c), "CONTROLLERS="+strings.Join(c.Controllers(), ","), "SNAPSHOT="+file)
	runBlock(t, s, b)
}
