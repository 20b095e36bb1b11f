package restore

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/test/harness"
)

// A snapshot from the history is the one that a save at that moment wrote. Its restore beside running brokers is
// refused until the operator accepts what it drops, and it keeps the records that were written since.
func TestSnapshotOfAnEarlierMomentRestores(t *testing.T) {
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})
	skiff(t, c, "topic", "create", "audit", "--partitions", "1")
	write(t, c, "audit", 400, 0)
	then, file := filepath.Join(c.Dir(), "then.snapshot"), filepath.Join(c.Dir(), "past.snapshot")
	before := save(t, c, then)
	skiff(t, c, "topic", "create", "late", "--partitions", "1")
	write(t, c, "audit", 600, 0)
	skiff(t, c, "topic", "delete", "audit", "--yes")
	c.AwaitAgreement(patience)

	command := "snapshot save " + file + " --as-of "
	prints(t, c, command+"2100-01-01T00:00:00Z", exit.CodeUsage, "is in the future")
	prints(t, c, command+"1000000", exit.CodeFailed, "does not exist yet", "`skiff history`")
	prints(t, c, command+"24h", exit.CodeFailed, "before the cluster was created", "`skiff history`")
	prints(t, c, command+"1m --data-dir "+c.Node("b1").Data, exit.CodeUsage, "cannot be combined")
	if left, _ := filepath.Glob(file + "*"); len(left) > 0 {
		t.Errorf("the failed commands left %v", left)
	}
	want, err := os.ReadFile(then)
	if err != nil {
		t.Fatal(err)
	}
	lastChange := time.UnixMilli(before.LastBatchTimeMs()).UTC().Format(time.RFC3339Nano)
	for _, moment := range []string{lastChange, fmt.Sprint(before.AppliedOffset())} {
		prints(t, c, command+moment+" --overwrite", 0, fmt.Sprint("metadata offset ", before.AppliedOffset()))
		if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the snapshot as of %s differs from the one saved then: %v", moment, err)
		}
	}

	destroyQuorum(t, c)
	startEmpty(t, c)
	command = "snapshot restore " + file + " --replace --voters " + voters(c)
	harness.Eventually(t, patience, "the broker reports to the empty voter", func() error {
		_, err := c.Skiff("quorum", "recover", "--voters", voters(c), "--dry-run")
		return err
	})
	prints(t, c, command, exit.CodeRefused, "newer metadata", "--yes-go-back")
	prints(t, c, command+" --yes-go-back --dry-run", 0, "newer metadata is dropped")
	prints(t, c, command+" --yes-go-back", 0)
	prints(t, c, "quorum awaiting --wait", 0)
	c.AwaitAgreement(patience)
	wantWholeAudit(t, c)
	prints(t, c, "topic list", 0, "audit", "!late")
	prints(t, c, "snapshot save "+then+" --overwrite --as-of "+lastChange, exit.CodeFailed, "last restored")
}
