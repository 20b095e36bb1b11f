package bootstrap_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// lost returns the image to restore: two brokers and one topic.
func lost(t *testing.T) *fsm.Image {
	t.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(), NextMetadataOffset: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	leader, epoch := int32(1), int32(7)
	records := []*metadatav1.Record{broker(1, 1), broker(2, 2), unfenced(1, 1), unfenced(2, 2), {
		Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{TopicId: fsm.UUID{3}.Bytes(), Name: "orders"}},
	}}
	records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
		TopicId: fsm.UUID{3}.Bytes(), Replicas: []int32{1, 2}, Isr: []int32{1, 2},
		Leader: leader, LeaderEpoch: epoch, PartitionEpoch: epoch,
		Directories: [][]byte{fsm.UUID{4, 1}.Bytes(), fsm.UUID{4, 2}.Bytes()},
	}}})
	img, _, err = fsm.FoldBatches(img, []*metadatav1.Batch{{RequestId: fsm.UUID{5}.Bytes(), Records: records}}, 3)
	if err != nil {
		t.Fatal(err)
	}
	return img
}

func broker(id int32, epoch int64) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
		BrokerId: id, BrokerEpoch: epoch, IncarnationId: fsm.UUID{6, byte(id)}.Bytes(), Fenced: true,
		Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 9092}},
		Directories: [][]byte{fsm.UUID{4, byte(id)}.Bytes()},
	}}}
}

func unfenced(id int32, epoch int64) *metadatav1.Record {
	no := false
	return &metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
		BrokerId: id, BrokerEpoch: epoch, Fenced: &no,
	}}}
}

func restoreWith(t *testing.T, c *quorumtest.Cluster, r bootstrap.Restoration, opts bootstrap.Options) (bootstrap.Restored, error) {
	t.Helper()
	if opts.Dial == nil {
		opts.Dial = c.Net.Host("tool").Dial
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	return bootstrap.Restore(ctx, c.Voters(), r, opts)
}

// checkRestored compares the running quorum with the restore's result.
func checkRestored(t *testing.T, c *quorumtest.Cluster, done bootstrap.Restored) {
	t.Helper()
	awaitOne(t, c)
	img := c.Active().Image()
	if img.ClusterID() != done.ClusterID || img.Lineage().ID != done.Lineage ||
		!img.Lineage().Descends(done.Before.Lineage().ID) {
		t.Errorf("cluster %s, lineage %+v; the restore said %s, %s",
			img.ClusterID(), img.Lineage(), done.ClusterID, done.Lineage)
	}
	if img.NumTopics() != done.Before.NumTopics() || img.NumLeaderless() != img.NumPartitions() || img.Confirmed() {
		t.Errorf("%d topics, %d of %d partitions without a leader, confirmed %t",
			img.NumTopics(), img.NumLeaderless(), img.NumPartitions(), img.Confirmed())
	}
	if img.NextOffset() <= done.Before.NextOffset() || img.ControllerEpoch() <= done.Before.ControllerEpoch() {
		t.Errorf("offset %d after %d, controller epoch %d after %d",
			img.NextOffset(), done.Before.NextOffset(), img.ControllerEpoch(), done.Before.ControllerEpoch())
	}
	if err := fsm.Check(img); err != nil {
		t.Error(err)
	}
}

// A restore reaches every voter, is idempotent, and survives a restart.
func TestRestoreBeginsANewLineage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		r := bootstrap.Restoration{Image: lost(t), Replace: true}
		planned, err := restoreWith(t, c,
			bootstrap.Restoration{Image: r.Image, Replace: true, DryRun: true}, bootstrap.Options{})
		if err != nil || planned.ClusterID != r.Image.ClusterID() || c.Nodes[0].Status().Formatted {
			t.Fatalf("dry run: %+v, %v", planned.Result, err)
		}
		done, err := restoreWith(t, c, r, bootstrap.Options{})
		if err != nil || done.AlreadyInitialised || done.Resumed {
			t.Fatalf("%+v, %v", done.Result, err)
		}
		checkRestored(t, c, done)
		again, err := restoreWith(t, c, r, bootstrap.Options{})
		if err != nil || !again.AlreadyInitialised || again.Lineage != done.Lineage ||
			again.After.Digest() != done.After.Digest() {
			t.Errorf("again: %+v, %v", again.Result, err)
		}
		for _, n := range c.Nodes {
			c.Crash(n)
			c.Start(n)
		}
		checkRestored(t, c, done)
	})
}

