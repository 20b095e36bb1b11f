package brokerd

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// Losing the last directory, or the one with the metadata log, stops the broker.
func TestFatalDirectoryFailures(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	ds, err := logdir.Open(dirs, filepath.Join(dirs[0], logdir.MetadataName), 1)
	if err := errors.Join(err, ds.Unlock()); err != nil {
		t.Fatal(err)
	}
	b := &Broker{directories: ds, session: &session{}, cfg: Config{}}
	b.replicas, err = replica.Open(replica.Config{Directories: b.replicaDirectories(), BrokerEpoch: func() int64 { return -1 }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.replicas.Close(); err != nil {
			t.Error(err)
		}
	})
	failure := func(i int) replica.DirectoryFailure {
		return replica.DirectoryFailure{Directory: replica.Directory{ID: ds.List[i].ID(), Path: dirs[i]}, Err: replica.ErrStorage}
	}
	if err := b.fatal(failure(1)); err != nil {
		t.Errorf("losing one of three directories is fatal: %v", err)
	}
	if err := b.fatal(failure(0)); !errors.Is(err, replica.ErrStorage) || !strings.Contains(err.Error(), "metadata log") {
		t.Errorf("without the metadata log: %v", err)
	}
	online, cordoned := b.usable()
	if len(online) != 3 || len(cordoned) != 0 || fsm.UUID(online[0]) != ds.List[0].ID() {
		t.Errorf("online %x, cordoned %x", online, cordoned)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.watchDirectories(ctx); err != nil {
		t.Errorf("watching ended with %v", err)
	}
}
