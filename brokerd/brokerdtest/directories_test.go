package brokerdtest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// jbod is a cluster of three brokers, of which the first has two log directories.
type jbod struct {
	*brokerdtest.Cluster
	disk *badDisk
	// dirs of broker 1, the one with the metadata log first.
	dirs []string
}

func newJBOD(t *testing.T, change func(*brokerd.Config)) *jbod {
	t.Helper()
	j := &jbod{disk: &badDisk{}}
	second := filepath.Join(t.TempDir(), "second")
	j.Cluster = brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
		if cfg.NodeID == 1 {
			cfg.Dirs = append(cfg.Dirs, second)
			cfg.LogFS = j.disk
			j.dirs = cfg.Dirs
		}
		if change != nil {
			change(cfg)
		}
	})
	return j
}

// in lists the partitions of a topic whose replica on broker 1 is in one of its directories.
func (j *jbod) in(t *testing.T, topic string, dir int) []int32 {
	t.Helper()
	resp, err := kadm.NewClient(j.Client()).DescribeBrokerLogDirs(t.Context(), 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	var list []int32
	for p := range resp[j.dirs[dir]].Topics[topic] {
		list = append(list, p)
	}
	slices.Sort(list)
	return list
}

// awaitAssigned waits until the metadata knows where every replica of broker 1 is.
func (j *jbod) awaitAssigned(topic string, partitions int32) {
	j.Await("the metadata to know every directory", func() bool {
		for i := range partitions {
			p := j.Partition(topic, i)
			if slices.Contains(p.Replicas, 1) && p.DirectoryOf(1) == fsm.UnassignedDirectory {
				return false
			}
		}
		return true
	})
}

// One of a broker's two directories fails under an acks=all load. Only the leaders in that directory move. After the
// repair the broker rejoins every ISR.
func TestADirectoryThatFailsCostsNothingThatWasAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const topic, partitions = "t", 6
		j := newJBOD(t, nil)
		j.CreateTopic(topic, partitions, 3, nil)
		j.awaitAssigned(topic, partitions)
		lost, kept := j.in(t, topic, 1), j.in(t, topic, 0)
		if len(lost) != 3 || len(kept) != 3 {
			t.Fatalf("partitions %v and %v in the two directories", kept, lost)
		}
		before := map[int32]fsm.Partition{}
		for i := range int32(partitions) {
			before[i] = j.Partition(topic, i)
		}

		client, acked := j.Client(kgo.RecordPartitioner(kgo.ManualPartitioner())), map[int32][]string{}
		load := func(n int) {
			for i := range n {
				for p := range int32(partitions) {
					value := fmt.Sprintf("%d of %d", len(acked[p]), p)
					if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: p, Value: []byte(value)}).FirstErr(); err != nil {
						t.Fatalf("produce %d: %v\n%s", i, err, j.Describe())
					}
					acked[p] = append(acked[p], value)
				}
			}
		}
		load(5)
		j.disk.breakBelow(j.dirs[1])
		start := time.Now()
		load(5)
		if took := time.Since(start); took > 10*time.Second {
			t.Errorf("thirty records took %s while the directory failed: a leader waited for the failed replica", took)
		}
		for _, p := range lost {
			j.AwaitISR(topic, p, 2, 3)
		}
		j.checkOnlyLostMoved(t, topic, before, lost, kept)
		dirs, err := kadm.NewClient(client).DescribeBrokerLogDirs(t.Context(), 1, nil)
		if err != nil || !errors.Is(dirs[j.dirs[1]].Err, kerr.KafkaStorageError) || dirs[j.dirs[0]].Err != nil {
			t.Errorf("described as %v, %v", dirs, err)
		}

		j.disk.breakBelow("")
		if err := j.Terminate(j.Brokers[0]); err != nil {
			t.Fatalf("stop the broker that lost a directory: %v", err)
		}
		j.Start(j.Brokers[0])
		for p := range int32(partitions) {
			j.AwaitISR(topic, p, 1, 2, 3)
		}
		j.Crash(j.Brokers[1])
		load(3)
		j.Crash(j.Brokers[2])
		for p := range int32(partitions) {
			same(t, acked[p], consumePartition(t, j.Cluster, topic, p, len(acked[p])))
		}
	})
}

