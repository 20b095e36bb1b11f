package replica

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// restoredImage returns the image that a restore of the current metadata would produce.
func (s *testManager) restoredImage() *fsm.Image {
	s.t.Helper()
	img, err := fsm.StartLineage(s.img, fsm.LineageParams{ClusterID: s.img.ClusterID(), UUID: fsm.UUID{15: 77}})
	if err != nil {
		s.t.Fatal(err)
	}
	return img
}

// follow applies the first image of a new lineage.
func (s *testManager) follow(img *fsm.Image) {
	s.t.Helper()
	s.img = img
	s.Apply(fsm.Diff(s.empty(), img), img)
}

func (s *testManager) empty() *fsm.Image {
	s.t.Helper()
	lineage := s.img.Lineage()
	born := &metadatav1.LineageStarted{ClusterId: s.img.ClusterID(), NextMetadataOffset: 1, Lineage: lineage.ID.Proto()}
	for _, a := range lineage.Ancestors {
		born.Ancestors = append(born.Ancestors, &metadatav1.LineageAncestor{Uuid: a.UUID.Bytes(), ForkOffset: a.ForkOffset})
	}
	empty, err := fsm.Genesis(born)
	if err != nil {
		s.t.Fatal(err)
	}
	return empty
}

// elect registers broker 1 again and makes it the leader of a partition that is waiting for inventories.
func (s *testManager) elect(id fsm.PartitionID, leaderEpoch int32) {
	s.t.Helper()
	leader, waits, fenced, epoch := int32(1), false, false, s.img.NextOffset()
	s.write(
		&metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
			BrokerId: 1, BrokerEpoch: epoch, IncarnationId: fsm.UUID{15: 8}.Bytes(),
			Fenced: true, Directories: [][]byte{fsm.UUID{15: 9}.Bytes()},
			Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b1", Port: 9092}},
		}}},
		&metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
			BrokerId: 1, BrokerEpoch: epoch, Fenced: &fenced,
		}}},
		&metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: &metadatav1.PartitionChange{
			TopicId: id.Topic.Bytes(), PartitionId: id.Partition,
			Isr: &metadatav1.BrokerIDs{Ids: []int32{1}}, Leader: &leader, LeaderEpoch: &leaderEpoch,
			AwaitingInventory: &waits,
		}}},
	)
}

func (s *testManager) confirm() {
	s.write(&metadatav1.Record{Kind: &metadatav1.Record_LineageConfirmed{LineageConfirmed: &metadatav1.LineageConfirmed{}}})
}

// A restore stops every role, even if the restored epochs are lower than the ones the broker has seen.
func TestNoRoleOutlivesItsLineage(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	saved := s.restoredImage()
	s.append(id)
	p, err := s.partitions.get(id)
	if err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	p.leaderEpoch, p.partitionEpoch = 1<<20, 1<<20 // the epochs before the restore
	p.mu.Unlock()
	s.follow(saved)
	if _, err := s.Append(id, records(t, 0, -1, 1),
		AppendOptions{LeaderEpoch: -1}); !errors.Is(err, ErrNotLeaderOrFollower) {
		t.Fatalf("append while the partition awaits inventories: %v", err)
	}
	if st := s.InventoryState(); st.Awaiting != 1 || st.Image != saved || st.Strays {
		t.Fatalf("%+v", st)
	}
	list, err := s.Inventory(func(fsm.PartitionID) bool { return false })
	if err != nil || len(list) != 1 || list[0].GetLogEndOffset() != 3 ||
		list[0].GetLastLeaderEpoch() != 0 || !list[0].GetClean() || list[0].GetStray() != nil {
		t.Fatalf("inventory %v, %v", list, err)
	}
	s.elect(id, 1<<16+5)
	s.append(id)
	if p.log.EndOffset() != 6 || p.highWatermark() != 6 {
		t.Fatalf("the log ends at %d, its high watermark is %d", p.log.EndOffset(), p.highWatermark())
	}
	if st := s.InventoryState(); st.Awaiting != 0 {
		t.Fatalf("%+v", st)
	}
}