// After a commit, a restore with another file, mode or newer witnesses is refused. So is a restore after an init.
func TestRestoreOfSomethingElseIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		img := lost(t)
		done, err := restoreWith(t, c, bootstrap.Restoration{Image: img}, bootstrap.Options{})
		if err != nil || done.ClusterID == img.ClusterID() {
			t.Fatalf("%+v, %v", done.Result, err)
		}
		checkRestored(t, c, done)
		_, err = restoreWith(t, c, bootstrap.Restoration{Image: done.Before, Replace: true}, bootstrap.Options{})
		wantRefused(t, err, "as the new cluster "+done.ClusterID)
		_, err = restoreWith(t, c, bootstrap.Restoration{Image: done.After}, bootstrap.Options{})
		wantRefused(t, err, "another snapshot", img.Digest().String())
		witness := recovery.Witness{Name: "w", ClusterID: img.ClusterID(), Lineage: fsm.LineageID{Number: 5, UUID: fsm.UUID{8}}}
		_, err = restoreWith(t, c,
			bootstrap.Restoration{Image: img, Witnesses: []recovery.Witness{witness}}, bootstrap.Options{})
		wantRefused(t, err, "did not account for")
		_, err = restoreWith(t, c, bootstrap.Restoration{Image: img}, bootstrap.Options{ClusterID: fsm.UUID{9}.String()})
		wantRefused(t, err, fsm.UUID{9}.String())

		other := quorumtest.New(t, 3, nil)
		_, err = restoreWith(t, other, bootstrap.Restoration{Image: img}, bootstrap.Options{})
		wantRefused(t, err, "an init")
	})
}

// Invalid inputs are rejected before any node is contacted.
func TestContradictoryRestorationsAreRefused(t *testing.T) {
	img := lost(t)
	voters := []bootstrap.Voter{{NodeID: 101, Address: "unused:1"}}
	for name, c := range map[string]struct {
		r         bootstrap.Restoration
		clusterID string
	}{
		"replaces under another id": {bootstrap.Restoration{Image: img, Replace: true}, fsm.UUID{9}.String()},
		"a drill under the old id":  {bootstrap.Restoration{Image: img}, img.ClusterID()},
		"a witness from another cluster": {
			bootstrap.Restoration{Image: img, Witnesses: []recovery.Witness{{Name: "w", ClusterID: fsm.UUID{7}.String()}}}, "",
		},
	} {
		_, err := bootstrap.Restore(t.Context(), voters, c.r, bootstrap.Options{ClusterID: c.clusterID})
		if !errors.Is(err, bootstrap.ErrRestoration) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The new offsets and epochs must exceed those of every witness.
func TestWitnessesRaiseTheNewNumbers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 1, nil)
		img := lost(t)
		done, err := restoreWith(t,
			c, bootstrap.Restoration{Image: img, Replace: true, GoBack: true, Witnesses: []recovery.Witness{
				{Name: "a", ClusterID: img.ClusterID(), Lineage: fsm.LineageID{
					Number: 4, UUID: fsm.UUID{8},
				}, Reached: recovery.Position{Next: 10, Epoch: 1 << 40}},
				{Name: "b", ClusterID: img.ClusterID(), Lineage: img.Lineage().ID, Reached: recovery.Position{Next: 1 << 50, Epoch: 5}},
			}}, bootstrap.Options{})
		if err != nil {
			t.Fatal(err)
		}
		checkRestored(t, c, done)
		now := c.Active().Image()
		if now.Lineage().ID.Number != 5 || now.NextOffset() <= 1<<50 || now.ControllerEpoch() <= 1<<40 {
			t.Errorf("lineage %s, offset %d, controller epoch %d", now.Lineage().ID, now.NextOffset(), now.ControllerEpoch())
		}
	})
}