// checkOnlyLostMoved checks that the failure affected only the partitions in the failed directory.
func (j *jbod) checkOnlyLostMoved(t *testing.T, topic string, before map[int32]fsm.Partition, lost, kept []int32) {
	t.Helper()
	for p, was := range before {
		now := j.Partition(topic, p)
		moved := was.Leader == 1 && slices.Contains(lost, p)
		if (now.Leader != was.Leader) != moved || now.Leader < 0 ||
			slices.Contains(kept, p) && now.PartitionEpoch != was.PartitionEpoch {
			t.Errorf("partition %d: leader %d, was %d; partition epoch %d, was %d; in the directory that failed: %t",
				p, now.Leader, was.Leader, now.PartitionEpoch, was.PartitionEpoch, slices.Contains(lost, p))
		}
	}
	status := j.Brokers[0].Status()
	if !status.Ready || status.Replicas.DirectoriesOffline != 1 || status.Replicas.Failed != 3 {
		t.Errorf("broker 1: ready %t, %+v", status.Ready, status.Replicas)
	}
	listed, err := kadm.NewClient(j.Client()).ListTopics(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	for p, detail := range listed[topic].Partitions {
		if offline := slices.Equal(detail.OfflineReplicas, []int32{1}); offline != slices.Contains(lost, p) {
			t.Errorf("partition %d: offline replicas %v", p, detail.OfflineReplicas)
		}
	}
}

// consumePartition reads one partition from its beginning until it has n records.
func consumePartition(t *testing.T, c *brokerdtest.Cluster, topic string, partition int32, n int) []string {
	t.Helper()
	client := c.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var got []string
	for len(got) < n {
		if ctx.Err() != nil {
			t.Fatalf("consumed %d of %d records of partition %d\n%s", len(got), n, partition, c.Describe())
		}
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	return got
}

// A broker exits if its last directory fails, or the directory with the metadata log.
func TestABrokerEndsWithItsLastDirectory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		bad       func(j *jbod) string
		elsewhere bool
		words     string
	}{
		"metadata log": {func(j *jbod) string { return j.dirs[0] }, false, "metadata log"},
		"both, the metadata log elsewhere": {func(j *jbod) string {
			return filepath.Dir(filepath.Dir(j.dirs[0]))
		}, true, "no log directory is left"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newJBOD(t, func(cfg *brokerd.Config) {
					if c.elsewhere {
						cfg.MetadataDir = filepath.Join(t.TempDir(), "metadata")
					}
				})
				j.CreateTopic("t", 4, 3, nil)
				j.disk.breakBelow(c.bad(j))
				client := j.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
				for p := range int32(4) {
					err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Value: []byte("x")}).FirstErr()
					if err != nil {
						t.Fatal(err)
					}
				}
				err := j.Ended(j.Brokers[0])
				if !errors.Is(err, replica.ErrStorage) || !strings.Contains(err.Error(), c.words) || strings.Contains(err.Error(), "\n") {
					t.Fatalf("ended with %v", err)
				}
			})
		})
	}
}

// A broker exits if it cannot report a failed directory. Otherwise it would stay the leader of partitions that it
// cannot serve.
func TestBrokerExitsIfItCannotReportAFailedDirectory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newJBOD(t, func(cfg *brokerd.Config) { cfg.DirectoryFailureTimeout = 20 * time.Second })
		j.CreateTopic("t", 4, 3, nil)
		j.awaitAssigned("t", 4)
		for _, n := range j.Quorum.Nodes {
			j.Quorum.Net.Partition(j.Brokers[0].Name, n.Name)
		}
		j.disk.breakBelow(j.dirs[1])
		start := time.Now()
		client := j.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for p := range int32(4) {
			if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Value: []byte("x")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		err := j.Ended(j.Brokers[0])
		if waited := time.Since(start); !errors.Is(err, replica.ErrStorage) || waited < 20*time.Second {
			t.Fatalf("ended after %s with %v", waited, err)
		}
	})
}

// A cordoned directory gets no new replicas. Neither does a broker whose directories are all cordoned.
func TestACordonedDirectoryGetsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := false
		j := newJBOD(t, func(cfg *brokerd.Config) {
			if cfg.NodeID != 1 {
				return
			}
			if cfg.Cordoned = cfg.Dirs[1:]; all {
				cfg.Cordoned = cfg.Dirs
			}
		})
		j.CreateTopic("t", 4, 3, nil)
		if there := j.in(t, "t", 1); len(there) != 0 {
			t.Fatalf("partitions %v are in the cordoned directory", there)
		}
		all = true
		if err := j.Terminate(j.Brokers[0]); err != nil {
			t.Fatal(err)
		}
		j.Start(j.Brokers[0])
		j.AwaitReady()
		j.CreateTopic("u", 4, 2, nil)
		for p := range int32(4) {
			if replicas := j.Partition("u", p).Replicas; slices.Contains(replicas, 1) {
				t.Errorf("partition %d has replicas %v", p, replicas)
			}
		}
		for p := range int32(4) {
			j.AwaitISR("t", p, 1, 2, 3)
		}
	})
}

