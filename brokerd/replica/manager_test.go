package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// testManager is the manager of broker 1, with metadata that the test writes record by record.
type testManager struct {
	t   *testing.T
	img *fsm.Image
	*Manager
	dir string
	// untrusted is atomic because the maintenance goroutine reads it.
	untrusted atomic.Bool
	// dirs lists the log directories, and dir is the first one. Their UUIDs start at 109.
	dirs []Directory
	disk *badDisk
	// past is the result of Config.Past.
	past *fsm.Image
	// notifications counts the calls of Config.InventoryChanged.
	notifications atomic.Int64
	// strayFree is the free space below which strays are purged; 0 for never.
	strayFree int64
	// space is Config.Space.
	space func(string) (free, total int64, err error)
}

func newTestManager(t *testing.T) *testManager {
	t.Helper()
	return newTestManagerWith(t, 1)
}

// newTestManagerWith returns a testManager with the given number of log directories.
func newTestManagerWith(t *testing.T, directories int) *testManager {
	t.Helper()
	s := &testManager{t: t, disk: &badDisk{}}
	var ids [][]byte
	for i := range directories {
		d := Directory{ID: fsm.UUID{15: byte(109 + i)}, Path: t.TempDir()}
		s.dirs, ids = append(s.dirs, d), append(ids, d.ID.Bytes())
	}
	s.dir = s.dirs[0].Path
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: "AAAAAAAAAAAAAAAAAAAAAQ", NextMetadataOffset: 1,
		Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{15: 7}}.Proto(),
	})
	if err != nil {
		t.Fatal(err)
	}
	s.img = img
	s.start()
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
		BrokerId: 1, BrokerEpoch: 1, IncarnationId: fsm.UUID{15: 8}.Bytes(), Fenced: true, Directories: ids,
		Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b1", Port: 9092}},
	}}})
	unfenced := false
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
		BrokerId: 1, BrokerEpoch: 1, Fenced: &unfenced,
	}}})
	return s
}

// start opens a manager on the directory and gives it the image as a first delta.
func (s *testManager) start() {
	s.t.Helper()
	m, err := Open(Config{
		NodeID: 1, Directories: slices.Clone(s.dirs),
		Log:         partlog.Options{FS: s.disk, Timestamps: recordbatch.Timestamps(1 << 20)},
		BrokerEpoch: func() int64 { return 1 }, Trusted: func() bool { return !s.untrusted.Load() },
		Past: func() *fsm.Image { return s.past }, InventoryChanged: func() {
			s.notifications.Add(1)
		}, StrayFreeBytesMin: cmp.Or(s.strayFree, -1), Space: s.space,
		Alter: func(context.Context, *controllerv1.AlterPartitionsRequest) (*controllerv1.AlterPartitionsResponse, error) {
			return nil, errors.New("no controller")
		},
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.Manager = m
	s.t.Cleanup(func() {
		if err := m.Close(); err != nil {
			s.t.Error(err)
		}
	})
	empty, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: s.img.ClusterID(), NextMetadataOffset: 1, Lineage: s.img.Lineage().ID.Proto(),
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.Apply(fsm.Diff(empty, s.img), s.img)
}

func (s *testManager) restart() {
	s.t.Helper()
	if err := s.Close(); err != nil {
		s.t.Fatal(err)
	}
	s.start()
}

func (s *testManager) write(records ...*metadatav1.Record) {
	s.t.Helper()
	img, delta, err := fsm.FoldBatches(s.img, []*metadatav1.Batch{{TimeMs: 1, Records: records}}, 1)
	if err != nil {
		s.t.Fatal(err)
	}
	s.img = img
	s.Apply(delta, img)
}

func (s *testManager) create(topic byte) fsm.PartitionID {
	id := fsm.UUID{15: topic}
	s.write(
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: topicName(topic), TopicId: id.Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{
			Partition: &metadatav1.Partition{TopicId: id.Bytes(), Replicas: []int32{1}, Isr: []int32{1}, Leader: 1},
		}},
	)
	return fsm.PartitionID{Topic: id}
}

// topicName returns "b" for 1, "c" for 2, and so on. After "z" it adds a number.
func topicName(topic byte) string {
	return strings.TrimSuffix(fmt.Sprintf("%c%d", 'a'+topic%26, topic/26), "0")
}

func (s *testManager) remove(id fsm.PartitionID) {
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: id.Topic.Bytes()}}})
}

func (s *testManager) append(id fsm.PartitionID) {
	s.t.Helper()
	s.appendBatch(id, records(s.t, 0, -1, 3))
}