// Two restores of one file create unrelated lineages.
func TestSameFileTwiceMakesTwoClusters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		img := lost(t)
		var lineages []fsm.Lineage
		for range 2 {
			c := quorumtest.Start(t, 1, nil)
			done, err := restoreWith(t, c, bootstrap.Restoration{Image: img, Replace: true}, bootstrap.Options{})
			if err != nil {
				t.Fatal(err)
			}
			lineages = append(lineages, done.After.Lineage())
		}
		if a, b := lineages[0], lineages[1]; a.ID == b.ID || a.Descends(b.ID) || b.Descends(a.ID) {
			t.Errorf("lineages %+v and %+v", a, b)
		}
	})
}

// A restore supersedes an earlier attempt that is given as a witness. A drill supersedes nothing.
func TestARestoreTakesThePlaceOfAnEarlierOne(t *testing.T) {
	t.Parallel()
	for _, replace := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			img := lost(t)
			var earlier []recovery.Witness
			for range 3 {
				c := quorumtest.Start(t, 1, nil)
				r := bootstrap.Restoration{Image: img, Replace: replace, GoBack: true, Witnesses: earlier}
				done, err := restoreWith(t, c, r, bootstrap.Options{})
				if err != nil {
					t.Fatal(err)
				}
				for _, w := range earlier {
					if now := done.After.Lineage(); now.Descends(w.Lineage) != replace {
						t.Errorf("replace %v: lineage %+v after %+v", replace, now, w.Lineage)
					}
				}
				if again, err := restoreWith(t, c, r, bootstrap.Options{}); err != nil || !again.AlreadyInitialised {
					t.Errorf("repeated: %+v, %v", again.Result, err)
				}
				w := recovery.FromImage("attempt", recovery.NoBroker, done.After)
				w.ClusterID = img.ClusterID() // a drill has a cluster id of its own
				earlier = append(earlier, w)
			}
		})
	}
}

// Repeating an interrupted restore produces one quorum, with the plan that was already prepared.
func TestRestoreResumesWhereverTheToolDied(t *testing.T) {
	t.Parallel()
	for left := 1; ; left++ {
		finished := false
		synctest.Test(t, func(t *testing.T) {
			c := quorumtest.Start(t, 3, nil)
			tool := &dyingTool{left: left, dial: c.Net.Host("tool").Dial}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			r := bootstrap.Restoration{Image: lost(t), Replace: true}
			first, err := bootstrap.Restore(ctx, c.Voters(), r, bootstrap.Options{Dial: tool.Dial, AttemptTimeout: time.Second})
			finished = err == nil
			second, err := restoreWith(t, c, r, bootstrap.Options{})
			if err != nil {
				t.Fatalf("died after %d writes, then: %v", left, err)
			}
			if finished && (!second.AlreadyInitialised || second.Lineage != first.Lineage) {
				t.Errorf("finished, then %+v", second.Result)
			}
			checkRestored(t, c, second)
		})
		if finished || t.Failed() {
			return
		}
	}
}

// Init must refuse to complete a partly committed restore.
func TestInitDoesNotEndARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		options := c.BootstrapOptions()
		options.Progress = func(step string) {
			if strings.HasPrefix(step, "committing on node 102") {
				cancel()
			}
		}
		_, err := bootstrap.Restore(ctx, c.Voters(), bootstrap.Restoration{Image: lost(t), Replace: true}, options)
		if err == nil || !c.Nodes[0].Status().Formatted || c.Nodes[2].Status().Formatted {
			t.Fatalf("the restore did not end between two commits: %v\n%s", err, c.Describe())
		}
		_, err = initWith(t, c, c.Voters(), bootstrap.Options{})
		wantRefused(t, err, "a restore of cluster")
		var refused *exit.Error
		if errors.As(err, &refused) && !strings.Contains(refused.Fix, "snapshot restore") {
			t.Errorf("fix %q", refused.Fix)
		}
	})
}

