package main_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness"
)

// savedSnapshot is the JSON output of `skiff snapshot save`.
type savedSnapshot struct {
	ClusterID      string `json:"cluster_id"`
	Lineage        string
	MetadataOffset int64 `json:"metadata_offset"`
	KnownCommitted int64 `json:"known_committed_offset"`
	Digest         string
	Bytes          int64
}

// snapshots saves, inspects and compares snapshots of a live cluster. All quorum nodes share the archive directory.
func snapshots(k tool, archive string) {
	k.t.Helper()
	k.c.AwaitAgreement(30 * time.Second)
	file := func(name string) string { return filepath.Join(k.c.Dir(), name+".snapshot") }
	var live savedSnapshot
	k.runJSON(&live, "snapshot", "save", file("live"))
	k.fails("2", "already exists", "snapshot", "save", file("live"))
	for i, controller := range k.c.Controllers() {
		var again savedSnapshot
		k.runJSON(&again, "snapshot", "save", file("again"), "--from", controller, "--overwrite")
		if again != live {
			k.t.Errorf("node %d saved %+v, another %+v", i, again, live)
		}
	}
	var inspected struct {
		ClusterID string `json:"cluster_id"`
		Digest    string
		Topics    []struct{ Name string }
		Brokers   []struct{ ID int32 }
	}
	k.runJSON(&inspected, "snapshot", "inspect", file("live"), "--topics", "--brokers")
	if inspected.ClusterID != live.ClusterID || inspected.Digest != live.Digest ||
		len(inspected.Topics) != 0 || len(inspected.Brokers) != 3 {
		k.t.Errorf("inspected %+v", inspected)
	}
	if out, err := k.c.Skiff("snapshot", "diff", file("live"), "--live"); err != nil {
		k.t.Errorf("nothing has changed: %v\n%s", err, out)
	}
	if _, err := k.c.Skiff("topic", "create", "later"); err != nil {
		k.t.Fatal(err)
	}
	k.fails("1", "topic: 1", "snapshot", "diff", file("live"), "--live")
	disks(k, file)
	archived(k, archive)
}

// disks saves snapshots from the disks of a running broker and of a stopped quorum node.
func disks(k tool, file func(string) string) {
	k.t.Helper()
	var live, stored savedSnapshot
	harness.Eventually(k.t, 30*time.Second, "the metadata stays as it is while two disks are read", func() error {
		var after savedSnapshot // a restarted node registers shortly after it becomes ready
		k.c.AwaitAgreement(30 * time.Second)
		k.runJSON(&live, "snapshot", "save", file("now"), "--overwrite")
		k.runJSON(&stored, "snapshot", "save", file("b1"), "--data-dir", filepath.Join(k.c.Dir(), "b1"), "--overwrite")
		if k.runJSON(&after, "snapshot", "save", file("now"), "--overwrite"); after != live {
			return fmt.Errorf("it was %+v and is %+v", live, after)
		}
		return nil
	})
	if stored != live {
		k.t.Errorf("the broker's disk has %+v, the quorum %+v", stored, live)
	}
	k.fails("1", "a running node is using", "snapshot", "save", file("c1"), "--data-dir", filepath.Join(k.c.Dir(), "c1"))
	k.c.StopNode("c1")
	k.runJSON(&stored, "snapshot", "save", file("c1"), "--data-dir", filepath.Join(k.c.Dir(), "c1"))
	if stored.MetadataOffset < live.MetadataOffset || stored.KnownCommitted > stored.MetadataOffset ||
		stored.KnownCommitted < live.MetadataOffset-10 {
		k.t.Errorf("the quorum node's disk has %+v, the quorum had %+v", stored, live)
	}
	restartQuorumNode(k, "c1")
}

// restartQuorumNode restarts a node and waits for its registration, which can change the metadata seconds after the
// node is ready.
func restartQuorumNode(k tool, name string) {
	k.t.Helper()
	k.c.Restart(name)
	node := k.c.Node(name)
	c, err := client.New(client.Config{Controllers: node.Addresses})
	if err != nil {
		k.t.Fatal(err)
	}
	defer c.Close()
	harness.Eventually(k.t, 30*time.Second, name+" registers", func() error {
		status, statusErr := c.QuorumStatus(k.t.Context(), node.Addresses[0])
		img, err := c.ImageAsOf(k.t.Context(), node.Addresses[0], nil)
		if err := errors.Join(statusErr, err); err != nil {
			return err
		}
		known, ok := img.Controller(node.ID)
		if !ok || !bytes.Equal(known.Record().GetIncarnationId(), status.GetIncarnationId()) {
			return errors.New("the metadata does not have the new process")
		}
		return nil
	})
}

// archived waits until the archive has the current metadata, and verifies all its files.
func archived(k tool, archive string) {
	k.t.Helper()
	harness.Eventually(k.t, 30*time.Second, "the archive has the last change", func() error {
		_, err := k.c.Skiff("snapshot", "diff", newestIn(archive), "--live")
		return err
	})
	var files []string
	harness.Eventually(k.t, 30*time.Second, "retention has run after the last write", func() (err error) {
		files, err = filepath.Glob(filepath.Join(archive, "*.snapshot"))
		if err == nil && (len(files) == 0 || len(files) > 5) {
			return fmt.Errorf("%d files are archived, want 1 to 5", len(files))
		}
		return err
	})
	if out, err := k.c.Skiff(append([]string{"snapshot", "verify"}, files...)...); err != nil {
		k.t.Errorf("%v\n%s", err, out)
	}
	harness.Eventually(k.t, 30*time.Second, "the restarted c1 has checked the archive", func() error {
		status, err := k.c.Status("c1")
		if err != nil || status.QuorumStatus == nil || status.SnapshotArchive == nil ||
			status.SnapshotArchive.Failing || status.SnapshotArchive.LastSuccess == "" {
			return fmt.Errorf("status of the archive: %+v, %w", status.QuorumStatus, err)
		}
		return nil
	})
}

// newestIn returns the newest file of the archive. File names sort chronologically.
func newestIn(archive string) string {
	entries, err := os.ReadDir(archive)
	if err != nil || len(entries) == 0 {
		return archive
	}
	for i := len(entries) - 1; i >= 0; i-- {
		if strings.HasSuffix(entries[i].Name(), ".snapshot") {
			return filepath.Join(archive, entries[i].Name())
		}
	}
	return archive
}
