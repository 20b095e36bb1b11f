package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

var flipSeeds = flag.Int("flip-seeds", 3, "number of seeds of TestAFlippedBitInAnyFileLosesNothing")

// damageTest has one partition of records, and one of each coordinator. All have three replicas.
type damageTest struct {
	*harness.Cluster
	t     *testing.T
	admin *kadm.Client
	topic kadm.TopicID
	// values are the committed records, and offset is the committed offset of the group.
	values []string
	offset int64
}

func newDamageTest(t *testing.T, brokers int) *damageTest {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: brokers, Set: []string{
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
	}})
	d := &damageTest{Cluster: c, t: t, topic: createTopic(t, c, "t", 1, 3)}
	d.admin = kadm.NewClient(d.client())
	d.write()
	return d
}

func (d *damageTest) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *damageTest) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(d.BootstrapServers()...),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.DefaultProduceTopic("t"))...)
	d.must(err)
	d.t.Cleanup(client.Close)
	return client
}

// outcomes are the transactional ids. Each is named after the state in which its transactions end.
var outcomes = []string{"CompleteAbort", "CompleteCommit"}

// write aborts and commits a transaction, and commits an offset. The records are large enough for sendfile.
func (d *damageTest) write() {
	ctx, cancel := context.WithTimeout(d.t.Context(), patience)
	defer cancel()
	for _, id := range outcomes {
		producer, commit := d.client(kgo.TransactionalID(id)), id == "CompleteCommit"
		d.must(producer.BeginTransaction())
		for range 10 {
			value := fmt.Sprintf("%s %d.%s", id, len(d.values), strings.Repeat(" ", 5000))
			if d.must(producer.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()); commit {
				d.values = append(d.values, value)
			}
		}
		d.must(producer.EndTransaction(ctx, kgo.TransactionEndTry(commit)))
	}
	d.offset += 21
	harness.Eventually(d.t, patience, "the offset is committed", func() error {
		return d.admin.CommitAllOffsets(ctx, "g", kadm.OffsetsList{{Topic: "t", At: d.offset, LeaderEpoch: -1}}.Offsets())
	})
	d.awaitInSync()
}

func (d *damageTest) awaitInSync() {
	for _, topic := range []string{"t", "__consumer_offsets", "__transaction_state"} {
		harness.Eventually(d.t, patience, topic+" is in sync", func() error {
			if found, err := d.admin.ListTopicsWithInternal(d.t.Context(), topic); len(found[topic].Partitions[0].ISR) < 3 {
				return errors.Join(fmt.Errorf("got %+v", found[topic]), err)
			}
			return nil
		})
	}
}

