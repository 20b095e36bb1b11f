package programs

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/test/harness"
)

// The copier is the program of Kafka's system tests. It is killed once, and so is each broker.
func TestTransactionalMessageCopierCopiesEachRecordOnce(t *testing.T) {
	libs := installed(t, "java")
	c := start(t)
	c.createTopics("out")
	if _, err := c.Skiff("topic", "create", "in", "--partitions", "1"); err != nil {
		t.Fatal(err)
	}
	const step = 1000
	input := numbers(0, 4*step)
	c.produce("in", input)
	copier := func(timeoutMs string) *harness.Process {
		return java(t, libs, "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", c.servers(),
			"--input-topic", "in", "--input-partition", "0", "--output-topic", "out", "--consumer-group", "copier",
			"--transactional-id", "copier", "--transaction-size", "20",
			"--transaction-timeout", timeoutMs, "--enable-random-aborts")
	}
	// A copier reads its position before it calls initTransactions. If the killed one has offsets in an open transaction,
	// the next one waits for the timeout of that transaction. It exits after 60 s, so that timeout must be shorter.
	first := copier("15000")
	c.awaitRecords("out", true, 1)
	first.Kill()
	second := copier("60000")
	for i := range 3 {
		c.awaitRecords("out", true, i*step/2+step/2)
		c.bounce(i)
	}
	c.awaitExactlyOnce("out", input)
	if code := second.Wait(t); code != 0 {
		t.Errorf("the copier exited with %d", code)
	}
	c.awaitExactlyOnce("out", input)
	c.awaitRecords("out", false, len(input)+1) // some transactions were aborted
}

// Two Java consumers share a topic with the protocol of KIP-848. One leaves, and the other takes over.
func TestJavaConsumersUseTheConsumerProtocol(t *testing.T) {
	libs := installed(t, "java")
	c := start(t)
	c.createTopics("in")
	consumer := func() *harness.Process {
		return java(t, libs, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", c.servers(),
			"--topic", "in", "--group", "readers", "--from-beginning", "--consumer-property", "group.protocol=consumer")
	}
	first, second := consumer(), consumer()
	c.awaitMembers("readers", 2)
	printed := func(want []string) {
		harness.Eventually(t, patience, "each record is printed once", func() error {
			lines := strings.Split(first.Output()+second.Output(), "\n")
			return exactlyOnce(slices.DeleteFunc(lines, func(l string) bool { return l == "" || l[0] < '0' || l[0] > '9' }), want)
		})
	}
	c.produce("in", numbers(0, 30))
	printed(numbers(0, 30))
	first.Stop(t, syscall.SIGTERM)
	c.produce("in", numbers(30, 60))
	printed(numbers(0, 60))
}

// awaitMembers waits until a group of KIP-848 is stable with n members.
func (c *cluster) awaitMembers(group string, n int) {
	c.t.Helper()
	harness.Eventually(c.t, patience, fmt.Sprintf("group %s has %d members", group, n), func() error {
		groups, err := kadm.NewClient(c.client).DescribeConsumerGroups(c.t.Context(), group)
		if g := groups[group]; err == nil && (g.State != "Stable" || len(g.Members) != n) {
			return fmt.Errorf("it is %s with %d members: %w", g.State, len(g.Members), g.Err)
		}
		return err
	})
}

// Each count of a word appears exactly once in the output, while brokers and the application restart. The application
// then loses its state directory, and rebuilds it from the changelog.
func TestKafkaStreamsCountsExactlyOnce(t *testing.T) {
	needSlow(t)
	libs := jars(t, "streams")
	c := start(t)
	c.createTopics("lines", "counts")
	app := java(t, libs, "testdata/streams/WordCount.java", c.servers(), t.TempDir())
	const rounds, lines = 5, 3000
	var want []string
	for round := range rounds {
		c.produce("lines", slices.Repeat([]string{"a b c d"}, lines))
		c.awaitRecords("counts", false, len(want)+1)
		if round == 2 {
			app.Kill()
			app = java(t, libs, "testdata/streams/WordCount.java", c.servers(), t.TempDir())
		} else {
			c.bounce(round)
		}
		for _, n := range numbers(round*lines+1, (round+1)*lines+1) {
			want = append(want, "a="+n, "b="+n, "c="+n, "d="+n)
		}
		c.awaitExactlyOnce("counts", want)
	}
	harness.Eventually(t, patience, "the repartition topic is purged", func() error {
		c.produce("lines", []string{"tick"}) // Streams purges only after a commit
		starts, err := kadm.NewClient(c.client).ListStartOffsets(t.Context(), "count-words-repartition")
		purged := int64(0)
		starts.Each(func(o kadm.ListedOffset) { purged += o.Offset })
		if err == nil && purged < int64(len(want)) {
			return fmt.Errorf("%d of %d records are deleted", purged, len(want))
		}
		return err
	})
}

// The job fails after a checkpoint and before the commit of that checkpoint's transaction. Its next attempt commits
// with the producer id and epoch from the checkpoint.
func TestFlinkCommitsAfterARestart(t *testing.T) {
	needSlow(t)
	libs, classes := jars(t, "flink"), t.TempDir()
	compile := exec.CommandContext(t.Context(), "javac", "-cp", libs+"/*", "-d", classes, "testdata/flink/Numbers.java")
	if output, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	c := start(t)
	c.createTopics("numbers")
	job := run(t, exec.Command("java", "-XX:TieredStopAtLevel=1", "--add-opens=java.base/java.util=ALL-UNNAMED",
		"-cp", classes+":"+libs+"/*", "Numbers", c.servers(), t.TempDir(), "5000"))
	job.AwaitLine(t, "restored the checkpoint whose transaction is open")
	if code := job.Wait(t); code != 0 {
		t.Fatalf("the job exited with %d", code)
	}
	c.awaitExactlyOnce("numbers", numbers(0, 5000))
}
