package scripts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm/access"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// varying matches the output that differs between runs.
var varying = regexp.MustCompile(
	`(TopicId: |Cluster ID: |ClusterId: +|"directoryId": "|HighWatermark: +|\tEpoch: |LeaderEpoch: +|CreateTime:)[\w-]+`)

// shell runs scripts in a directory of their own, which is also their root.
type shell struct {
	t *testing.T
	Process
}

// run returns the output of a command line, with standard error and the exit code. A word like NAME=value before the
// program is a variable, @b is the bootstrap server, and @dir the directory.
func (s shell) run(line, input string) string {
	p := s.Process
	p.Args = strings.Fields(strings.NewReplacer("@b", "--bootstrap-server b1:9092", "@dir", s.root).Replace(line))
	for strings.Contains(p.Args[0], "=") {
		p.Environ, p.Args = append(p.Environ, p.Args[0]), p.Args[1:]
	}
	var out, errs strings.Builder
	p.Stdin, p.Stdout, p.Stderr = strings.NewReader(input), &out, &errs
	p.start = func(environ []string) error {
		for _, variable := range environ {
			fmt.Fprintf(&out, "%q\n", variable)
		}
		return nil
	}
	code, found := Run(s.t.Context(), p)
	if !found {
		s.t.Fatalf("there is no script %s", p.Args[0])
	}
	for line := range strings.Lines(errs.String()) {
		out.WriteString("stderr: " + line)
	}
	if code != 0 {
		fmt.Fprintf(&out, "exit %d\n", code)
	}
	return strings.ReplaceAll(out.String(), s.root, "@dir")
}

// directive handles "run", which has a command line and its input, and "write NAME".
func (s shell) directive(t *testing.T, d *datadriven.TestData) string {
	if d.Cmd == "write" {
		path := filepath.Join(s.root, d.CmdArgs[0].Key)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(d.Input), 0o600); err != nil {
			t.Fatal(err)
		}
		return ""
	}
	line, input, _ := strings.Cut(d.Input, "\n")
	var out strings.Builder
	for line := range strings.Lines(varying.ReplaceAllString(s.run(line, input), "$1*")) {
		if !d.HasArg("only") ||
			slices.ContainsFunc(d.CmdArgs[0].Vals, func(word string) bool { return strings.Contains(line, word) }) {
			out.WriteString(strings.TrimRight("| "+line, " \n") + "\n") // the bar keeps empty lines
		}
	}
	return out.String()
}

func withCluster(t *testing.T, brokers int, test func(*testing.T, shell, *brokerdtest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
			cfg.Access = access.Settings{Enabled: true, SuperUsers: []string{"User:ANONYMOUS"}}
			cfg.OffsetsTopic.Partitions, cfg.OffsetsTopic.Replicas = 1, 1
		})
		test(t, shell{t, Process{dial: c.Quorum.Net.Host("tool").Dial, root: t.TempDir()}}, c)
		time.Sleep(time.Second) // a producer's input may be waiting
	})
}

// The formats in testdata follow Kafka 4.4.0, except as docs/reference/image-programs.md lists.
func TestScripts(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		withCluster(t, 1, func(t *testing.T, s shell, _ *brokerdtest.Cluster) { datadriven.RunTest(t, path, s.directive) })
	})
}

func TestScriptsWaitForBrokersThatAreStarting(t *testing.T) {
	withCluster(t, 2, func(t *testing.T, s shell, c *brokerdtest.Cluster) {
		for _, b := range c.Brokers {
			c.Crash(b)
		}
		if out := s.run("kafka-topics @b --list",
			""); !strings.Contains(out, "Timed out waiting for b1:9092 after 1m0s") || !strings.HasSuffix(out, "exit 1\n") {
			t.Errorf("without a broker: %s", out)
		}
		if out := s.run("nc -z b1 9092", ""); out != "exit 1\n" {
			t.Errorf("nc without a broker: %s", out)
		}
		lines := []string{
			"kafka-topics @b --create --topic t --replication-factor 2",
			"cub kafka-ready -b b1:9092 2 40", "dub wait b2 9092 40",
		}
		results := make(chan string, len(lines))
		for _, line := range lines {
			go func() { results <- s.run(line, "") }()
		}
		time.Sleep(20 * time.Second)
		c.Start(c.Brokers[0])
		time.Sleep(5 * time.Second)
		c.Start(c.Brokers[1])
		for range lines {
			if out := <-results; strings.Contains(out, "exit") {
				t.Error(out)
			}
		}
	})
}

// Health checks use --under-replicated-partitions, and must not fail whenever the balancer works.
func TestAMovingPartitionIsNotUnderReplicated(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s shell, c *brokerdtest.Cluster) {
		s.run("kafka-topics @b --create --topic t --replica-assignment 1:2,1:3", "")
		c.Crash(c.Broker(3))
		c.AwaitISR("t", 1, 1)
		moves := []*controllerv1.Reassignment{{Topic: "t", Replicas: &metadatav1.BrokerIDs{Ids: []int32{3, 1}}}}
		_, err := c.Controller().AlterReassignments(t.Context(), &controllerv1.AlterReassignmentsRequest{Partitions: moves})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if out := s.run("kafka-topics @b --describe",
			""); !strings.Contains(out, "ReplicationFactor: 2") || !strings.Contains(out, "Replicas: 3,1,2") {
			t.Errorf("want two replicas and a running move:\n%s", out)
		}
		if out := s.run("kafka-topics @b --describe --under-replicated-partitions",
			""); strings.Contains(out, "Partition: 0") || !strings.Contains(out, "Partition: 1") {
			t.Errorf("want only partition 1:\n%s", out)
		}
	})
}

// The broker advertises b1, which this client cannot reach.
func TestScriptsUseTheBootstrapAddressOfTheOnlyBroker(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, s shell, _ *brokerdtest.Cluster) {
		dial := s.dial
		s.dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != "kafka:9092" {
				return nil, errors.New("no such host")
			}
			return dial(ctx, "b1:9092")
		}
		out := s.run("kafka-topics --bootstrap-server kafka:9092 --create --topic t", "")
		if !strings.HasPrefix(out, "Created topic t.") ||
			!strings.Contains(out, "b1:9092 is unreachable") || strings.Contains(out, "exit") {
			t.Error(out)
		}
	})
}

func TestRandomUUIDIsNoOption(t *testing.T) {
	valid := regexp.MustCompile(`^\w[\w-]{21}$`)
	for range 1000 {
		if id := randomUUID(); !valid.MatchString(id) {
			t.Fatal(id)
		}
	}
}

func TestImageLinksEveryScript(t *testing.T) {
	source, err := os.ReadFile("../../../../packaging/release/imagefiles.go")
	if err != nil {
		t.Fatal(err)
	}
	linked := strings.Fields(strings.Split(string(source), "kafkaScripts = `")[1])
	for name := range scripts {
		short := strings.TrimPrefix(name, "kafka-")
		if !slices.Contains(linked, short) && !slices.Contains(linked, short+"`") &&
			!strings.Contains(string(source), `"usr/bin/`+name+`"`) {
			t.Errorf("the image has no link for %s", name)
		}
	}
}
