package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/test/harness"
)

const day = 24 * time.Hour

// write produces n records of one key and age.
func write(t *testing.T, c *harness.Cluster, topic string, n int, age time.Duration, opts ...kgo.Opt) {
	t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.BootstrapServers()...),
		kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	list := make([]*kgo.Record, n)
	for i := range list {
		list[i] = &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().Add(-age)}
	}
	if err := client.ProduceSync(t.Context(), list...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// prints checks the exit code and the output of a command. A text that starts with ! must be absent.
func prints(t *testing.T, c *harness.Cluster, command string, code int, texts ...string) string {
	t.Helper()
	out, got := run(t, patience, append(strings.Fields(command), "--data", c.Dir(), "--timeout", "60s")...)
	if t.Logf("skiff %s\n%s", command, out); got != code {
		t.Fatalf("exit code %d, want %d", got, code)
	}
	out = strings.Join(strings.Fields(out), " ")
	for _, want := range texts {
		if text, absent := strings.CutPrefix(want, "!"); strings.Contains(out, text) == absent {
			t.Errorf("skiff %s: want %q", command, want)
		}
	}
	return out
}

// awaitLogged waits for a line in the log of any node.
func awaitLogged(t *testing.T, c *harness.Cluster, text string) {
	t.Helper()
	harness.Eventually(t, patience, "the deletion is logged", func() error {
		for _, n := range c.Nodes() {
			if log, err := os.ReadFile(n.Log); err != nil || strings.Contains(strings.ReplaceAll(string(log), `"`, ""), text) {
				return err
			}
		}
		return fmt.Errorf("no log has %q", text)
	})
}

// loseQuorumAfterRaisingRetention returns a cluster whose topics audit and clicks have records that only the brokers'
// metadata keeps, and the command that restores the older snapshot. That snapshot lacks the topic late. The quorum nodes
// are down, and their directories are empty.
func loseQuorumAfterRaisingRetention(t *testing.T, o harness.Options) (c *harness.Cluster, command string) {
	t.Helper()
	o.Set = []string{"log.retention.check.interval.ms=100"} // the default is five minutes
	c = harness.Start(t, o)
	topics := []string{"audit", "clicks"}
	for _, topic := range topics {
		skiff(t, c, "topic", "create", topic, "--partitions", "1", "--config", "retention.ms=86400000")
	}
	file := filepath.Join(c.Dir(), "s.snapshot")
	save(t, c, file)
	skiff(t, c, "topic", "create", "late", "--partitions", "1")
	write(t, c, "late", 100, 0)
	for _, topic := range topics {
		skiff(t, c, "topic", "alter", topic, "--config", "retention.ms=-1")
		c.AwaitAgreement(patience)
		write(t, c, topic, 1000, 3*day)
	}
	destroyQuorum(t, c)
	return c, "snapshot restore " + file + " --replace --voters " + voters(c)
}

func wantWholeAudit(t *testing.T, c *harness.Cluster) {
	t.Helper()
	if n := strings.Count(skiff(t, c, "topic", "consume", "audit"), "\n"); n != 1000 {
		t.Errorf("topic audit has %d records, want 1000", n)
	}
}

func TestRestoreNamesTheWayWithoutLoss(t *testing.T) {
	c, command := loseQuorumAfterRaisingRetention(t, harness.Options{})
	brokers := []string{"b1", "b2", "b3"}
	for _, name := range brokers {
		c.Kill(name)
	}
	startEmpty(t, c) // after the kills, because a running broker would report its metadata to the new voters
	const warning = "their disks may have newer metadata"
	prints(t, c, command+" --dry-run", 0, warning, "skiff quorum recover --voters")
	prints(t, c, command, 0, warning, "restart the new voters with empty directories", "skiff quorum recover --voters")
	if err := os.RemoveAll(filepath.Join(c.Dir(), "destroyed")); err != nil {
		t.Fatal(err)
	}
	destroyQuorum(t, c)
	startEmpty(t, c)
	for _, name := range brokers {
		c.StartNode(name)
	}
	harness.Eventually(t, patience, "the brokers report to the empty voters", func() error {
		_, err := c.Skiff("quorum", "recover", "--voters", voters(c), "--dry-run")
		return err
	})

	prints(t, c, command+" --dry-run", exit.CodeRefused, "newer metadata")
	out := prints(t, c, command, exit.CodeRefused, "newer metadata", "--yes-go-back")
	printed := regexp.MustCompile("`skiff (quorum recover .*?)`").FindStringSubmatch(out)
	if printed == nil {
		t.Fatal("the refusal has no command")
	}
	prints(t, c, printed[1], 0)
	prints(t, c, "quorum awaiting --wait", 0)
	c.AwaitAgreement(patience)
	prints(t, c, "quorum confirm", 0, "!topic audit", "!topic late")
	wantWholeAudit(t, c)
}

func TestRetentionCanBeRaisedBeforeTheConfirmation(t *testing.T) {
	c, command := loseQuorumAfterRaisingRetention(t, harness.Options{Controllers: 1, Brokers: 1})
	startEmpty(t, c)
	prints(t, c, command+" --yes-go-back --dry-run", 0, "newer metadata is dropped: broker 1 has offset",
		"!could not be asked")
	prints(t, c, command+" --yes-go-back", 0, "quorum confirm --dry-run")
	prints(t, c, "quorum awaiting --wait", 0)
	c.AwaitAgreement(patience)
	const cut = ": retention.ms=86400000 (1d) deletes about 1,000 of 1,000 records"
	const late = "topic late is not in the restored metadata: brokers delete these records 24 hours after the confirmation"
	harness.Eventually(t, patience, "the broker reports its stray", func() error {
		if list := skiff(t, c, "topic", "undelete", "--list"); !strings.Contains(list, "late") {
			return fmt.Errorf("the list is %q", list)
		}
		return nil
	})
	prints(t, c, "quorum confirm --dry-run", 0, "topic audit"+cut, "topic clicks"+cut, late)
	prints(t, c, "topic alter audit --config retention.ms=-1", 0)
	out := prints(t, c, "quorum confirm", 0, "!topic audit", "topic clicks"+cut, late)
	prints(t, c, regexp.MustCompile(`topic undelete --id [\w-]+`).FindString(out), 0)
	prints(t, c, "quorum awaiting --wait", 0)
	c.AwaitAgreement(patience)
	if n := strings.Count(skiff(t, c, "topic", "consume", "late"), "\n"); n != 100 {
		t.Errorf("topic late has %d records, want 100", n)
	}
	awaitLogged(t, c, "partition=clicks-0 first_offset=0 last_offset=999 rule=retention.ms=86400000")
	wantWholeAudit(t, c)
}

func TestDryRunsAndLogsNameTheRecordsThatGo(t *testing.T) {
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 2, Set: []string{
		"log.retention.hours=48", "log.retention.check.interval.ms=100",
		"log.cleaner.backoff.ms=100", "log.stray.retention.ms=1",
	}})
	for topic, config := range map[string]string{
		"forever": "retention.ms=-1", "plain": "cleanup.policy=delete", "table": "cleanup.policy=compact",
	} {
		skiff(t, c, "topic", "create", topic, "--partitions", "1", "--replication-factor", "2", "--config", config)
		write(t, c, topic, 600, map[string]time.Duration{"forever": 3 * day, "plain": day, "table": 3 * day}[topic])
		write(t, c, topic, 400, time.Minute)
	}
	for command, want := range map[string][]string{
		"topic alter plain --config retention.ms=7":         {"topic plain: retention.ms=7 (7ms) deletes about 1,000 of 1,000 records"},
		"topic alter plain --config retention.bytes=0":      {"topic plain: retention.bytes=0 (0 B) deletes about 1,000 of"},
		"topic alter plain --config retention.ms=-1":        {"!undone"},
		"topic alter plain --config retention.ms=150000000": {"!undone"},
		"topic alter plain --config cleanup.policy=compact": {"topic plain becomes compacted"},
		"topic alter table --config cleanup.policy=delete":  {"topic table: retention.ms=172800000 (2d) deletes about 600 of"},
		"topic alter table --config delete.retention.ms=1":  {"topic table: compaction removes"},
		"config unset topic forever retention.ms":           {"topic forever: retention.ms=172800000 (2d) deletes about 600 of"},
		"config set cluster log.retention.ms=3600000": {
			"topic plain: retention.ms=3600000 (1h) deletes about 600 of", "!topic forever", "!topic table",
		},
		"config set broker 1 log.retention.ms=3600000": {"deletes about 600 of"},
		"config set broker 2 log.retention.ms=3600000": {"deletes about 600 of"},
	} {
		prints(t, c, command+" --dry-run", 0, want...)
	}

	prints(t, c, "topic trim plain --before 100", 0)
	awaitLogged(t, c, "partition=plain-0 first_offset=0 last_offset=99 rule=DeleteRecords request")
	awaitLogged(t, c, "partition=plain-0 first_offset=0 last_offset=99 rule=the leader has deleted them")
	prints(t, c, "topic alter plain --config retention.bytes=0", 0, "warning: topic plain", "900 of 900")
	awaitLogged(t, c, "partition=plain-0 first_offset=100 last_offset=999 rule=retention.bytes=0")
	prints(t, c, "topic delete forever", 0)
	prints(t, c, "topic alter table --config segment.ms=1", 0)
	c.AwaitAgreement(patience)
	write(t, c, "table", 1, 0) // closes the segment
	awaitLogged(t, c, "partition=table-0 first_offset=0 last_offset=999 rule=cleanup.policy=compact")
	prints(t, c, "topic delete plain", 0) // starts another purge, in case the first came within the millisecond
	awaitLogged(t, c, "partition=forever-0 first_offset=0 last_offset=999 rule=log.stray.retention.ms=1")

	c.Kill("b1")
	c.Kill("b2")
	prints(t, c, "topic alter table --config cleanup.policy=delete --dry-run",
		0, "in 1 partition that could not be counted")
}
