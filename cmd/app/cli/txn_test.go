package cli

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
)

// transactionCluster has the topic orders, and one partition of __transaction_state for each broker.
func transactionCluster(t *testing.T, brokers int, memory int64) *brokerdtest.Cluster {
	c := brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
		cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas, cfg.MemoryLimit = int32(brokers), 1, memory
		cfg.Access = access.Settings{Enabled: true, AllowIfNoACL: true}
	})
	c.CreateTopic("orders", 2, 1, nil)
	return c
}

// begin leaves a transaction open, with the id as the value of its record.
func begin(t *testing.T, c *brokerdtest.Cluster, id string, partition int32) *kgo.Client {
	t.Helper()
	cl := c.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition, Value: []byte(id)}).FirstErr()
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

func checkCommitted(t *testing.T, c *brokerdtest.Cluster, want ...string) {
	t.Helper()
	cl := c.Client(kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	var got []string
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("a consumer reads %q, want %q", got, want)
	}
}

// damageCoordinator appends a record to the only partition of __transaction_state on broker 1, which is stopped.
func damageCoordinator(t *testing.T, c *brokerdtest.Cluster, id string, value []byte) {
	t.Helper()
	topic, _ := c.Image().TopicByName(fsm.TransactionsTopic)
	paths, err := filepath.Glob(filepath.Join(c.Broker(1).Dir, "partitions", topic.ID().String()+"-0", "*.log"))
	if err != nil || len(paths) != 1 {
		t.Fatalf("found the segments %q: %v", paths, err)
	}
	segment, err := os.ReadFile(paths[0])
	if err != nil {
		t.Fatal(err)
	}
	key := (&kmsg.TxnMetadataKey{TransactionalID: id}).AppendTo(nil)
	batch, err := recordbatch.Build([]recordbatch.Record{{TimestampMs: time.Now().UnixMilli(), Key: key, Value: value}},
		recordbatch.BuildOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for last := range recordbatch.Split(segment) {
		h, err := recordbatch.Parse(last)
		if err != nil {
			t.Fatal(err)
		}
		binary.BigEndian.PutUint64(batch, uint64(h.LastOffset()+1))
		copy(batch[12:16], last[12:16]) // the leader epoch
	}
	if err := os.WriteFile(paths[0], append(segment, batch...), 0o600); err != nil {
		t.Fatal(err)
	}
}

// runAdvice runs the command that doctor prints with this verb.
func runAdvice(t *testing.T, c *brokerdtest.Cluster, verb, more string, text string) {
	t.Helper()
	k := toolOf(c.Quorum)
	report := k.output(t, "doctor -o wide")
	args := regexp.MustCompile("`skiff txn " + verb + " ([^`]+)`").FindStringSubmatch(report)
	if args == nil {
		t.Fatalf("doctor does not name `skiff txn %s`: %q", verb, report)
	}
	expectExit(t, k.command("txn "+verb), args[1]+" --yes "+more, exit.CodeOK, text)
}

func TestDoctorNamesHangingTransactionsUntilTheyAreEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := transactionCluster(t, 1, 0)
		k := toolOf(c.Quorum)
		expectExit(t, k.command("txn describe"), "lost", exit.CodeFailed, "skiff txn list")
		if _, created := c.Image().TopicByName(fsm.TransactionsTopic); created {
			t.Errorf("describe has created %s", fsm.TransactionsTopic)
		}
		begin(t, c, "lost", 0)
		begin(t, c, "damaged", 1)
		live := begin(t, c, "live", 0)
		checkDoctor(t, c, "", "")
		expectExit(t, k.command("txn describe"), "live", exit.CodeOK, "orders-0")
		expectExit(t, k.command("txn list"), "--state ongoing,PREPAREABORT", exit.CodeOK, "live")
		expectExit(t, k.command("txn list"), "--state Open", exit.CodeUsage, `"Open" is not a state`)

		c.Crash(c.Broker(1))
		damageCoordinator(t, c, "lost", nil)
		damageCoordinator(t, c, "damaged", []byte("garbage"))
		c.Start(c.Broker(1))
		c.AwaitReady()
		checkDoctor(t, c, finding.Transaction, "hangs in orders-0 (and 1 more)",
			"of producer ", "is malformed: transactional_id=damaged")
		if out := expectExit(t, k.command("txn hanging"), "", exit.CodeOK,
			"Blocked"); strings.Count(out, "orders-") != 2 || strings.Contains(out, "live") {
			t.Errorf("want the two hanging transactions:\n%s", out)
		}
		expectExit(t, k.command("txn hanging"), "typo", exit.CodeFailed, "skiff topic list")
		expectExit(t, k.command("txn abort"), "orders-0", exit.CodeUsage, "--start-offset")
		expectExit(t, k.command("txn abort"), "orders-9 --start-offset 0 --yes",
			exit.CodeFailed, "orders-9: UNKNOWN_TOPIC_OR_PARTITION")
		expectExit(t, k.command("txn abort"), "orders-0 --start-offset 7 --yes", exit.CodeFailed, "no open transaction")
		expectExit(t, k.command("txn abort"), "orders-0 --start-offset 1 --yes",
			exit.CodeFailed, `state Ongoing, with the transactional id "live"`)
		if err := live.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
		runAdvice(t, c, "abort", "--dry-run", "nothing was changed")
		checkCommitted(t, c)

		runAdvice(t, c, "abort", "", "orders-0")
		checkCommitted(t, c, "live")
		checkDoctor(t, c, finding.Transaction, `(transactional id "damaged") hangs in orders-1`)
		runAdvice(t, c, "commit", "", "orders-1")
		checkCommitted(t, c, "damaged", "live")
		checkDoctor(t, c, finding.Refusal, "skiff txn list --state Blocked")
		expectExit(t, k.command("txn hanging"), "-o json", exit.CodeOK, "[]")
		if out := expectExit(t, k.command("txn list"), "--state Blocked -o json",
			exit.CodeOK, `"transactional_id": "damaged"`); strings.Contains(out, "live") {
			t.Errorf("want only the blocked id:\n%s", out)
		}
	})
}

