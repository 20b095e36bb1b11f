package torture

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/skiffmq/skiff/fsm"
)

// TestTransactionsSurviveBlackoutsWithoutFlushSettings is what `make long SUITE=txn-blackouts` runs. The checker
// excuses no loss. Its producers start again with their ids as soon as a broker responds.
func TestTransactionsSurviveBlackoutsWithoutFlushSettings(t *testing.T) {
	t.Parallel()
	cuts, random := cmp.Or(*blackouts, 2), rand.New(rand.NewPCG(*SeedFlag, 0))
	t.Logf("seed %d", *SeedFlag)
	o := Options{
		Seed: *SeedFlag, For: time.Duration(cuts) * time.Second, // For only sizes the disks
		Durable: true, Transactions: true, defaultTransactionTopics: true, controllers: 1, brokers: 3,
	}
	play(t, o, func(s *stage) {
		r, brokers := &room{stage: *s}, []string{"b1", "b2", "b3"}
		for range cuts {
			random.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
			r.must(r.transactions.AwaitProgress(t.Context()))
			r.must(r.disks[brokers[0]].Sync()) // as the kernel does at any time; this broker may then have the longest logs
			rest(t.Context(), time.Duration(random.Int64N(int64(time.Second))))
			r.cyclePower(brokers...)
		}
	})
}

// If a power cut removed the markers and kept the records, each producer's next marker would decide those records too.
func TestAPowerCutChangesNoOutcomeOfATransaction(t *testing.T) {
	t.Parallel()
	play(t, Options{Durable: true, controllers: 1, brokers: 3}, func(s *stage) {
		r := &room{stage: *s, ids: map[string]fsm.UUID{}}
		for _, topic := range []string{"one", "two", "x", "y"} {
			r.create(topic, []int32{1, 2, 3}, "min.insync.replicas=2")
		}
		endOne, endTwo := r.beginTransaction("one", "x"), r.beginTransaction("two", "x")
		for _, d := range r.disks {
			r.must(d.Sync())
		}
		endOne(kgo.TryAbort)
		endTwo(kgo.TryCommit)
		r.cyclePower("b1", "b2", "b3")
		r.beginTransaction("one", "y")(kgo.TryCommit)
		r.beginTransaction("two", "y")(kgo.TryAbort)
		for name, want := range map[string]string{"one": "y", "two": "x"} {
			if values, inputs := r.committedBy(name); values != want || inputs != want {
				t.Errorf("I25, I29: producer %s has the records %q and offsets in %q, want %q for both", name, values, inputs, want)
			}
		}
	})
}

// cyclePower cuts the power of brokers, and waits until they are in sync again.
func (r *room) cyclePower(brokers ...string) {
	r.t.Helper()
	r.expect("power cut", brokers)
	r.must(r.cutPower(r.t.Context(), brokers...))
	r.start(brokers...)
	r.must(r.awaitFullISR(r.t.Context()))
	r.must(await(r.t.Context(), "doctor finds no problem", func(context.Context) error {
		for _, name := range brokers { // groups can lose the records that they wrote outside transactions
			r.skiff("broker", "purge", "--data-dir", r.disks[name].Path(), "--given-up", "--yes")
		}
		_, err := r.cluster.Skiff("doctor")
		return err
	}))
}

// beginTransaction starts a producer with TV1, as librdkafka does. Its id, its topic and its group have the same name.
// It writes the name of the topic input, and adds an offset in that topic.
func (r *room) beginTransaction(name, input string) (end func(kgo.TransactionEndTry)) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	r.t.Cleanup(cancel)
	connect := func() *kgo.Client {
		client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.BootstrapServers()...),
			kgo.TransactionalID(name), kgo.MaxVersions(kversion.V3_7_0()))
		r.must(err)
		r.t.Cleanup(client.Close)
		return client
	}
	client := connect()
	r.must(client.BeginTransaction())
	record, err := client.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte(input)}).First()
	r.must(err)
	r.must(await(ctx, "add an offset", func(ctx context.Context) error {
		if err := kadm.NewClient(client).FindGroupCoordinators(ctx, name).Error(); err != nil {
			return err
		}
		add := kmsg.AddOffsetsToTxnRequest{
			TransactionalID: name, Group: name, ProducerID: record.ProducerID, ProducerEpoch: record.ProducerEpoch,
		}
		added, err := add.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		commit := kmsg.TxnOffsetCommitRequest{
			TransactionalID: name, Group: name, ProducerID: record.ProducerID,
			ProducerEpoch: record.ProducerEpoch, Generation: -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{
				{Topic: input, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
			},
		}
		committed, err := commit.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(cmp.Or(added.ErrorCode, committed.Topics[0].Partitions[0].ErrorCode))
	}))
	return func(outcome kgo.TransactionEndTry) {
		r.must(client.EndTransaction(ctx, outcome))
		_, _, err := connect().ProducerID(ctx) // a new epoch waits for the markers, and the coordinator never repeats them
		r.must(err)
	}
}

// committedBy returns what counts of the transactions of beginTransaction: the values, and the topics that have an
// offset.
func (r *room) committedBy(name string) (values, inputs string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.BootstrapServers()...),
		kgo.ConsumeTopics(name), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	r.must(err)
	defer client.Close()
	r.must(client.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte(".")}).FirstErr())
	for !strings.HasSuffix(values, ".") {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			r.must(fmt.Errorf("read %s after %q: %w", name, values, err))
		}
		fetches.EachRecord(func(record *kgo.Record) { values += string(record.Value) })
	}
	offsets, err := kadm.NewClient(client).FetchOffsets(ctx, name)
	r.must(cmp.Or(err, offsets.Error()))
	return strings.TrimSuffix(values, "."), strings.Join(slices.Sorted(slices.Values(offsets.Partitions().Topics())), "")
}
