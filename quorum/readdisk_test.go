package quorum_test

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// contents returns the hash and modification time of every file in a directory.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	out := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			out[path] = "directory"
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		sum := sha256.Sum256(data)
		out[path] = info.ModTime().String() + string(sum[:])
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func sameContents(t *testing.T, before, after map[string]string) {
	t.Helper()
	for path, sum := range before {
		if after[path] != sum {
			t.Errorf("%s was changed", path)
		}
	}
	for path := range after {
		if _, ok := before[path]; !ok {
			t.Errorf("%s was made", path)
		}
	}
}

func TestDiskOfAStoppedNodeIsRead(t *testing.T) {
	t.Parallel()
	bubble(t, readStoppedNode)
}

func readStoppedNode(t *testing.T) {
	c := quorumtest.New(t, 1, nil)
	for broker := int32(1); broker <= 5; broker++ {
		mustRegister(t, c, broker)
	}
	n := c.Nodes[0]
	img := n.Image()
	if _, err := raftstore.ReadDisk(n.Dir); !errors.Is(err, disk.ErrLocked) {
		t.Errorf("while the node runs: %v", err)
	}
	if err := c.Terminate(n); err != nil {
		t.Fatal(err)
	}
	before := contents(t, n.Dir)
	d, err := raftstore.ReadDisk(n.Dir)
	if err != nil || d.Trouble != nil {
		t.Fatal(err, d)
	}
	sameContents(t, before, contents(t, n.Dir))
	if d.Image.Digest() != img.Digest() || d.Image.NextOffset() != img.NextOffset() {
		t.Errorf("the disk has %d %s, the node had %d %s",
			d.Image.NextOffset(), d.Image.Digest(), img.NextOffset(), img.Digest())
	}
	// The disk alone cannot prove that the last registration is committed.
	if d.Unknown != 1 || d.Committed.NextOffset() != img.NextOffset()-1 || d.SnapshotIndex != 1 {
		t.Errorf("%d entries beyond offset %d, snapshot %d", d.Unknown, d.Committed.AppliedOffset(), d.SnapshotIndex)
	}
	c.Start(n) // the read must not affect a restart
	c.Await("an open claim", func() bool { return c.Active() != nil })
}

func TestDiskWithoutASnapshotOrALog(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		mustRegister(t, c, 1)
		n := c.Nodes[0]
		if err := c.Terminate(n); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(filepath.Join(n.Dir, "raft", "raft.db")); err != nil {
			t.Fatal(err)
		}
		if d, err := raftstore.ReadDisk(n.Dir); err != nil ||
			!errors.Is(d.Trouble, raftstore.ErrNoRaftLog) || d.Image.AppliedOffset() != 0 {
			t.Errorf("without a log: %+v, %v", d, err)
		}
		if err := os.RemoveAll(filepath.Join(n.Dir, "raft", "snapshots")); err != nil {
			t.Fatal(err)
		}
		if _, err := raftstore.ReadDisk(n.Dir); err == nil {
			t.Error("a disk without a snapshot was read")
		}
	})
}