// ListTransactions omits the ids of a coordinator that is down. Their transactions must not pass for hanging ones.
func TestTransactionOfAMissingCoordinatorIsNotEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := transactionCluster(t, 2, 0)
		begin(t, c, "t", 0)
		begin(t, c, "first", 1)
		coordinator, partition := c.Leader(fsm.TransactionsTopic, group.PartitionOf("t", 2)), 0
		if c.Leader("orders", 0) == coordinator {
			begin(t, c, "t", 1)
			partition = 1
		}
		args := fmt.Sprintf("orders-%d --start-offset %d --yes", partition, partition)
		k := toolOf(c.Quorum)
		expectExit(t, k.command("txn abort"), args, exit.CodeFailed, "does not hang")
		c.Crash(coordinator)
		time.Sleep(17 * time.Minute)
		expectExit(t, k.command("txn abort"), args, exit.CodeFailed, "cannot ask the transaction coordinator")
		checkDoctor(t, c, finding.NodeDown, "is fenced",
			"longer than transaction.max.timeout.ms", "cannot check whether old transactions hang")
	})
}

// ListTransactions also omits the ids that the user may not describe.
func TestTransactionOfAHiddenIDIsNotEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := transactionCluster(t, 1, 0)
		begin(t, c, "t", 0)
		acl := kadm.NewACLs().Allow("User:other").AllowHosts().TransactionalIDs("*").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
		if _, err := kadm.NewClient(c.Client()).CreateACLs(t.Context(), acl); err != nil {
			t.Fatal(err)
		}
		expectExit(t, toolOf(c.Quorum).command("txn abort"), "orders-0 --start-offset 0 --yes",
			exit.CodeFailed, "Describe on all transactional ids")
		checkDoctor(t, c, "", "", "cannot check whether old transactions hang")
	})
}

func TestDoctorSaysWhenTheMemoryForIDsIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := transactionCluster(t, 1, 32<<20)
		begin(t, c, "old", 0)
		broker, code := c.Client().Broker(1), int16(0)
		for i := 0; code == 0 && i < 1000; i++ {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = new(fmt.Sprintf("%030000d", i)), 1000
			resp, err := req.RequestWith(t.Context(), broker)
			if err != nil {
				t.Fatal(err)
			}
			code = resp.ErrorCode
		}
		if code != kerr.CoordinatorNotAvailable.Code {
			t.Errorf("a new id gets the error code %d", code)
		}
		checkDoctor(t, c, finding.Refusal, "transactional.id.expiration.ms")
		if err := begin(t, c, "old", 0).EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Errorf("an existing id cannot commit: %v", err)
		}
	})
}