// appendBatch appends a record batch, and waits for the disk if the partition is durable.
func (s *testManager) appendBatch(id fsm.PartitionID, batch []byte) {
	s.t.Helper()
	a, err := s.Append(id, batch, AppendOptions{Acks: AcksAll, LeaderEpoch: -1})
	if err == nil {
		err = s.AwaitFlushed(s.t.Context(), []Appended{a})[0]
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testManager) files(dir string) []string {
	s.t.Helper()
	return list(s.t, filepath.Join(s.dir, dir))
}

// list returns the names in a directory.
func list(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func TestADeletedReplicaIsKeptForADay(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	s.remove(id)
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrUnknownPartition) {
		t.Fatalf("append to a deleted topic: %v", err)
	}
	in, away := s.files("partitions"), s.files("stray")
	if len(in) != 0 || len(away) != 1 || away[0] != stray.PartitionName(id)+"@1.5" {
		t.Fatalf("partitions %v, stray %v", in, away)
	}
	if err := s.strays.purgeAt(time.Now().Add(23 * time.Hour)); err != nil || len(s.files("stray")) != 1 {
		t.Fatalf("purged before its time: %v", err)
	}
	if err := s.strays.purgeAt(time.Now().Add(25 * time.Hour)); err != nil || len(s.files("stray")) != 0 {
		t.Fatalf("kept after its time: %v", err)
	}
}

// If space is low, strays are purged immediately and at startup. A broker with a full disk may not survive until the
// periodic check.
func TestADeletedTopicGivesItsSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		left := func() int {
			synctest.Wait()
			return len(s.files("stray"))
		}
		id := s.create(1)
		s.append(id)
		if s.remove(id); left() != 1 {
			t.Fatalf("%d strays with space for them", left())
		}
		s.strayFree = math.MaxInt64
		if s.restart(); left() != 0 {
			t.Errorf("%d strays after a start", left())
		}
		id = s.create(2)
		s.append(id)
		if s.remove(id); left() != 0 {
			t.Errorf("%d strays after a deletion", left())
		}
	})
}

func TestUntrustedMetadataDeletesNothing(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	s.untrusted.Store(true)
	s.remove(id)
	if in, away := s.files("partitions"), s.files("stray"); len(in) != 1 || len(away) != 0 {
		t.Fatalf("I22: partitions %v, stray %v", in, away)
	}
	if err := s.strays.purgeAt(time.Now().Add(48 * time.Hour)); err != nil {
		t.Fatal(err)
	}
	s.untrusted.Store(false)
	s.restart()
	if in, away := s.files("partitions"), s.files("stray"); len(in) != 0 || len(away) != 1 {
		t.Fatalf("after the next start: partitions %v, stray %v", in, away)
	}
}

func TestAReassignedReplicaIsRestoredFromItsStray(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	img := s.img
	s.remove(id)
	s.img = img // the topic is undeleted
	s.restart()
	if in, away := s.files("partitions"), s.files("stray"); len(in) != 1 || len(away) != 0 {
		t.Fatalf("partitions %v, stray %v", in, away)
	}
	p, err := s.partitions.get(id)
	if err != nil || p.log.EndOffset() != 3 {
		t.Fatalf("log ends at %d, %v", p.log.EndOffset(), err)
	}
}

func TestForeignFilesAreLeftAlone(t *testing.T) {
	s := newTestManager(t)
	for _, name := range []string{"partitions/notes.txt", "stray/keep"} {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte("mine"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.restart()
	if err := s.strays.purgeAt(time.Now().Add(1000 * time.Hour)); err != nil {
		t.Fatal(err)
	}
	if len(s.files("partitions")) != 1 || len(s.files("stray")) != 1 {
		t.Fatalf("partitions %v, stray %v", s.files("partitions"), s.files("stray"))
	}
}

func TestHighWatermarksSurviveAStop(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	highs, err := readHighWatermarks(s.dir)
	if err != nil || highs[id] != 3 {
		t.Fatalf("checkpoint %v, %v", highs, err)
	}
	path := filepath.Join(s.dir, highWatermarksFile)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range whole {
		damaged := append([]byte(nil), whole...)
		damaged[i] ^= 1
		if highs, err := decodeHighWatermarks(damaged); err == nil {
			t.Fatalf("byte %d flipped: read %v", i, highs)
		}
	}
}

func TestAClosedManagerServesNothing(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Append(id, records(t, 0, -1, 1), AppendOptions{LeaderEpoch: -1}); err == nil {
		t.Fatal("appended after the close")
	}
}

// FuzzHighWatermarks checks that every decodable checkpoint survives a round trip.
func FuzzHighWatermarks(f *testing.F) {
	f.Add(appendHighWatermarks(nil, maps.All(map[fsm.PartitionID]int64{testPartition: 5})))
	f.Add([]byte("skiff-high-watermarks 1\ncrc32c 00000000\n"))
	f.Fuzz(func(t *testing.T, in []byte) {
		highs, err := decodeHighWatermarks(in)
		if err != nil {
			return
		}
		again, err := decodeHighWatermarks(appendHighWatermarks(nil, maps.All(highs)))
		if err != nil || !maps.Equal(again, highs) {
			t.Fatalf("%v reads back as %v, %v", highs, again, err)
		}
	})
}