// swap replaces a file or directory. The returned function restores it.
func swap(t *testing.T, path string, put func(path string) error) (back func()) {
	t.Helper()
	aside := path + ".aside"
	if err := errors.Join(os.Rename(path, aside), put(path)); err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		if err := errors.Join(os.RemoveAll(path), os.Rename(aside, path)); err != nil {
			t.Fatal(err)
		}
	}
}

// restart stops a broker cleanly, applies a change, and starts the broker again.
func (j *jbod) restart(t *testing.T, b *brokerdtest.Broker, between func()) {
	t.Helper()
	if err := j.Terminate(b); err != nil {
		t.Fatal(err)
	}
	between()
	j.Start(b)
	j.AwaitReady()
}

// The broker uses the directory again after it is repaired.
func TestABrokerStartsWithoutADirectoryThatFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newJBOD(t, nil)
		j.CreateTopic("t", 4, 3, nil)
		j.awaitAssigned("t", 4)
		lost := j.in(t, "t", 1)
		var back func()
		j.restart(t, j.Brokers[0], func() {
			back = swap(t, j.dirs[1], func(path string) error { return os.WriteFile(path, nil, 0o600) })
		})
		for p := range int32(4) {
			if slices.Contains(lost, p) {
				j.AwaitISR("t", p, 2, 3)
			} else {
				j.AwaitISR("t", p, 1, 2, 3)
			}
		}
		if n := j.Brokers[0].Status().Replicas.DirectoriesOffline; n != 1 {
			t.Errorf("%d directories are offline", n)
		}
		produce(t, j.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), "t", 0, 12)
		j.restart(t, j.Brokers[0], func() { back() })
		for p := range int32(4) {
			j.AwaitISR("t", p, 1, 2, 3)
		}
	})
}

// The error must name both paths, and say which one is in the metadata.
func TestAReplicaInTwoDirectoriesIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newJBOD(t, nil)
		j.CreateTopic("t", 2, 3, nil)
		j.awaitAssigned("t", 2)
		if err := j.Terminate(j.Brokers[0]); err != nil {
			t.Fatal(err)
		}
		replicas, err := filepath.Glob(filepath.Join(j.dirs[0], "partitions", "*"))
		if err != nil || len(replicas) != 1 {
			t.Fatalf("replicas %v, %v", replicas, err)
		}
		copied := filepath.Join(j.dirs[1], "partitions", filepath.Base(replicas[0]))
		if err := os.Mkdir(copied, 0o750); err != nil {
			t.Fatal(err)
		}
		err = j.TryStart(j.Brokers[0])
		var refused *exit.Error
		if !errors.As(err, &refused) || refused.Code != exit.CodeRefused || !strings.Contains(refused.Cause, replicas[0]) ||
			!strings.Contains(refused.Cause, copied) || !strings.HasSuffix(refused.Fix, j.dirs[0]) {
			t.Fatalf("started: %v, %+v", err, refused)
		}
		if err := os.Remove(copied); err != nil {
			t.Fatal(err)
		}
		j.Start(j.Brokers[0])
		j.AwaitReady()
	})
}

// Once the replica can be opened again it has all its records, and leads if the partition has no other leader.
func TestAReplicaThatCannotBeOpenedLeadsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newJBOD(t, nil)
		j.CreateTopic("alone", 1, 1, nil)
		want := produce(t, j.Client(), "alone", 0, 5)
		home := j.Leader("alone", 0)
		segments, err := filepath.Glob(filepath.Join(home.Dir, "partitions", "*", "*.log"))
		if home.ID == 1 && len(segments) == 0 {
			segments, err = filepath.Glob(filepath.Join(j.dirs[1], "partitions", "*", "*.log"))
		}
		if err != nil || len(segments) != 1 {
			t.Fatalf("segments %v, %v", segments, err)
		}
		var back func()
		j.restart(t, home, func() {
			back = swap(t, segments[0], func(path string) error { return os.Mkdir(path, 0o750) })
		})
		j.Await("the metadata to know that the replica is lost", func() bool {
			p := j.Partition("alone", 0)
			return p.Leader == -1 && p.DirectoryOf(home.ID) == fsm.LostDirectory
		})
		j.restart(t, home, func() { back() })
		j.Await("the replica to lead again", func() bool { return j.Partition("alone", 0).Leader == home.ID })
		same(t, want, consume(t, j.Cluster, "alone", len(want)))
	})
}