// check reads everything back. It retries errors, but not wrong results.
func (d *damageTest) check() {
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	consumer := d.client(kgo.ConsumeTopics("t"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	var got []string
	for len(got) < len(d.values) && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, d.values) {
		d.t.Fatalf("read %.17q, want %.17q", got, d.values)
	}
	d.admin = kadm.NewClient(d.client()) // the old one has cached coordinators, and b1 may be down
	harness.Eventually(d.t, patience, "the group has its offset", func() error {
		offsets, err := d.admin.FetchOffsets(ctx, "g")
		if err = errors.Join(err, offsets.Error()); err == nil && offsets["t"][0].At != d.offset {
			d.t.Fatalf("the committed offset is %d, want %d", offsets["t"][0].At, d.offset)
		}
		return err
	})
	for _, id := range outcomes {
		harness.Eventually(d.t, patience, "the transaction has its outcome", func() error {
			if found, err := d.admin.DescribeTransactions(ctx, id); found[id].State != id {
				return errors.Join(fmt.Errorf("the state is %q, want %s", found[id].State, id), found[id].Err, err)
			}
			return nil
		})
	}
}

// edit overwrites one byte of a file. change returns its position and the bits to flip.
func (d *damageTest) edit(name string, change func(content []byte) (int, byte)) {
	content, err := os.ReadFile(name)
	d.must(err)
	at, bits := change(content)
	d.t.Logf("flipping %#x in byte %d of %d of %s", bits, at, len(content), name)
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	d.must(err)
	_, err = file.WriteAt([]byte{content[at] ^ bits}, int64(at))
	d.must(errors.Join(err, file.Close()))
}

func (d *damageTest) segment(node string, topic kadm.TopicID) string {
	return filepath.Join(d.Node(node).Data, "partitions", fsm.UUID(topic).String()+"-0", "00000000000000000000.log")
}

func (d *damageTest) damageRecord(node string, record int) {
	d.edit(d.segment(node, d.topic), func(b []byte) (int, byte) { return bytes.Index(b, []byte(d.values[record])), 1 })
}

func (d *damageTest) describe(topic string) kadm.TopicDetail {
	found, err := d.admin.ListTopicsWithInternal(d.t.Context(), topic)
	d.must(err)
	return found[topic]
}

func (d *damageTest) awaitEqual(brokers ...int32) {
	harness.Eventually(d.t, time.Minute, "the replicas are equal", func() error {
		var contents [][]byte
		for _, id := range brokers {
			content, err := os.ReadFile(d.segment(d.BrokerNode(id), d.topic))
			if contents = append(contents, content); err != nil || !bytes.Equal(content, contents[0]) {
				return errors.Join(fmt.Errorf("brokers %d and %d differ", brokers[0], id), err)
			}
		}
		return nil
	})
}

// crashAround kills all brokers. b1 goes last and returns first, so it leads whatever it may.
func (d *damageTest) crashAround(damage func()) (refused bool) {
	for _, node := range []string{"b3", "b2", "b1"} {
		d.Kill(node)
	}
	damage()
	d.StartNode("b1")
	harness.Eventually(d.t, patience, "b1 is ready or has refused to start", func() error {
		status, err := d.Status("b1")
		if refused = d.Node("b1").State == localcluster.Refused; refused || err == nil && status.Ready {
			return nil
		}
		return cmp.Or(err, errors.New("not ready"))
	})
	d.StartNode("b2")
	d.StartNode("b3")
	d.AwaitReady("b2")
	d.AwaitReady("b3")
	return refused
}

func TestABrokerThatHasCutItsLogIsNotElected(t *testing.T) {
	d := newDamageTest(t, 3)
	d.crashAround(func() { d.damageRecord("b1", 3) })
	d.check()
	d.awaitEqual(1, 2, 3)
}

// The log ends at a batch boundary, and no checkpoint is newer. So only the other logs can show the loss.
func TestALogThatHasLostWholeBatchesIsNotElected(t *testing.T) {
	d := newDamageTest(t, 3)
	segment := d.segment("b1", d.topic)
	before, err := os.Stat(segment)
	d.must(err)
	d.write()
	d.crashAround(func() {
		d.must(errors.Join(os.Truncate(segment, before.Size()),
			os.RemoveAll(filepath.Join(d.Node("b1").Data, "high-watermarks"))))
	})
	d.check()
	d.awaitEqual(1, 2, 3)
}

func TestACoordinatorDoesNotLoadADamagedOffset(t *testing.T) {
	d := newDamageTest(t, 3)
	d.StopNode("b1") // recovery does not read what a clean stop has flushed
	d.Restart("b1")
	d.awaitInSync()
	segment := d.segment("b1", d.describe("__consumer_offsets").ID)
	d.crashAround(func() {
		d.edit(segment, func(b []byte) (int, byte) {
			return bytes.LastIndex(b, binary.BigEndian.AppendUint64(nil, uint64(d.offset))) + 6, 1
		})
	})
	d.check()
}

func TestAConsumerGetsPastTwoDamagedReplicas(t *testing.T) {
	d := newDamageTest(t, 3)
	replicas := d.describe("t").Partitions[0].Replicas
	d.damageRecord(d.BrokerNode(replicas[0]), 1)
	d.damageRecord(d.BrokerNode(replicas[1]), 0)
	d.check()
	d.awaitEqual(replicas...)
}

func TestAMoveGetsPastADamagedLeader(t *testing.T) {
	d := newDamageTest(t, 4)
	r := d.describe("t").Partitions[0].Replicas
	d.damageRecord(d.BrokerNode(r[0]), 1)
	target := []int32{r[0], r[1], 1 + 2 + 3 + 4 - r[0] - r[1] - r[2]}
	moved, err := d.admin.AlterPartitionAssignments(d.t.Context(), kadm.AlterPartitionAssignmentsReq{"t": {0: target}})
	d.must(errors.Join(err, moved.Error()))
	d.awaitEqual(target...)
	d.check()
}

// files returns the files of b1 that are not empty and match a pattern. Their order does not depend on the topic ids.
func (d *damageTest) files(pattern string) (names []string) {
	keys := map[string]string{}
	d.must(filepath.WalkDir(d.Node("b1").Data, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if match, _ := filepath.Match(pattern, e.Name()); err == nil && match && info.Size() > 0 {
			names, keys[name] = append(names, name), fmt.Sprintf("%s %9d", e.Name(), info.Size())
		}
		return err
	}))
	slices.SortFunc(names, func(a, b string) int { return cmp.Compare(keys[a], keys[b]) })
	return names
}

func TestAFlippedBitInAnyFileLosesNothing(t *testing.T) {
	t.Parallel()
	for seed := range *flipSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d, random := newDamageTest(t, 3), rand.New(rand.NewPCG(uint64(seed), 0))
			if seed%3 > 0 { // adds indexes, snapshots, and records that recovery does not read
				d.StopNode("b1")
				d.Restart("b1")
				d.write()
			}
			refused := d.crashAround(func() {
				names := d.files([]string{"*.log", "*"}[seed%2])
				d.edit(names[random.IntN(len(names))], func(b []byte) (int, byte) { return random.IntN(len(b)), 1 << random.IntN(8) })
			})
			if d.check(); refused {
				t.Log("b1 refused to start:", d.Node("b1").ExitCause)
			} else {
				d.awaitInSync()
			}
		})
	}
}

// The consumer fetches the damaged batch once, and exits.
func TestDamageIsFoundWhenAConsumerDisconnects(t *testing.T) {
	d := newDamageTest(t, 3)
	p := d.describe("t").Partitions[0]
	d.damageRecord(d.BrokerNode(p.Leader), 1)
	consumer, req := d.client(), kmsg.NewPtrFetchRequest()
	for _, offset := range []int64{0, 12} { // the second read begins at the damaged batch
		part := kmsg.NewFetchRequestTopicPartition()
		part.FetchOffset, part.PartitionMaxBytes = offset, 45_000
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: d.topic, Partitions: []kmsg.FetchRequestTopicPartition{part}}}
		_, err := req.RequestWith(t.Context(), consumer.Broker(int(p.Leader)))
		d.must(err)
	}
	consumer.Close()
	d.awaitEqual(p.Replicas...)
}
