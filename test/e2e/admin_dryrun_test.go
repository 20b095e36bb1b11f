package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// dryRun holds the fields of `--dry-run -o json` that the tests use.
type dryRun struct {
	MetadataOffset int64 `json:"metadata_offset"`
	Records        []json.RawMessage
	Partitions     []struct {
		Partition int32 `json:"partition_id"`
		After     struct{ Replicas []int32 }
	}
}

// dryRunMatches checks that a Kafka client creates exactly the topic that a dry run showed. A quorum node that
// registers in between changes the result, so the test retries in that case.
func dryRunMatches(t *testing.T, a *administration) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	admin := a.admin(t)
	attempt := 0
	a.eventually(t, "no other change happens between the dry run and the real request", func() error {
		attempt++
		name := fmt.Sprint("previewed-", attempt)
		view := dryRunCreate(t, a, name)
		before := a.AwaitAgreement(patience)
		createTopic(t, a.Cluster, name, 5, 3)
		awaitVisible(t, a.Cluster, name)
		after := a.AwaitAgreement(patience)
		const answer = 1 // a dry run omits the record that stores the response
		if before.MetadataOffset != view.MetadataOffset ||
			after.MetadataOffset != view.MetadataOffset+int64(len(view.Records))+answer {
			return fmt.Errorf("dry run at offset %d, created between offsets %d and %d",
				view.MetadataOffset, before.MetadataOffset, after.MetadataOffset)
		}
		detail, err := topicDetail(ctx, admin, name)
		if err != nil {
			return err
		}
		for _, p := range view.Partitions {
			if got := detail.Partitions[p.Partition].Replicas; !slices.Equal(got, p.After.Replicas) {
				t.Errorf("partition %d is on %v, but the dry run showed %v", p.Partition, got, p.After.Replicas)
			}
		}
		return nil
	})
	out, err := a.Skiff("topic", "delete", "previewed-1", "--dry-run")
	if err != nil || !strings.Contains(out, "cannot be undone") ||
		!strings.Contains(out, "topic previewed-1 and its 5 partitions are deleted") {
		t.Errorf("%v\n%s", err, out)
	}
	if _, err := topicDetail(ctx, admin, "previewed-1"); err != nil {
		t.Errorf("a dry run deleted the topic: %v", err)
	}
}

func dryRunCreate(t *testing.T, a *administration, name string) (view dryRun) {
	t.Helper()
	out, err := a.Skiff("topic", "create", name, "--partitions",
		"5", "--replication-factor", "3", "--dry-run", "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(out), &view); err != nil || len(view.Partitions) != 5 || len(view.Records) != 6 {
		t.Fatalf("%v\n%s", err, out)
	}
	return view
}

// planIsApplied moves all replicas off broker 4: plan, dry run, apply, and wait.
func planIsApplied(t *testing.T, a *administration) {
	ctx, admin := a.topic(t, "planned", 8)
	a.AwaitAgreement(patience) // any quorum node may be asked
	plan, err := a.Skiff("reassign", "plan", "--topic", "planned", "--exclude-broker", "4", "-o", "json")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(plan, `"reason": "broker 4 is being removed and has `) || !strings.Contains(plan, `"bytes": `) {
		t.Fatalf("the plan lacks reasons or bytes:\n%s", plan)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(file, []byte(plan), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := a.Skiff("reassign", "apply", file, "--dry-run"); err != nil || !strings.Contains(out, "adding") {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := a.Skiff("reassign", "apply", file); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	a.eventually(t, "broker 4 has no replica of the topic", func() error {
		detail, err := topicDetail(ctx, admin, "planned")
		if err != nil {
			return err
		}
		for _, p := range detail.Partitions {
			if slices.Contains(p.Replicas, 4) {
				return fmt.Errorf("partition %d is on %v", p.Partition, p.Replicas)
			}
		}
		return nil
	})
	for _, args := range [][]string{
		{"reassign", "list"}, {"elect", "--preferred"}, {"feature", "list"},
		{"config", "get", "topic", "planned"}, {"config", "get", "cluster"},
		{"config", "set", "topic", "planned", "retention.ms=1000", "--dry-run"},
		{"config", "set", "topic", "planned", "retention.ms=1000"},
		{"config", "unset", "topic", "planned", "retention.ms"},
		{"topic", "alter", "planned", "--partitions", "9", "--dry-run"},
		{"topic", "alter", "planned", "--partitions", "9", "--config", "segment.bytes=2000000"},
		{"feature", "upgrade", "eligible.leader.replicas.version=1", "--dry-run"},
	} {
		if out, err := a.Skiff(args...); err != nil {
			t.Errorf("skiff %v: %v\n%s", args, err, out)
		}
	}
}
