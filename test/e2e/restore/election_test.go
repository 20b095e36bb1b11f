package restore

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// Broker 2 has one record in the highest leader epoch. The others have since committed ten records of an earlier epoch.
func TestADeposedLeaderDoesNotWinAfterARestore(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 3})
	writeAlone := func(n int) { write(t, c, "t", n, 0, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite()) }
	awaitAll := func(when string) {
		harness.Eventually(t, patience, "a consumer reads all records "+when, func() error {
			out, err := c.Skiff("topic", "consume", "t")
			if n := strings.Count(out, "\n"); err == nil && n != 15 {
				return fmt.Errorf("got %d records, want 15", n)
			}
			return err
		})
	}
	skiff(t, c, "topic", "create", "t", "--partitions", "1",
		"--replication-factor", "3", "--config", "min.insync.replicas=2")
	write(t, c, "t", 5, 0)
	c.StopNode("b3")
	c.StopNode("b2")
	writeAlone(10)
	c.StopNode("b1")
	c.Restart("b2")
	writeAlone(1)
	c.StopNode("b2")
	c.Restart("b1")
	c.Restart("b3")
	awaitAll("before the restore")

	file := filepath.Join(t.TempDir(), "snapshot")
	save(t, c, file)
	destroyQuorum(t, c)
	startEmpty(t, c)
	restore(t, c, file, "--replace", "--yes-go-back")
	c.Restart("b2")
	prints(t, c, "quorum awaiting --wait", 0)
	c.AwaitAgreement(patience)
	awaitAll("after the restore")
}
