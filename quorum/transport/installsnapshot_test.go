package transport

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestSnapshotProgressCountsTheBytesSent(t *testing.T) {
	a, b := endpoints(t)
	id, errDisk := b.self.ServerID(), errors.New("disk error")
	var sent, size int64
	data := io.MultiReader(bytes.NewReader(make([]byte, 41)), readerFunc(func([]byte) (int, error) {
		sent, size = a.network.SnapshotProgress(id)
		return 0, errDisk
	}))
	err := a.network.InstallSnapshot(id, b.self.ServerAddress(),
		&raft.InstallSnapshotRequest{LastLogIndex: 7, Size: 100}, &raft.InstallSnapshotResponse{}, data)
	if !errors.Is(err, errDisk) || sent != 41 || size != 100 {
		t.Errorf("got %d of %d bytes and %v, want 41 of 100 and the disk error", sent, size, err)
	}
	if _, size := a.network.SnapshotProgress(id); size != 0 {
		t.Errorf("the size is %d after the transfer, want 0", size)
	}
}