// During a restore, the only replica with the newest records is unreadable. The lagging replica must not be elected. No
// record is lost once the log is readable again.
func TestARestoreWaitsForALogThatCannotBeRead(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(t *testing.T, j *jbod, id fsm.PartitionID) (back func()){
		"the disk fails": func(t *testing.T, j *jbod, _ fsm.PartitionID) func() {
			return swap(t, j.dirs[1], func(path string) error { return os.WriteFile(path, nil, 0o600) })
		},
		"the log cannot be opened": func(t *testing.T, j *jbod, id fsm.PartitionID) func() {
			segment := filepath.Join(j.dirs[1], "partitions", fmt.Sprintf("%s-%d", id.Topic, id.Partition), "00000000000000000000.log")
			return swap(t, segment, func(path string) error { return os.Mkdir(path, 0o750) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { restoreWithout(t, spoil) })
		})
	}
}

func restoreWithout(t *testing.T, spoil func(t *testing.T, j *jbod, id fsm.PartitionID) (back func())) {
	j := newJBOD(t, nil)
	const topic, partitions = "t", 8
	j.CreateTopic(topic, partitions, 2, nil)
	j.awaitAssigned(topic, partitions)
	there := j.in(t, topic, 1)
	i := slices.IndexFunc(there, func(p int32) bool { return j.Partition(topic, p).Leader == 1 })
	if i < 0 {
		t.Fatalf("broker 1 leads none of %v", there)
	}
	partition := there[i]
	behind := j.Broker(j.Partition(topic, partition).Replicas[1])
	client := j.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	var want []string
	write := func(n int) {
		for range n {
			value := fmt.Sprint(len(want))
			err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}).FirstErr()
			if err != nil {
				t.Fatal(err)
			}
			want = append(want, value)
		}
	}
	write(3)
	j.Crash(behind)
	write(3)
	j.AwaitISR(topic, partition, 1)
	saved := j.Image()
	known, _ := saved.TopicByName(topic)

	j.DestroyQuorum()
	j.Crash(j.Brokers[0])
	back := spoil(t, j, fsm.PartitionID{Topic: known.ID(), Partition: partition})
	j.Restore(saved)
	j.Start(j.Brokers[0])
	j.Start(behind)
	j.AwaitReady()
	time.Sleep(time.Minute)
	if p := j.Partition(topic, partition); p.Leader != -1 || !p.AwaitingInventory {
		t.Fatalf("elected without the log that cannot be read: %+v", p)
	}
	j.Crash(j.Brokers[0])
	back()
	j.Start(j.Brokers[0])
	j.Await("the log to lead that could not be read", func() bool { return j.Partition(topic, partition).Leader == 1 })
	same(t, want, consumePartition(t, j.Cluster, topic, partition, len(want)))
}

// Writes to open files still succeed after their directory is deleted, so the broker must detect the deletion itself.
// It exits if that was its last directory or held the metadata log.
func TestADirectoryThatIsDeletedGoesOffline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		j := newJBOD(t, nil)
		j.CreateTopic("t", 4, 3, nil)
		j.awaitAssigned("t", 4)
		lost := j.in(t, "t", 1)
		if err := os.RemoveAll(j.dirs[1]); err != nil {
			t.Fatal(err)
		}
		for _, p := range lost {
			j.AwaitISR("t", p, 2, 3)
		}
		if n := j.Brokers[0].Status().Replicas.DirectoriesOffline; n != 1 {
			t.Errorf("%d directories are offline", n)
		}
		for i, path := range []string{filepath.Join(j.dirs[0], logdir.MetadataName), j.Brokers[1].Dir} {
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
			if err := j.Ended(j.Brokers[i]); !errors.Is(err, replica.ErrStorage) || !strings.Contains(err.Error(), path) {
				t.Errorf("broker %d ended with %v", i+1, err)
			}
		}
	})
}
