package replica

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// createLarge creates a topic whose partitions this broker leads alone.
func (s *testManager) createLarge(topic byte, partitions int32) fsm.UUID {
	id := fsm.UUID{15: topic}
	list := []*metadatav1.Record{{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: topicName(topic), TopicId: id.Bytes()}}}}
	for i := range partitions {
		list = append(list, &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Bytes(), PartitionId: i, Replicas: []int32{1}, Isr: []int32{1}, Leader: 1,
		}}})
	}
	s.write(list...)
	return id
}

// The garbage of these tasks would make the collector mark the whole heap again and again. The bubble keeps the
// manager's own timers from running them meanwhile.
func TestPeriodicTasksAllocateNothingForAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 200
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		topic := s.createLarge(1, partitions)
		for i := range int32(partitions) {
			s.append(fsm.PartitionID{Topic: topic, Partition: i})
		}
		synctest.Wait()
		var sizes []LogSize
		for name, task := range map[string]func(){
			"checkpoint":      func() { _ = s.upkeep.checkpoint() },
			"usage":           func() { _, sizes, _ = s.Usage(sizes[:0]) },
			"failed replicas": func() { s.FailedReplicas() },
			"cleaner":         func() { s.cleaner.compactedPartitions() },
		} {
			if n := testing.AllocsPerRun(20, task); n > partitions/4 {
				t.Errorf("%s: %.0f allocations for %d partitions", name, n, partitions)
			}
		}
	})
}

func TestTheListOfPartitionsFollowsTheMapAndNeverChanges(t *testing.T) {
	s := newTestManager(t)
	first, second := s.create(1), s.create(2)
	before := s.partitions.all()
	s.remove(first)
	third := s.create(3)
	if got := s.partitions.all(); len(got) != 2 || got[0].id != second || got[1].id != third {
		t.Errorf("the list is %v, want %v and %v", got, second, third)
	}
	if before[0].id != first || before[1].id != second {
		t.Error("a list changed while its caller had it")
	}
}

func TestTheCheckpointStaysUntilTheLogsAreOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, want := t.TempDir(), map[fsm.PartitionID]int64{testPartition: 5}
		if err := os.WriteFile(filepath.Join(dir, highWatermarksFile),
			appendHighWatermarks(nil, maps.All(want)), 0o600); err != nil {
			t.Fatal(err)
		}
		m, err := Open(Config{NodeID: 1, Directories: []Directory{{Path: dir}}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * DefaultCheckpointInterval)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		if got, err := readHighWatermarks(dir); err != nil || !maps.Equal(got, want) {
			t.Errorf("the checkpoint has %v, %v; want %v", got, err, want)
		}
	})
}

func TestEachTopicOfADeltaGetsItsOwnSettings(t *testing.T) {
	s := newTestManager(t)
	config := func(r fsm.ConfigResource, key, value string) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_Config{
			Config: &metadatav1.Config{ResourceType: r.Type, ResourceName: r.Name, Key: key, Value: &value},
		}}
	}
	want := func(step string, limits ...int32) {
		t.Helper()
		for _, p := range s.partitions.all() {
			if got, want := p.settings.MaxMessageBytes, limits[p.id.Topic[15]-1]; got != want {
				t.Errorf("%s: %s has max.message.bytes %d, want %d", step, p.name(), got, want)
			}
		}
	}
	for topic := range byte(4) {
		s.createLarge(topic+1, 2)
	}
	s.write(config(fsm.BrokerResource(""), "message.max.bytes", "1000"))
	want("a new default", 1000, 1000, 1000, 1000)
	s.write(config(fsm.TopicResource(topicName(2)), "max.message.bytes", "2000"),
		config(fsm.TopicResource(topicName(3)), "max.message.bytes", "3000"))
	want("two topics", 1000, 2000, 3000, 1000)
	s.restart()
	want("after a restart", 1000, 2000, 3000, 1000)
}

func TestAllReplicasOfADeletedTopicBecomeStrays(t *testing.T) {
	s := newTestManager(t)
	topic := s.createLarge(1, 2*closersMax)
	s.append(fsm.PartitionID{Topic: topic, Partition: 7})
	s.remove(fsm.PartitionID{Topic: topic})
	in, away := s.files("partitions"), s.files("stray")
	if len(in) != 0 || len(away) != 2*closersMax || len(s.partitions.all()) != 0 {
		t.Fatalf("partitions %v, stray %v", in, away)
	}
}

// The test changes the limit of the process, so it must not run in parallel.
func TestACheckpointWithoutAFileDescriptorKeepsTheDirectoryOnline(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	var limit syscall.Rlimit
	err := errors.Join(s.AwaitFlushed(t.Context(), []Appended{s.startAppend(id)})[0],
		syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}),
		s.upkeep.checkpoint(), syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	if err = errors.Join(err, s.upkeep.checkpoint(), s.Directories()[0].Err); err != nil {
		t.Fatal(err)
	}
	if highs, err := readHighWatermarks(s.dirs[0].Path); highs[id] == 0 {
		t.Fatalf("the next checkpoint has %v: %v", highs, err)
	}
}