// Strays of any age are kept until the restore is confirmed (I22). Their retention time starts then.
func TestARestoredClusterPurgesNothingUntilItIsConfirmed(t *testing.T) {
	s := newTestManager(t)
	saved := s.restoredImage()
	id := s.create(1)
	s.append(id)
	s.follow(saved)
	if away := s.files("stray"); len(away) != 1 || !strings.Contains(away[0], "@2.") || len(s.files("partitions")) != 0 {
		t.Fatalf("strays %v", away)
	}
	old := time.Now().Add(-100 * time.Hour)
	if err := os.Chtimes(filepath.Join(s.dir, "stray", s.files("stray")[0]), old, old); err != nil {
		t.Fatal(err)
	}
	if err := s.strays.purgeAt(time.Now()); err != nil || len(s.files("stray")) != 1 {
		t.Fatalf("I22: purged on unconfirmed metadata: %v", err)
	}
	s.confirm()
	if err := s.strays.purgeAt(time.Now().Add(23 * time.Hour)); err != nil || len(s.files("stray")) != 1 {
		t.Fatalf("purged within a day of the confirmation: %v", err)
	}
	if err := s.strays.purgeAt(time.Now().Add(25 * time.Hour)); err != nil || len(s.files("stray")) != 0 {
		t.Fatalf("kept after a day: %v", err)
	}
}

// The broker was down when the restore was confirmed, so the retention time of strays starts at its next startup.
func TestAConfirmationThatWasMissedCountsFromTheStart(t *testing.T) {
	s := newTestManager(t)
	saved := s.restoredImage()
	id := s.create(1)
	s.follow(saved)
	s.past = s.img
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	old := time.Now().Add(-100 * time.Hour)
	if err := os.Chtimes(filepath.Join(s.dir, "stray", s.files("stray")[0]), old, old); err != nil {
		t.Fatal(err)
	}
	img, _, err := fsm.FoldBatches(s.img,
		[]*metadatav1.Batch{
			{TimeMs: 1, Records: []*metadatav1.Record{
				{Kind: &metadatav1.Record_LineageConfirmed{LineageConfirmed: &metadatav1.LineageConfirmed{}}},
			}},
		}, 1)
	if err != nil {
		t.Fatal(err)
	}
	s.img = img
	s.start()
	if err := s.strays.purgeAt(time.Now()); err != nil || len(s.files("stray")) != 1 {
		t.Fatalf("%s was purged as soon as the broker heard of the confirmation: %v", stray.PartitionName(id), err)
	}
}

// The test covers strays from a deletion, from a restore, and from a startup with only the previous process's metadata.
func TestAStrayAlwaysRecordsItsTopic(t *testing.T) {
	for name, take := range map[string]func(s *testManager, id fsm.PartitionID, saved *fsm.Image){
		"a deletion":    func(s *testManager, id fsm.PartitionID, _ *fsm.Image) { s.remove(id) },
		"a new lineage": func(s *testManager, _ fsm.PartitionID, saved *fsm.Image) { s.follow(saved) },
		"a start after it": func(s *testManager, _ fsm.PartitionID, saved *fsm.Image) {
			if err := s.Close(); err != nil {
				s.t.Fatal(err)
			}
			s.past, s.img = s.img, saved
			m, err := Open(s.cfg)
			if err != nil {
				s.t.Fatal(err)
			}
			s.Manager = m
			s.t.Cleanup(func() { _ = m.Close() })
			s.follow(saved)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestManager(t)
			saved := s.restoredImage()
			id := s.create(1)
			value := "9876543210000"
			s.write(&metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
				ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC,
				ResourceName: "b", Key: "retention.ms", Value: &value,
			}}})
			s.append(id)
			notifications := s.notifications.Load()
			take(s, id, saved)
			list, err := s.Inventory(func(fsm.PartitionID) bool { return false })
			if err != nil || len(list) != 1 {
				t.Fatalf("%v, %v", list, err)
			}
			about, log := list[0].GetStray(), list[0]
			if about.GetTopicName() != "b" || about.GetNumPartitions() != 1 ||
				about.GetReplicationFactor() != 1 || about.GetSizeBytes() == 0 || about.GetSinceMs() == 0 {
				t.Fatalf("the stray records %v", about)
			}
			if c := about.GetConfigs(); len(c) != 1 || c[0].GetKey() != "retention.ms" || c[0].GetValue() != value {
				t.Fatalf("the stray records the configs %v", c)
			}
			if log.GetLogEndOffset() != 3 || log.GetLastLeaderEpoch() != 0 || !log.GetClean() {
				t.Fatalf("the stray's log is %v", log)
			}
			if s.notifications.Load() == notifications || !s.InventoryState().Strays {
				t.Fatal("InventoryChanged was not called for the new stray")
			}
		})
	}
}

