package programs

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
)

// Sarama speaks only the classic transaction protocol. Each transaction also commits an offset.
func TestSaramaCommitsAndAborts(t *testing.T) {
	c := start(t)
	c.createTopics("in", "out")
	producer, err := sarama.NewSyncProducer(c.BootstrapServers(), saramaConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	var want []string
	for i := range 10 {
		values := numbers(5*i, 5*i+5)
		if err := saramaTransaction(producer, values, int64(i), i%2 == 0); err != nil {
			t.Fatalf("transaction %d: %v", i, err)
		}
		if i%2 == 0 {
			want = append(want, values...)
		}
	}
	c.awaitRecords("out", false, 50)
	c.awaitExactlyOnce("out", want)
	c.awaitCommittedOffsets("readers", 8)
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Idempotent = true
	config.Producer.Transaction.ID = "sarama"
	config.Net.MaxOpenRequests = 1 // sarama requires this for an idempotent producer
	return config
}

func saramaTransaction(p sarama.SyncProducer, values []string, offset int64, commit bool) error {
	if err := p.BeginTxn(); err != nil {
		return err
	}
	for _, value := range values {
		if _, _, err := p.SendMessage(&sarama.ProducerMessage{Topic: "out", Value: sarama.StringEncoder(value)}); err != nil {
			return fmt.Errorf("send: %w", err)
		}
	}
	if err := p.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{"in": {{Offset: offset}}},
		"readers"); err != nil {
		return fmt.Errorf("add offsets: %w", err)
	}
	if commit {
		return p.CommitTxn()
	}
	return p.AbortTxn()
}

// These tests of franz-go copy records through chains of groups, with both group protocols, with and without
// transactions.
func TestFranzGoETLWhileBrokersAreKilled(t *testing.T) {
	needSlow(t)
	binary := t.TempDir() + "/kgo.test"
	if output, err := exec.CommandContext(t.Context(), "go", "test", "-c",
		"-o", binary, "github.com/twmb/franz-go/pkg/kgo").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	c := start(t)
	output := c.killWhileTesting(binary, "^(TestTxnEtl|TestGroupETL)$")
	if !strings.Contains(output, "--- PASS: TestTxnEtl/") || strings.Contains(output, "--- SKIP") {
		t.Errorf("some tests did not run:\n%s", output)
	}
	// franz-go reports a failed JoinGroup to the application if it cannot dial the coordinator, and the cluster has not
	// replaced that broker yet. The client then continues, but its tests fail at any reported error. No cluster can
	// prevent that, so such a test runs once more.
	for _, failed := range regexp.MustCompile(`--- FAIL: (\S+/\S+)`).FindAllStringSubmatch(output, -1) {
		t.Logf("%s could not dial a killed broker; running it again", failed[1])
		parent, name, _ := strings.Cut(failed[1], "/")
		again := c.killWhileTesting(binary, "^"+parent+"$/^"+strings.ReplaceAll(name, "/", "$/^")+"$")
		if !strings.Contains(again, "--- PASS: "+failed[1]+" ") {
			t.Errorf("%s failed twice", failed[1])
		}
	}
}

// killWhileTesting runs tests of franz-go, kills a broker every 20 s, and returns the output. It fails the test at any
// error except a failed dial.
func (c *cluster) killWhileTesting(binary, pattern string) string {
	c.t.Helper()
	cmd := exec.Command(binary, "-test.v", "-test.timeout", "20m", "-test.run", pattern)
	cmd.Env = append(os.Environ(), "KGO_SEEDS="+c.servers(), "KGO_LOG_LEVEL=none")
	tests := run(c.t, cmd)
	kills := 0
	for every := time.Tick(20 * time.Second); tests.Running(); {
		select {
		case <-every:
			c.bounce(kills)
			kills++
		case <-tests.Exited():
		}
	}
	output := tests.Output()
	c.t.Logf("%d tests passed while %d brokers were killed", strings.Count(output, "--- PASS"), kills)
	if tests.Wait(c.t) == 0 {
		return output
	}
	const dial = "unable to join group session: unable to dial"
	harmless := regexp.MustCompile("deleting |NOT DELETING|completed in |" + dial)
	for line := range strings.Lines(output) {
		if strings.Contains(line, "_test.go:") && !harmless.MatchString(line) {
			c.t.Fatal(line)
		}
	}
	if !strings.Contains(output, dial) || !strings.HasSuffix(output, "\nFAIL\n") {
		c.t.Fatal("the tests of franz-go failed")
	}
	return output
}
