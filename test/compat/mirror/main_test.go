package mirror

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/harness"
)

var jars = flag.String("jars", "", "directory with the jars of each testdata/NAME/pom.xml in NAME")

func TestMain(m *testing.M) {
	if os.Getenv(applicationVariable) == "" {
		os.Exit(harness.Main(m))
	} else if err := runApplication(strings.Split(os.Args[1], ","), os.Args[2], os.Args[3]); err != nil {
		report("", nil, err)
		os.Exit(1)
	}
}

// patience is the timeout for steps that take seconds on an idle machine.
const patience = 3 * time.Minute

// jarsOf returns the directory of the jars of testdata/NAME/pom.xml, or skips the test.
func jarsOf(t *testing.T, name string) string {
	t.Helper()
	if *jars == "" {
		t.Skip("run `make long SUITE=mirror`")
	}
	return filepath.Join(*jars, name)
}

// forEachKafka runs a test with the jars of each kind of Apache Kafka.
func forEachKafka(t *testing.T, test func(t *testing.T, jars string)) {
	t.Helper()
	for _, name := range []string{"kraft", "zookeeper"} {
		t.Run(name, func(t *testing.T) { test(t, jarsOf(t, name)) })
	}
}

// target is a Skiff cluster with mirrors.
type target struct {
	*harness.Cluster
	side
	// dir is mirror.config.dir.
	dir string
}

// startTarget starts Skiff with one quorum node.
func startTarget(t *testing.T, o harness.Options) *target {
	t.Helper()
	dir := t.TempDir()
	o.Controllers, o.Set = 1, append([]string{
		"mirror.config.dir=" + dir, "mirror.topics.interval.ms=500", "mirror.groups.interval.ms=500",
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0",
	}, o.Set...)
	c := harness.Start(t, o)
	return &target{Cluster: c, side: connect(t, c.BootstrapServers(), c.KafkaOptions()...), dir: dir}
}

// mirror creates a mirror of a source without security. Later commands of the test use that source.
func (c *target) mirror(t *testing.T, name string, source side, flags ...string) {
	t.Helper()
	t.Setenv("SKIFF_SOURCE_CONFIG", c.writeSource(t, name, "bootstrap.servers="+source.bootstrap()))
	c.skiff(t, append([]string{"mirror", "create", name}, flags...)...)
}

// writeSource replaces the file of a mirror, and returns its path.
func (c *target) writeSource(t *testing.T, name string, lines ...string) string {
	t.Helper()
	path := filepath.Join(c.dir, name+".properties")
	must(t, os.WriteFile(path+".new", []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	must(t, os.Rename(path+".new", path))
	return path
}

// skiff runs the tool, and returns its output.
func (c *target) skiff(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.Skiff(args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// metric returns the sum of the series that start with prefix, over all brokers.
func (c *target) metric(prefix string) (sum float64, _ error) {
	for _, n := range c.Nodes() {
		if n.Role != localcluster.Broker {
			continue
		}
		response, err := http.Get("http://" + n.Admin + "/metrics")
		if err != nil {
			return 0, err
		}
		text, err := io.ReadAll(response.Body)
		if response.Body.Close(); err != nil || response.StatusCode != http.StatusOK {
			return 0, fmt.Errorf("metrics of %s: %s: %w", n.Name, response.Status, err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.HasPrefix(line, prefix) {
				value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
				sum += value
			}
		}
	}
	return sum, nil
}

// awaitPartitions waits until a mirror has n partitions in a state.
func (c *target) awaitPartitions(t *testing.T, mirror, state string, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d partitions of %s are %s", n, mirror, state), func() error {
		got, err := c.metric(fmt.Sprintf("skiff_mirror_partitions{mirror=%q,state=%q}", mirror, state))
		if err == nil && int(got) != n {
			return fmt.Errorf("%v are", got)
		}
		return err
	})
}

// eventually is harness.Eventually for checks that are too expensive to run every few milliseconds.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	pace := time.NewTicker(200 * time.Millisecond)
	defer pace.Stop()
	harness.Eventually(t, patience, what, func() error {
		err := check()
		if err != nil {
			<-pace.C
		}
		return err
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// within returns a context for one step.
func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// run starts a program. The end of its output is shown if the test fails.
func run(t *testing.T, cmd *exec.Cmd) *harness.Process {
	t.Helper()
	p := harness.StartProcess(t, cmd, "")
	t.Cleanup(func() {
		if output := p.Output(); t.Failed() {
			t.Logf("the end of the output of %s:\n%s", cmd, output[max(0, len(output)-3000):])
		}
	})
	return p
}

// java returns the command for a source file, with the clients of the newest Kafka.
func java(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	options := []string{"-cp", jarsOf(t, "kraft") + "/*", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"}
	return exec.Command("java", slices.Concat(harness.CheapJVM, options, args)...)
}