// The broker is assigned a partition that is waiting for inventories, and has a stray of it.
func TestAnUndeletedReplicaIsRestoredBeforeItIsReported(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.append(id)
	s.remove(id)
	before := s.InventoryState()
	s.write(
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "b", TopicId: id.Topic.Bytes()}}},
		&metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
			TopicId: id.Topic.Bytes(), Replicas: []int32{1}, Leader: -1,
			LeaderEpoch: 70000, PartitionEpoch: 70000, AwaitingInventory: true,
		}}},
	)
	after := s.InventoryState()
	if after.Generation == before.Generation || after.Awaiting != 1 || after.Strays {
		t.Fatalf("%+v after %+v", after, before)
	}
	list, err := s.Inventory(func(fsm.PartitionID) bool { return false })
	if err != nil || len(list) != 1 || list[0].GetStray() != nil || list[0].GetLogEndOffset() != 3 {
		t.Fatalf("%v, %v", list, err)
	}
}

// Normally an inventory omits logs that have a leader, unless the caller requests them.
func TestASteadyInventoryIsShort(t *testing.T) {
	s := newTestManager(t)
	s.append(s.create(1))
	wanted := s.create(2)
	if list, err := s.Inventory(func(fsm.PartitionID) bool { return false }); err != nil || len(list) != 0 {
		t.Fatalf("%v, %v", list, err)
	}
	list, err := s.Inventory(func(id fsm.PartitionID) bool { return id == wanted })
	if err != nil || len(list) != 1 || string(list[0].GetTopicId()) != string(wanted.Topic.Bytes()) {
		t.Fatalf("%v, %v", list, err)
	}
}

// The snapshot predates a reassignment to this broker. The broker moves the log to stray/ and reports the reassignment.
// It restores the log when the controller adds it as a leaving replica. It must not create an empty log while a
// directory is offline.
func TestAReassignmentAfterTheSnapshotIsReported(t *testing.T) {
	s := newTestManagerWith(t, 2)
	id := s.create(1)
	s.registerBroker2()
	move := func(to int32) {
		ids := &metadatav1.BrokerIDs{Ids: []int32{to}}
		s.change(id, &metadatav1.PartitionChange{Replicas: ids, Isr: ids, Leader: &to})
	}
	move(2)
	saved := s.restoredImage()
	move(1)
	s.append(id)
	reported := func() *controllerv1.ReplicaInventory {
		t.Helper()
		list, err := s.Inventory(func(fsm.PartitionID) bool { return false })
		if err != nil || len(list) != 1 {
			t.Fatalf("inventory %v, %v", list, err)
		}
		return list[0]
	}
	s.follow(saved)
	if r := reported(); r.GetStray() == nil || r.GetLogEndOffset() != 3 || !slices.Equal(r.GetMovedTo(), []int32{1}) {
		t.Fatalf("reported %v", r)
	}
	at := slices.IndexFunc(s.dirs, func(d Directory) bool { return len(list(t, filepath.Join(d.Path, stray.Dir))) > 0 })
	s.dirs[at].Failed = errDisk
	s.restart()
	s.change(id, &metadatav1.PartitionChange{
		Replicas: &metadatav1.BrokerIDs{Ids: []int32{2, 1}}, RemovingReplicas: &metadatav1.BrokerIDs{Ids: []int32{1}},
	})
	if r := reported(); !r.GetUnreadable() {
		t.Fatalf("with the directory offline, the inventory is %v", r)
	}
	s.dirs[at].Failed = nil
	s.restart()
	if r := reported(); r.GetStray() != nil || r.GetUnreadable() || r.GetLogEndOffset() != 3 {
		t.Fatalf("reported %v", r)
	}
}

// The broker's metadata is older than the snapshot, so its replica list must not be reported.
func TestAnOutdatedBrokerReportsNoReassignment(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.registerBroker2()
	past := s.img
	two := &metadatav1.BrokerIDs{Ids: []int32{2}}
	s.change(id, &metadatav1.PartitionChange{Replicas: two, Isr: two, Leader: &two.Ids[0]})
	if moved := movedSince(past, s.restoredImage(), 1); len(moved) != 0 {
		t.Fatalf("reported %v, which is older than the snapshot", moved)
	}
}