// One of three disks is lost, and the operator mistakenly runs a restore. It must be refused, because it would
// permanently stop the two healthy nodes.
func TestRestoreSparesARunningQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		// The restore finds the running nodes through their addresses in the snapshot.
		c.Await("all nodes to register", func() bool {
			return len(slices.Collect(c.Active().Image().Controllers())) == len(c.Nodes)
		})
		img := c.Active().Image()
		lost := c.Nodes[2]
		c.Crash(lost)
		c.AwaitSame() // the lost node may have been the leader
		lost.Dir = t.TempDir()
		c.Start(lost)
		only := []bootstrap.Voter{{NodeID: lost.ID, Address: lost.Addr}}
		restore := func(r bootstrap.Restoration) (bootstrap.Restored, error) {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			r.Image, r.Replace, r.GoBack = img, true, true // an election may have followed the snapshot
			return bootstrap.Restore(ctx, only, r, bootstrap.Options{Dial: c.Net.Host("tool").Dial})
		}
		for _, dryRun := range []bool{true, false} {
			_, err := restore(bootstrap.Restoration{DryRun: dryRun})
			wantRefused(t, err, "2 of its 3 voters answer (101, 102)")
		}
		if lost.Status().Formatted || c.Active() == nil {
			t.Error("the refused restore has changed something")
		}
		planned, err := restore(bootstrap.Restoration{DryRun: true, EndRunning: true})
		if err != nil || !slices.Equal(planned.Running, []int32{101, 102}) {
			t.Errorf("permitted: running %v, %v", planned.Running, err)
		}
		c.Crash(c.Nodes[0]) // one of three is not a majority
		if _, err := restore(bootstrap.Restoration{}); err != nil {
			t.Errorf("without a majority: %v", err)
		}
	})
}

// The restore was complete, so the advice to repeat it would be wrong.
func TestInitNamesADiskThatWasLostAfterARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		if _, err := restoreWith(t, c, bootstrap.Restoration{Image: lost(t), Replace: true},
			bootstrap.Options{}); err != nil {
			t.Fatal(err)
		}
		c.Wipe(c.Nodes[2])
		_, err := initWith(t, c, c.Voters(), bootstrap.Options{})
		wantRefused(t, err, "wiped or replaced")
	})
}

func TestRestoreDropsNewerMetadataOnlyOnPurpose(t *testing.T) {
	t.Parallel()
	img := lost(t)
	own, next := img.Lineage().ID, img.NextOffset()
	witness := func(lineage fsm.LineageID, next int64) bootstrap.Restoration {
		return bootstrap.Restoration{Witnesses: []recovery.Witness{
			{Name: "w", ClusterID: img.ClusterID(), Lineage: lineage, Reached: recovery.Position{Next: next}},
		}}
	}
	brokers := func(err error) bootstrap.Restoration {
		return bootstrap.Restoration{AskBroker: func(context.Context, string, *fsm.Broker) (int32, error) { return -1, err }}
	}
	for name, tt := range map[string]struct {
		r       bootstrap.Restoration
		refused bool
	}{
		"the same offset":            {witness(own, next), false},
		"one more record":            {witness(own, next+1), true},
		"a later restore":            {witness(fsm.LineageID{Number: 2, UUID: fsm.UUID{8}}, 1), true},
		"brokers that do not report": {brokers(nil), true},
		"brokers that are down":      {brokers(errors.New("connection refused")), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, r := quorumtest.Start(t, 1, nil), tt.r
			r.Image, r.Replace = img, true
			_, err := restoreWith(t, c, r, bootstrap.Options{WatchForBrokers: true})
			if errors.Is(err, bootstrap.ErrNewerMetadata) != tt.refused || c.Nodes[0].Status().Formatted == tt.refused {
				t.Errorf("%s: %v, want refused: %t", name, err, tt.refused)
			}
			r.GoBack = true
			if _, err := restoreWith(t, c, r, bootstrap.Options{}); err != nil {
				t.Errorf("%s, on purpose: %v", name, err)
			}
		})
	}
}
