package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

func TestOnlyAnInSyncDurableReplicaGetsTheCompleteMark(t *testing.T) {
	for name, change := range map[string]func(*testReplica, *registration){
		"":            func(*testReplica, *registration) {},
		"not durable": func(_ *testReplica, r *registration) { r.settings.Durable = false },
		"out of sync": func(_ *testReplica, r *registration) { r.ISR = []int32{2} },
		"no leader":   func(_ *testReplica, r *registration) { r.Leader = noLeader },
		"fenced":      func(b *testReplica, _ *registration) { b.active[1] = false },
	} {
		b := newTestReplica(t)
		if _, err := b.log.AppendAsFollower(records(t, 0, 3, 2), 3); err != nil {
			t.Fatal(err)
		}
		r := b.registration(2, 4, 1, 2)
		r.settings.Durable = true
		change(b, &r)
		if _, err := b.becomeFollower(r); err != nil || b.inventory().GetComplete() {
			t.Fatalf("%s: I35: complete before the flush: %v", name, err)
		}
		b.flush()
		if got := b.inventory().GetComplete(); got != (name == "") || b.flushing.queued {
			t.Errorf("%s: I35: complete is %t, and another flush is queued: %t", name, got, b.flushing.queued)
		}
	}
}

func TestAPartitionStaysDurableUntilItsCompleteMarkIsGone(t *testing.T) {
	b := newTestReplica(t)
	b.lead(5, 1, 2)
	b.setDurable(true)
	b.runFlush()
	b.setDurable(false)
	b.mustAppend(1)
	b.fetchAs(2, 1)
	b.wantHigh(0, "while the log has the mark")
	if b.runFlush(); b.log.Complete() {
		t.Fatal("the mark is still there")
	}
	b.mustAppend(1)
	b.fetchAs(2, 2)
	b.wantHigh(2, "without the mark")
}

func TestALogBelowItsHighWatermarkLosesTheCompleteMark(t *testing.T) {
	s := newTestManager(t)
	intact, emptied := s.create(1), s.create(2)
	errs := s.AwaitFlushed(t.Context(), []Appended{s.startAppend(intact), s.startAppend(emptied)})
	for _, p := range s.partitions.all() {
		p.mu.Lock()
		p.settings.Durable = true
		p.mu.Unlock()
		errs = append(errs, p.log.SetComplete(true))
	}
	dir := s.dirs[0]
	errs = append(errs, s.Close())
	for _, name := range []string{"00000000000000000000.log", "partition.meta"} {
		errs = append(errs, os.Remove(filepath.Join(s.Manager.dirs.all[0].strays.PartitionDir(emptied), name)))
	}
	m, err := Open(Config{NodeID: 1, Directories: []Directory{dir}})
	if err = errors.Join(append(errs, err)...); err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	m.images.latest.Store(s.img)
	for id, want := range map[fsm.PartitionID]bool{intact: true, emptied: false} {
		p, err := m.opener.openIn(m.dirs.all[0], id, "t")
		if err != nil {
			t.Fatal(err)
		}
		if p.log.Complete() != want {
			t.Errorf("I35: a log that ends at %d is complete: %t", p.log.EndOffset(), !want)
		}
		if err := p.close(); err != nil {
			t.Error(err)
		}
	}
}
