package e2e

import (
	"errors"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

func TestRecordsInPartitionsWithoutACommitAreNeverHidden(t *testing.T) {
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})
	createTopic(t, c, "payments", 2, 1)
	awaitVisible(t, c, "payments")
	if _, err := c.SkiffWithInput("a\nb\nc\n", "topic", "produce", "payments", "--partition", "1"); err != nil {
		t.Fatal(err)
	}
	const rest, note = "0 records, and 3 in 1 partition without a commit", "group g has partitions without a commit"
	for _, step := range [][2]string{
		{"group reset --create g payments-0 --to-latest", "payments"},
		{"group list", rest}, {"group describe g", rest},
		{"explain group g", rest}, {"doctor", note}, {"explain payments-1", note},
	} {
		harness.Eventually(t, patience, step[0]+" says "+step[1], func() error {
			out, err := c.Skiff(strings.Fields(step[0])...)
			if !strings.Contains(out, step[1]) || strings.Contains(out, "no record is waiting") {
				return errors.Join(errors.New(out), err)
			}
			return nil
		})
	}
}
