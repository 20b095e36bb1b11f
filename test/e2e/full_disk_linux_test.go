package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	quorumclient "github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

var fullXFS = flag.Bool("full.xfs", false, "fill XFS disks of 300 MiB instead of ext4 disks of 64 MiB")

// resumeWithin is how soon after freeing space a cluster must accept records again.
const resumeWithin = 15 * time.Second

// ballastFile stands for the data of another program.
const ballastFile = "ballast"

// fullCluster has three brokers with small disks, and a producer that writes to the topic flood without a pause.
type fullCluster struct {
	*harness.Cluster
	t     *testing.T
	disks map[string]*harness.Disk
	admin *kadm.Client
	raw   *kgo.Client
	// flooded counts the acknowledged records of flood, and kept those of the topic kept.
	flooded atomic.Int64
	kept    int
}

func startFullCluster(t *testing.T) *fullCluster {
	fileSystem, bytes := harness.Ext4, int64(64<<20)
	if *fullXFS {
		fileSystem, bytes = harness.XFS, 300<<20
	}
	harness.NeedDisks(t, fileSystem)
	dir := harness.NewDir(t)
	c := &fullCluster{t: t, disks: harness.MountDisks(t, dir, fileSystem, bytes, "b1", "b2", "b3")}
	c.Cluster = harness.Start(t,
		harness.Options{Dir: dir, Controllers: 1, Set: []string{"group.initial.rebalance.delay.ms=0"}})
	c.raw = c.client()
	c.admin = kadm.NewClient(c.raw)
	createTopic(t, c.Cluster, "flood", 3, 3)
	createTopic(t, c.Cluster, "kept", 1, 3)
	c.awaitWrite("kept", patience)
	producer := c.client(kgo.DefaultProduceTopic("flood"),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.MaxBufferedRecords(64))
	value := make([]byte, 100<<10)
	_, _ = rand.Read(value) // never fails
	var producing sync.WaitGroup
	t.Cleanup(producing.Wait)
	producing.Go(func() {
		for t.Context().Err() == nil {
			producer.Produce(t.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
				if err == nil {
					c.flooded.Add(1)
				}
			})
		}
	})
	return c
}

func (c *fullCluster) client(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.BootstrapServers()...), kgo.MetadataMinAge(quickly))...)
	c.must(err)
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *fullCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// write sends one record to partition 0 with acks=all. It does not retry.
func (c *fullCluster) write(topic string) error {
	detail, err := topicDetail(c.t.Context(), c.admin, topic)
	if err != nil {
		return err
	}
	batch, err := recordbatch.Build([]recordbatch.Record{{TimestampMs: time.Now().UnixMilli(), Value: make([]byte, 16)}},
		recordbatch.BuildOptions{})
	c.must(err)
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{
		{Topic: topic, TopicID: detail.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}
	resp, err := req.RequestWith(c.t.Context(), c.raw.Broker(int(detail.Partitions[0].Leader)))
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	if err == nil && topic == "kept" {
		c.kept++
	}
	return err
}

func (c *fullCluster) awaitWrite(topic string, within time.Duration) {
	c.t.Helper()
	harness.Eventually(c.t, within, topic+" accepts records", func() error { return c.write(topic) })
}

// awaitFull waits until records have been refused for so long that the brokers have tried to free space.
func (c *fullCluster) awaitFull() {
	c.t.Helper()
	since := time.Now()
	harness.Eventually(c.t, patience, "records are refused", func() error {
		if err := c.write("kept"); !errors.Is(err, kerr.KafkaStorageError) {
			since = time.Now()
			return fmt.Errorf("a write returned %w", err)
		}
		if time.Since(since) < 2*time.Second {
			return errors.New("they were accepted a moment ago")
		}
		return nil
	})
}

// awaitFlood waits until the producer that never stops has made progress.
func (c *fullCluster) awaitFlood(after string) {
	c.t.Helper()
	began, before := time.Now(), c.flooded.Load()
	harness.Eventually(c.t, resumeWithin, "the producer continues after "+after, func() error {
		if n := c.flooded.Load() - before; n < 100 {
			return fmt.Errorf("%d records were acknowledged", n)
		}
		return nil
	})
	c.t.Logf("writes resumed %s after %s", time.Since(began).Round(time.Millisecond), after)
}

func (c *fullCluster) setRetention(ms string) {
	c.t.Helper()
	altered, err := c.admin.AlterTopicConfigs(c.t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: &ms}},
		"flood")
	c.must(err)
	c.must(altered[0].Err)
}

// readInGroup joins a new group, reads all acknowledged records of kept, and commits.
func (c *fullCluster) readInGroup() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	consumer := c.client(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("kept"), kgo.DisableAutoCommit())
	defer consumer.Close()
	for read := 0; read < c.kept; {
		fetches := consumer.PollFetches(ctx)
		c.must(fetches.Err())
		read += fetches.NumRecords()
	}
	c.must(consumer.CommitUncommittedOffsets(ctx))
	committed, err := c.admin.FetchOffsets(ctx, "readers")
	if got, _ := committed.Lookup("kept", 0); err != nil || got.At < int64(c.kept) {
		c.t.Fatalf("committed offset %d, want %d: %v", got.At, c.kept, err)
	}
}

// restartOnFullDisk stops a broker, takes the last byte of its disk, and starts it again.
func (c *fullCluster) restartOnFullDisk(name string, stop func(string)) {
	c.t.Helper()
	stop(name)
	c.must(c.disks[name].Fill())
	c.Restart(name)
	awaitFullISR(c.t, c.Cluster, "kept")
}

