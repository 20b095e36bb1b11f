package mirror

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/skiffmq/skiff/test/harness"
)

// Kafka 2.8 answers OffsetFetch for one group at a time, and can store the format v1. Kafka 4 has KIP-848 groups.
func TestGroupsAndCheckOfKafka(t *testing.T) {
	forEachKafka(t, func(t *testing.T, jars string) {
		p := startPair(t, harness.KafkaOptions{Jars: jars, Secure: true}, harness.Options{Brokers: 1})
		p.old.create(t, "jobs", 1)
		p.old.produce(t, numbered("jobs", "job", 100))
		p.here.mirror(t, "old", p.old, "--topics", "jobs")
		p.manyGroupsAreCopied(t)
		p.syncWaitsForMembers(t)

		want := []string{"Kafka with KRaft, 1 broker, 1 topic, 1 partition", "2,001 groups", "1 SCRAM user"}
		if filepath.Base(jars) == "zookeeper" {
			p.old.create(t, "ancient", 1, "message.format.version=0.10.2", "segment.bytes=1000")
			p.old.produce(t, []*kgo.Record{{Topic: "ancient"}}, kgo.DisableIdempotentWrite())
			want = append(want[1:], "Kafka with ZooKeeper", "v0 or v1 is in 1 topic (ancient)", "segment.bytes is raised")
		}
		p.old.setPassword(t, "alice", "secret")
		eventually(t, "check has all findings", func() error {
			out, _ := p.here.Skiff("mirror", "check")
			for _, text := range want {
				if !strings.Contains(out, text) {
					return fmt.Errorf("it lacks %q:\n%s", text, out)
				}
			}
			return nil
		})
		p.here.skiff(t, "mirror", "sync", "--acls", "--quotas")
	})
}

func (p pair) manyGroupsAreCopied(t *testing.T) {
	const groups = 2000
	var commits errgroup.Group
	commits.SetLimit(16)
	for i := range groups {
		offsets := kadm.Offsets{}
		offsets.AddOffset("jobs", 0, int64(i%100), 0)
		commits.Go(func() error { return p.old.admin.CommitAllOffsets(within(t), fmt.Sprint("g", i), offsets) })
	}
	must(t, commits.Wait())
	for i := range groups {
		p.here.awaitOffset(t, fmt.Sprint("g", i), "jobs", int64(i%100))
	}
}

func (p pair) syncWaitsForMembers(t *testing.T) {
	member := p.old.client(t, kgo.ConsumerGroup("workers"), kgo.ConsumeTopics("jobs"), kgo.ServerSideBalancer())
	must(t, member.CommitRecords(within(t), member.PollRecords(within(t), 1).Records()...))
	if out, err := p.here.Skiff("mirror", "sync", "old", "--group", "workers", "--timeout", "5s"); err == nil ||
		!strings.Contains(out+err.Error(), "is not empty on the source") {
		t.Fatalf("sync of a group with a member: %v\n%s", err, out)
	}
	member.Close()
	p.here.skiff(t, "mirror", "sync", "old", "--group", "workers")
	p.here.awaitOffset(t, "workers", "jobs", 1)
}
