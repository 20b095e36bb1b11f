package logdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// left creates the data directory of a stopped broker 1, with the given metadata and a log for each of its replicas.
func left(t *testing.T, ours *fsm.Image) string {
	t.Helper()
	dir := t.TempDir()
	m, _, err := openMeta(dir, 1)
	if err == nil {
		err = m.pin(ours.ClusterID())
	}
	if err != nil {
		t.Fatal(err)
	}
	follower, err := metadata.Open(metadata.Config{Dir: filepath.Join(dir, MetadataName)})
	if err == nil {
		err = follower.Snapshot(ours)
	}
	if err != nil {
		t.Fatal(err)
	}
	for id := range ours.PartitionsOf(1) {
		log, err := partlog.Open(filepath.Join(dir, stray.PartitionsDir, stray.PartitionName(id)),
			partlog.Options{TopicID: id.Topic, Partition: id.Partition})
		if err == nil {
			err = errors.Join(log.TruncateFullyAndStartAt(40), log.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// withTopic adds a topic with one partition on broker 1. The broker leads it unless it is fenced.
func withTopic(t *testing.T, img *fsm.Image, number byte) *fsm.Image {
	t.Helper()
	id := fsm.UUID{15: number}
	p := &metadatav1.Partition{TopicId: id.Bytes(), Replicas: []int32{1}, Isr: []int32{1}, Leader: 1}
	if b, ok := img.Broker(1); ok && b.Fenced {
		p.Isr, p.Leader, p.AwaitingInventory = nil, -1, true
	}
	next, _, err := fsm.FoldBatches(img, []*metadatav1.Batch{{TimeMs: 1, Records: []*metadatav1.Record{
		{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: "topic-" + string('a'+rune(number)), TopicId: id.Bytes()}}},
		{Kind: &metadatav1.Record_Partition{Partition: p}},
	}}}, 5)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func registeredImage(t *testing.T) *fsm.Image {
	t.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: 1,
	})
	if err == nil {
		img, _, err = fsm.FoldBatches(img, []*metadatav1.Batch{{Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
			BrokerId: 1, BrokerEpoch: 1, IncarnationId: fsm.UUID{3}.Bytes(), Fenced: true, Directories: [][]byte{fsm.UUID{4, 4}.Bytes()},
			Listeners: []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 9092}},
		}}}}}}, 5)
	}
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func unfencedImage(t *testing.T) *fsm.Image {
	t.Helper()
	unfenced := false
	img, _, err := fsm.FoldBatches(registeredImage(t), []*metadatav1.Batch{{TimeMs: 1, Records: []*metadatav1.Record{
		{Kind: &metadatav1.Record_BrokerRegistrationChange{
			BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{BrokerId: 1, BrokerEpoch: 1, Fenced: &unfenced},
		}},
	}}}, 5)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func restoredImage(t *testing.T, img *fsm.Image, cluster string, number byte) *fsm.Image {
	t.Helper()
	reborn, err := fsm.StartLineage(img, fsm.LineageParams{ClusterID: cluster, UUID: fsm.UUID{number}})
	if err != nil {
		t.Fatal(err)
	}
	return reborn
}

// The test builds each state that a kill can leave: some replicas moved, all moved, and the metadata log moved with the
// cluster id unchanged.
func TestAKilledAdoptionIsFinishedByTheNext(t *testing.T) {
	base := withTopic(t, unfencedImage(t), 1)
	ours := withTopic(t, withTopic(t, restoredImage(t, base, base.ClusterID(), 0x21), 2), 3)
	theirs := restoredImage(t, base, fsm.UUID{7}.String(), 0x22)
	for steps := range 4 {
		dir := left(t, ours)
		cfg := AdoptConfig{Dirs: []string{dir}, Theirs: theirs, ClusterID: theirs.ClusterID()}
		killed := plan(t, cfg)
		if len(killed.Kept) != 1 || len(killed.Put) != 2 || killed.Aside == "" {
			t.Fatalf("plan %+v", killed)
		}
		for i := range min(steps, 2) {
			if err := killed.moveToStray(killed.Put[i]); err != nil {
				t.Fatal(err)
			}
		}
		if steps == 3 {
			if err := os.Rename(filepath.Join(dir, MetadataName), killed.Aside); err != nil {
				t.Fatal(err)
			}
		}
		if err := killed.Close(); err != nil {
			t.Fatal(err)
		}
		next := plan(t, cfg)
		if err := errors.Join(next.Run(), next.Close()); err != nil {
			t.Fatalf("killed after %d steps: %v", steps, err)
		}
		adopted(t, dir, theirs, steps)
	}
}

func plan(t *testing.T, cfg AdoptConfig) *Adoption {
	t.Helper()
	a, err := PlanAdoption(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// adopted checks that no log was lost, that the given replicas are strays, and that the broker can follow the quorum.
func adopted(t *testing.T, dir string, theirs *fsm.Image, steps int) {
	t.Helper()
	store, err := stray.Open(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	strays, err := store.List()
	kept, err2 := store.Partitions()
	if err := errors.Join(err, err2); err != nil || len(strays) != 2 || len(kept) != 1 {
		t.Fatalf("killed after %d steps: strays %v, kept %v, %v", steps, strays, kept, err)
	}
	for _, st := range strays {
		s, err := store.Inspect(st.Name)
		if err != nil || s.EndOffset != 40 || !strings.HasPrefix(st.Topic.Name, "topic-") ||
			st.Lineage != theirs.Lineage().ID.Number {
			t.Fatalf("killed after %d steps: stray %+v with %+v, %v", steps, st, s, err)
		}
	}
	m, err := readMeta(dir)
	if err != nil || m.ClusterID != theirs.ClusterID() {
		t.Fatalf("killed after %d steps: %+v, %v", steps, m, err)
	}
	if _, err := os.Stat(filepath.Join(dir, MetadataName)); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("killed after %d steps: the metadata log is still there: %v", steps, err)
	}
	asides, err := filepath.Glob(filepath.Join(dir, MetadataName+".aside-*"))
	if err != nil || len(asides) != 1 {
		t.Fatalf("killed after %d steps: %v, %v", steps, asides, err)
	}
	if img, _, err := metadata.ReadImage(asides[0]); err != nil || img.NumTopics() != 3 {
		t.Fatalf("killed after %d steps: the old metadata is lost: %v", steps, err)
	}
}

// No adoption is needed for the same lineage, a descendant lineage, or a broker without metadata.
func TestWhatNeedsNoAdoption(t *testing.T) {
	ours := withTopic(t, unfencedImage(t), 1)
	other := restoredImage(t, ours, ours.ClusterID(), 0x31)
	dir := left(t, ours)
	for name, theirs := range map[string]*fsm.Image{"the same": withTopic(t, ours,
		2), "a descendant": other, "a descendant's descendant": restoredImage(t, other, ours.ClusterID(), 0x32)} {
		a := plan(t, AdoptConfig{Dirs: []string{dir}, Theirs: theirs})
		if a.NotNeeded == "" || len(a.Put) != 0 {
			t.Errorf("%s: %+v", name, a)
		}
		if err := errors.Join(a.Run(), a.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, MetadataName)); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(dir, MetadataName)); err != nil {
		t.Fatal(err)
	}
	a := plan(t, AdoptConfig{Dirs: []string{dir}, Theirs: other})
	if a.NotNeeded == "" {
		t.Errorf("without metadata: %+v", a)
	}
	if _, err := PlanAdoption(AdoptConfig{Dirs: []string{dir}, Theirs: other}); err == nil ||
		!strings.Contains(err.Error(), "another process uses") {
		t.Errorf("a directory in use: %v", err)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := PlanAdoption(AdoptConfig{Dirs: []string{t.TempDir()}, Theirs: other}); err == nil ||
		!strings.Contains(err.Error(), "not a broker's data directory") {
		t.Errorf("an empty directory: %v", err)
	}
}

// The quorum has already elected a leader, and the broker's log may use the same leader epochs for different records.
func TestADivergedLogBecomesAStray(t *testing.T) {
	theirs := withTopic(t, unfencedImage(t), 1)
	id := fsm.PartitionID{Topic: fsm.UUID{15: 1}}
	if why := strayReason(theirs, id, 1); !strings.Contains(why, "has a leader") {
		t.Errorf("%q", why)
	}
	if why := strayReason(theirs, id, 2); !strings.Contains(why, "not assigned to this broker") {
		t.Errorf("%q", why)
	}
	if why := strayReason(restoredImage(t, theirs, theirs.ClusterID(), 0x41), id, 1); why != "" {
		t.Errorf("%q", why)
	}
}

// Omitting a directory is an error.
func TestAnAdoptionCoversEveryDirectory(t *testing.T) {
	base := withTopic(t, unfencedImage(t), 1)
	ours := withTopic(t, restoredImage(t, base, base.ClusterID(), 0x21), 2)
	theirs := restoredImage(t, base, fsm.UUID{7}.String(), 0x22)
	first := left(t, ours)
	second := filepath.Join(t.TempDir(), "second")
	m, _, err := openMeta(second, 1)
	if err == nil {
		err = m.pin(ours.ClusterID())
	}
	if err != nil {
		t.Fatal(err)
	}
	ds, err := existingDirectories([]string{first, second}, theirs.ClusterID())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(ds.Remember(filepath.Join(first, MetadataName), hclog.NewNullLogger()),
		ds.Unlock()); err != nil {
		t.Fatal(err)
	}
	_, err = PlanAdoption(AdoptConfig{Dirs: []string{first}, Theirs: theirs, ClusterID: theirs.ClusterID()})
	wantRefused(t, err, second)
	replicas, err := os.ReadDir(filepath.Join(first, stray.PartitionsDir))
	if err != nil || len(replicas) < 2 {
		t.Fatalf("replicas %v, %v", replicas, err)
	}
	moved := filepath.Join(stray.PartitionsDir, replicas[0].Name())
	if err := errors.Join(os.MkdirAll(filepath.Join(second, stray.PartitionsDir), 0o750),
		os.Rename(filepath.Join(first, moved), filepath.Join(second, moved))); err != nil {
		t.Fatal(err)
	}
	a := plan(t, AdoptConfig{Dirs: []string{first, second}, Theirs: theirs, ClusterID: theirs.ClusterID()})
	if err := errors.Join(a.Run(), a.Close()); err != nil {
		t.Fatal(err)
	}
	if n := len(a.Kept) + len(a.Put); n != len(replicas) {
		t.Fatalf("%d of %d replicas sorted", n, len(replicas))
	}
	for _, dir := range []string{first, second} {
		if m, err := readMeta(dir); err != nil || m.ClusterID != theirs.ClusterID() {
			t.Errorf("%s: %v", dir, err)
		}
	}
}

// After the kill, only one of two directories has the new cluster id.
func TestAnAdoptionKilledBetweenDirectoriesIsFinished(t *testing.T) {
	base := withTopic(t, unfencedImage(t), 1)
	theirs := restoredImage(t, base, fsm.UUID{7}.String(), 0x22)
	for done := range 2 {
		dirs := []string{left(t, base), left(t, base)}
		if err := errors.Join(os.RemoveAll(filepath.Join(dirs[0], MetadataName)),
			os.RemoveAll(filepath.Join(dirs[1], MetadataName))); err != nil {
			t.Fatal(err)
		}
		m, err := readMeta(dirs[done])
		if err == nil {
			m.ClusterID = theirs.ClusterID()
			err = m.save()
		}
		if err != nil {
			t.Fatal(err)
		}
		a := plan(t, AdoptConfig{Dirs: dirs, Theirs: theirs, ClusterID: theirs.ClusterID()})
		if err := errors.Join(a.Run(), a.Close()); err != nil {
			t.Fatal(err)
		}
		for _, dir := range dirs {
			if m, err := readMeta(dir); err != nil || m.ClusterID != theirs.ClusterID() {
				t.Errorf("directory %d was done, and %s belongs to %s: %v", done, dir, m.ClusterID, err)
			}
		}
	}
}