func TestAFullDiskIsAnOrdinaryState(t *testing.T) {
	t.Parallel()
	c := startFullCluster(t)
	c.awaitFull()
	c.readInGroup()
	c.setRetention("1000")
	c.awaitFlood("lowering retention.ms")

	c.setRetention("-1")
	c.awaitFull()
	for _, d := range c.disks {
		c.must(d.Fill()) // another program takes the reserve
	}
	ends, err := c.admin.ListEndOffsets(t.Context(), "flood")
	c.must(errors.Join(err, ends.Error()))
	deleted, err := c.admin.DeleteRecords(t.Context(), ends.Offsets())
	c.must(errors.Join(err, deleted.Error()))
	c.awaitFlood("deleting records")

	c.awaitFull()
	c.must(c.disks["b3"].Fill())
	c.restartOnFullDisk("b1", c.StopNode)
	c.restartOnFullDisk("b2", c.Kill)
	createTopic(t, c.Cluster, "late", 1, 3)
	if read, err := records.ReadAll(t.Context(), c.BootstrapServers(), "kept"); err != nil || len(read) < c.kept {
		t.Fatalf("read %d of %d records from full disks: %v", len(read), c.kept, err)
	}
	began := time.Now()
	_, err = c.admin.DeleteTopic(t.Context(), "flood")
	c.must(err)
	c.awaitWrite("kept", resumeWithin)
	t.Logf("writes resumed %s after deleting the topic", time.Since(began).Round(time.Millisecond))
	c.awaitWrite("late", patience)
	for _, n := range c.Nodes() {
		if n.PID == 0 || n.Restarts > 0 {
			t.Errorf("%s has exited: %s", n.Name, n.LastExit)
		}
	}
}

// takeSpace writes ballastFile, so that a percentage of the disk is in use.
func (c *fullCluster) takeSpace(disk *harness.Disk, percent uint64) {
	c.t.Helper()
	var space syscall.Statfs_t
	c.must(syscall.Statfs(disk.Path(), &space))
	blocks := space.Bavail - space.Blocks*(100-percent)/100
	c.must(os.WriteFile(filepath.Join(disk.Path(), ballastFile), make([]byte, blocks*uint64(space.Bsize)), 0o600))
}

// awaitDoctor waits until doctor exits with 10 and prints all texts.
func (c *fullCluster) awaitDoctor(texts ...string) {
	c.t.Helper()
	harness.Eventually(c.t, patience, fmt.Sprintf("doctor reports %q", texts), func() error {
		out, err := c.Skiff("doctor")
		lacks := func(text string) bool { return !strings.Contains(out, text) }
		if !strings.Contains(fmt.Sprint(err), "exit status 10") || slices.ContainsFunc(texts, lacks) {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}

func TestABrokerReportsTheStateOfItsDisk(t *testing.T) {
	t.Parallel()
	harness.NeedDisks(t, harness.Ext4)
	dir := harness.NewDir(t)
	disk := harness.MountDisks(t, dir, harness.Ext4, 64<<20, "b1")["b1"]
	c := &fullCluster{t: t, Cluster: harness.Start(t, harness.Options{Dir: dir, Controllers: 1, Brokers: 1})}
	c.raw = c.client()
	c.admin = kadm.NewClient(c.raw)
	createTopic(t, c.Cluster, "kept", 1, 1)
	c.awaitWrite("kept", patience)
	quorum, err := quorumclient.New(quorumclient.Config{Controllers: c.Controllers()})
	c.must(err)
	defer quorum.Close()
	await := func(want quorumv1.DirectoryState) (d *quorumv1.DirectoryHealth) {
		t.Helper()
		harness.Eventually(t, patience, "the directory is reported as "+want.String(), func() error {
			reports, err := quorum.ListHealth(t.Context(), c.Controllers()[0])
			if err != nil || len(reports) == 0 {
				return fmt.Errorf("no report: %w", err)
			}
			d = reports[0].GetHealth().GetDirectories()[0]
			if d.GetState() != want || !strings.HasPrefix(d.GetPath(), disk.Path()) {
				return fmt.Errorf("reported as %v", d)
			}
			return nil
		})
		return d
	}
	c.takeSpace(disk, 95)
	c.awaitDoctor("log directory "+disk.Path(), "kept")
	c.must(disk.Fill())
	if d := await(quorumv1.DirectoryState_DIRECTORY_STATE_FULL); len(d.GetLargestTopics()) != 1 ||
		d.GetFreeBytes() >= d.GetReserveBytes() {
		t.Errorf("reported as %v", d)
	}
	c.awaitDoctor("log directory "+disk.Path(), "is full")
	c.must(errors.Join(disk.Free(), os.Remove(filepath.Join(disk.Path(), ballastFile))))
	c.awaitWrite("kept", patience)

	c.must(disk.Freeze())
	defer func() { c.must(disk.Thaw()) }() // a process that waits for the disk cannot be stopped
	written := make(chan error, 1)
	go func() { written <- c.write("kept") }()
	await(quorumv1.DirectoryState_DIRECTORY_STATE_HUNG)
	c.must(disk.Thaw())
	t.Logf("the write that waited for the disk returned %v", <-written)
	await(quorumv1.DirectoryState_DIRECTORY_STATE_OK)

	c.must(disk.MakeReadOnly())
	if err := c.write("kept"); err == nil {
		t.Error("a read-only disk accepted a record")
	}
	await(quorumv1.DirectoryState_DIRECTORY_STATE_FAILED)
	c.CrashAll()
}
