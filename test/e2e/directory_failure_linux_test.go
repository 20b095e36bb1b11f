package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

// diskBytes is the size of the disk that fails.
const diskBytes = 300 << 20

// diskID is the broker that has a disk of its own.
const diskID int32 = 3

// quickly is the minimum metadata age of clients. Their default of 5 s would dominate the test's duration.
const quickly = 50 * time.Millisecond

// diskBroker is a broker whose second log directory is a disk of its own.
type diskBroker struct {
	*harness.Process
	disk *harness.Disk
	// dirs are the log directories. The second is on disk.
	dirs []string
	// admin is the address of its admin server.
	admin string
}

// adminAddress finds the admin address in the broker's log.
var adminAddress = regexp.MustCompile(`brokerd starting: .* admin=(\S+)`)

// startDiskBroker adds a diskBroker to a cluster, on free ports.
func startDiskBroker(t *testing.T, cluster *harness.Cluster) *diskBroker {
	t.Helper()
	base := t.TempDir()
	b := &diskBroker{dirs: []string{filepath.Join(base, "one"), filepath.Join(base, "two")}}
	b.disk = harness.MountDisks(t, base, harness.Ext4, diskBytes, "two")["two"]
	args := []string{"brokerd",
		"--set", fmt.Sprintf("node.id=%d", diskID), "--set", "log.dirs=" + strings.Join(b.dirs, ","),
		"--set", "listeners=PLAINTEXT://127.0.0.1:0", "--set", "admin.listeners=127.0.0.1:0",
		"--set", "controller.quorum.bootstrap.servers=" + strings.Join(cluster.Controllers(), ","),
	}
	b.Process = harness.StartProcess(t, exec.Command(harness.Binary(t), args...), "")
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of the broker with a disk of its own:\n%s", b.Output())
		}
	})
	b.admin = adminAddress.FindStringSubmatch(b.AwaitLine(t, "brokerd starting: "))[1]
	harness.Eventually(t, patience, "the broker with a disk of its own is ready", func() error {
		_, err := b.get("/readyz")
		return err
	})
	return b
}

func (b *diskBroker) get(path string) (string, error) {
	client := http.Client{Timeout: 5 * time.Second}
	response, err := client.Get("http://" + b.admin + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 1<<20))
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), err
}

// held returns the broker's partitions of a topic, by log directory.
func (b *diskBroker) held(t *testing.T, admin *kadm.Client, topic string) (kept, lost []int32, failure error) {
	t.Helper()
	dirs, err := admin.DescribeBrokerLogDirs(t.Context(), diskID, nil)
	if err != nil {
		t.Fatal(err)
	}
	list := func(dir string) []int32 {
		var partitions []int32
		for p := range dirs[dir].Topics[topic] {
			partitions = append(partitions, p)
		}
		return partitions
	}
	return list(b.dirs[0]), list(b.dirs[1]), dirs[b.dirs[1]].Err
}

// One disk of a real broker process becomes read-only while a producer writes with acks=all.
func TestAFailedDiskCostsABrokerOnlyWhatIsOnIt(t *testing.T) {
	t.Parallel()
	harness.NeedDisks(t, harness.Ext4)
	const topic, partitions = "disks", 6
	cluster := harness.Start(t, harness.Options{Controllers: 1, Brokers: 2})
	b := startDiskBroker(t, cluster)
	createTopic(t, cluster, topic, partitions, 3)
	awaitFullISR(t, cluster, topic)
	admin, view := adminClient(t, cluster.BootstrapServers()...), viewOf(t, cluster.BootstrapServers()[0])
	var kept, lost []int32
	harness.Eventually(t, patience, "each directory has half of the replicas", func() (failure error) {
		if kept, lost, failure = b.held(t, admin, topic); len(kept) != partitions/2 || len(lost) != partitions/2 {
			return fmt.Errorf("partitions %v and %v", kept, lost)
		}
		return failure
	})
	producer, err := records.NewProducer(records.ProducerOptions{
		Seeds: cluster.BootstrapServers(), Topic: topic, InFlight: 64, PerSecond: 2000,
		ValueBytes: 4096, Client: []kgo.Opt{kgo.MetadataMinAge(quickly)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	span, endSpan := context.WithCancel(t.Context())
	defer endSpan()
	drain, endDrain := context.WithTimeout(t.Context(), 2*patience)
	defer endDrain()
	produced := make(chan error, 1)
	go func() { produced <- producer.Run(span, drain) }()
	awaitProgress(t, producer)
	before := partitionsOf(t, view, topic)
	if err := b.disk.MakeReadOnly(); err != nil {
		t.Fatal(err)
	}
	awaitISRWithout(t, view, topic, lost, diskID)
	awaitProgress(t, producer)
	endSpan()
	if err := <-produced; err != nil {
		t.Errorf("the producer received errors: %v", err)
	}
	for id, now := range partitionsOf(t, view, topic) {
		was := before[id]
		moved := was.Leader == diskID && slices.Contains(lost, id)
		if (now.Leader != was.Leader) != moved || slices.Contains(kept, id) && len(now.ISR) != 3 {
			t.Errorf("partition %d, on the disk %t: leader %d, was %d, ISR %v",
				id, slices.Contains(lost, id), now.Leader, was.Leader, now.ISR)
		}
	}
	checkKept(t, cluster, topic, producer.Acked())
	b.checkGoesOn(t, admin, topic)
}

// checkGoesOn checks that the broker serves without the failed disk, and stops it cleanly.
func (b *diskBroker) checkGoesOn(t *testing.T, admin *kadm.Client, topic string) {
	t.Helper()
	kept, lost, failure := b.held(t, admin, topic)
	if len(kept) != 3 || len(lost) != 0 || !errors.Is(failure, kerr.KafkaStorageError) {
		t.Errorf("described as %v and %v, %v", kept, lost, failure)
	}
	const metric = "kafka_log_logmanager_offlinelogdirectorycount 1"
	if text, err := b.get("/metrics"); err != nil || !strings.Contains(text, metric) {
		t.Errorf("the metrics do not contain %s: %v", metric, err)
	}
	if err := b.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := b.Wait(t); code != 0 {
		t.Errorf("a broker that lost one of two directories stopped with exit code %d", code)
	}
}

// partitionsOf returns the partitions of a topic from one broker's metadata.
func partitionsOf(t *testing.T, view *measure.View, topic string) map[int32]kmsg.MetadataResponseTopicPartition {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	told, err := view.Topic(ctx, topic)
	if err != nil {
		t.Fatal(err)
	}
	byID := map[int32]kmsg.MetadataResponseTopicPartition{}
	for _, p := range told.Partitions {
		byID[p.Partition] = p
	}
	return byID
}

// awaitISRWithout waits until each partition has a leader and an ISR without the broker.
func awaitISRWithout(t *testing.T, view *measure.View, topic string, partitions []int32, broker int32) {
	t.Helper()
	harness.Eventually(t, patience, "the directory that failed is left", func() error {
		all := partitionsOf(t, view, topic)
		for _, id := range partitions {
			if p := all[id]; p.Leader < 0 || p.Leader == broker || slices.Contains(p.ISR, broker) {
				return fmt.Errorf("partition %d: leader %d, ISR %v", id, p.Leader, p.ISR)
			}
		}
		return nil
	})
}
