package e2e

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

// Clients that arrive before the second broker create both internal topics with one replica.
func TestInternalTopicsGrowWithTheCluster(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Set: []string{"balance.mode=off"}})
	createTopic(t, cluster, "early", 1, 1)
	admin := adminClient(t, cluster.BootstrapServers()...)
	var offsets kadm.Offsets
	offsets.AddOffset("early", 0, 77, -1)
	harness.Eventually(t, patience, "the early group commits", func() error { return admin.CommitAllOffsets(ctx, "early", offsets) })
	transact := newTransactor(t, cluster.BootstrapServers())
	must(transact(ctx, "early"))
	if out, err := cluster.Skiff("doctor"); err != nil || strings.Contains(out, fsm.TransactionsTopic) {
		t.Errorf("doctor reports a single broker (%v):\n%s", err, out)
	}

	later := []string{harness.FreeAddress(t), harness.FreeAddress(t)}
	for i, address := range later {
		cmd := exec.Command(harness.Binary(t), "brokerd", "--node-id", fmt.Sprint(i+2),
			"--data-dir", t.TempDir(), "--listeners", "PLAINTEXT://"+address,
			"--admin", "127.0.0.1:0", "--set", "controller.quorum.bootstrap.servers="+cluster.Controllers()[0])
		harness.StartProcess(t, cmd, "").AwaitLine(t, "ready for clients")
	}
	createTopic(t, cluster, "t", 1, 3)
	for _, topic := range []string{fsm.OffsetsTopic, fsm.TransactionsTopic} {
		harness.Eventually(t, patience, topic+" has three replicas in sync", func() error {
			must(errors.Join(transact(ctx, "t"), admin.CommitAllOffsets(ctx, "early", offsets)))
			detail, err := topicDetail(ctx, admin, topic)
			for _, p := range detail.Partitions {
				if len(p.ISR) != 3 {
					return fmt.Errorf("partition %d has the ISR %v", p.Partition, p.ISR)
				}
			}
			return err
		})
	}
	if out, err := cluster.Skiff("topic", "describe", fsm.TransactionsTopic); err != nil ||
		!strings.Contains(out, "min.insync.replicas=2") {
		t.Errorf("want min.insync.replicas=2 (%v):\n%s", err, out)
	}

	cluster.Kill("b1")
	checkCoordinatorsServe(ctx, t, later)
}

// checkCoordinatorsServe retries with new clients, because franz-go can keep a dead coordinator in its cache.
func checkCoordinatorsServe(ctx context.Context, t *testing.T, later []string) {
	t.Helper()
	harness.Eventually(t, patience, "the early group has its offset", func() error {
		got, err := committed(ctx, adminClient(t, later...), "early", "early")
		if err == nil && got[0] != 77 {
			err = fmt.Errorf("it has %v", got)
		}
		return err
	})
	var members []*kgo.Client
	for group := range 6 {
		member, err := kgo.NewClient(kgo.SeedBrokers(later...),
			kgo.ConsumerGroup(fmt.Sprint("g", group)), kgo.ConsumeTopics("t"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(member.Close)
		members = append(members, member)
	}
	for _, member := range members {
		harness.Eventually(t, patience, "a group reads", func() error { return member.PollFetches(ctx).Err() })
	}
	harness.Eventually(t, patience, "a transaction commits", func() error { return newTransactor(t, later)(ctx, "t") })
}

// newTransactor returns a function that commits a transaction of one record.
func newTransactor(t *testing.T, seeds []string) func(ctx context.Context, topic string) error {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...),
		kgo.TransactionalID("early"), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return func(ctx context.Context, topic string) error {
		return errors.Join(client.BeginTransaction(),
			client.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(), client.EndTransaction(ctx, kgo.TryCommit))
	}
}
