package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/brokerd/stray"
)

// Both directories are empty, so only the high watermarks tell them apart.
func TestAWipedLogIsShortenedAndANewOneIsNot(t *testing.T) {
	s := newTestManager(t)
	wiped := s.create(1)
	s.create(2)
	s.append(wiped)
	dir := filepath.Join(s.dir, stray.PartitionsDir, stray.PartitionName(wiped))
	if err := errors.Join(s.Close(), os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second start no longer has the old high watermark
		s.start()
		for _, p := range s.partitions.all() {
			if cut := p.id == wiped; p.log.Cut() != cut || (p.leader == nil) != cut {
				t.Errorf("%s: cut %t, leader %v", p.name(), p.log.Cut(), p.leader)
			}
		}
		if err := s.Close(); err != nil || s.CutsRecorded() {
			t.Fatalf("error %v, or the broker would be unfenced", err)
		}
	}
}