func TestNewerMetadataIsRecognisedAfterRepeatedRestores(t *testing.T) {
	s := newTestManager(t)
	snapshot := s.img
	s.create(1)
	newer := []*fsm.Image{s.img}
	for i := range byte(3) {
		img, err := fsm.StartLineage(snapshot, fsm.LineageParams{
			ClusterID: snapshot.ClusterID(), UUID: fsm.UUID{15: 77 + i}, Number: newer[i].Lineage().ID.Number + 1,
			Replaced: snapshot.Lineage().Unrelated(newer[i].Lineage(), snapshot.NextOffset()),
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, past := range newer {
			if !isNewer(past, img.Lineage()) {
				t.Errorf("restore %d ignores the metadata of lineage %s", i+1, past.Lineage().ID)
			}
		}
		if isNewer(snapshot, img.Lineage()) {
			t.Errorf("restore %d treats its own snapshot as newer", i+1)
		}
		newer = append(newer, img)
	}
}

// The maintenance goroutine can run while Apply has published the confirmed image but not yet reset the ages.
func TestNothingIsPurgedWhileAConfirmationIsApplied(t *testing.T) {
	s := newTestManager(t)
	saved := s.restoredImage()
	s.create(1)
	s.follow(saved)
	confirmation := &metadatav1.Record{Kind: &metadatav1.Record_LineageConfirmed{LineageConfirmed: &metadatav1.LineageConfirmed{}}}
	confirmed, _, err := fsm.FoldBatches(s.img,
		[]*metadatav1.Batch{{TimeMs: 1, Records: []*metadatav1.Record{confirmation}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	s.images.latest.Store(confirmed)
	if err := s.strays.purgeAt(time.Now().Add(100 * time.Hour)); err != nil || len(s.files("stray")) != 1 {
		t.Fatalf("purged before the ages were reset: %v", err)
	}
}

// backdateStray sets the age of the only stray.
func (s *testManager) backdateStray(age time.Duration) {
	s.t.Helper()
	then := time.Now().Add(-age)
	if err := os.Chtimes(filepath.Join(s.dir, stray.Dir, s.files(stray.Dir)[0]), then, then); err != nil {
		s.t.Fatal(err)
	}
}

// wantStraysAfter runs the purge that is due after the given time.
func (s *testManager) wantStraysAfter(wait time.Duration, want int) {
	s.t.Helper()
	if err := s.strays.purgeAt(time.Now().Add(wait)); err != nil || len(s.files(stray.Dir)) != want {
		s.t.Fatalf("after %s: got the strays %v and error %v, want %d strays", wait, s.files(stray.Dir), err, want)
	}
}

// The broker's metadata log has the confirmation, but the ages were not reset. That happens after a crash, or if the
// log directory was offline.
func TestAConfirmationResetsTheAgesExactlyOnce(t *testing.T) {
	s := newTestManager(t)
	saved := s.restoredImage()
	s.create(1)
	s.follow(saved)
	s.backdateStray(20 * time.Hour)
	confirmation := &metadatav1.Record{Kind: &metadatav1.Record_LineageConfirmed{LineageConfirmed: &metadatav1.LineageConfirmed{}}}
	confirmed, _, err := fsm.FoldBatches(s.img,
		[]*metadatav1.Batch{{TimeMs: 1, Records: []*metadatav1.Record{confirmation}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	s.past, s.img = confirmed, confirmed
	s.restart()
	s.wantStraysAfter(5*time.Hour, 1)

	s.backdateStray(20 * time.Hour)
	s.restart()
	s.wantStraysAfter(5*time.Hour, 0)
}

func TestNoStrayExpiresAfterAFailedResetOfTheAges(t *testing.T) {
	s := newTestManager(t)
	saved := s.restoredImage()
	s.create(1)
	s.follow(saved)
	obstacle := filepath.Join(s.dir, stray.AgesFile)
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	s.confirm()
	s.wantStraysAfter(25*time.Hour, 1)

	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	s.restart()
	s.wantStraysAfter(25*time.Hour, 0)
}
