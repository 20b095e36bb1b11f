package replica

import (
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

func TestRetentionWaitsForTrustedMetadata(t *testing.T) {
	s := newTestManager(t)
	p, err := s.partitions.get(s.create(1))
	if err != nil {
		t.Fatal(err)
	}
	s.versions(p.id, 3)
	later := epochZero.AddDate(1, 0, 0)
	s.untrusted.Store(true)
	if s.upkeep.retainAll(later); p.log.StartOffset() != 0 {
		t.Fatal("I22: retention deleted records although the metadata is not trusted")
	}
	s.untrusted.Store(false)
	if s.upkeep.retainAll(later); p.log.StartOffset() != 3 {
		t.Errorf("log start offset = %d, want 3", p.log.StartOffset())
	}
}

func TestRetentionWaitsUntilARestoreIsConfirmed(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.versions(id, 3)
	s.follow(s.restoredImage())
	s.checkNothingExpires(id)
}

func TestAnEmptyCleanupPolicyKeepsAllRecords(t *testing.T) {
	s := newTestManager(t)
	id := s.create(1)
	s.versions(id, 3)
	s.set(fsm.TopicResource("b"), "cleanup.policy", "")
	s.checkNothingExpires(id)
}

// checkNothingExpires checks that a partition with committed records still has all of them after a year.
func (s *testManager) checkNothingExpires(id fsm.PartitionID) {
	s.t.Helper()
	p, err := s.partitions.get(id)
	if err != nil {
		s.t.Fatal(err)
	}
	s.upkeep.retainAll(epochZero.AddDate(1, 0, 0))
	p.mu.Lock()
	defer p.mu.Unlock()
	if start, high := p.log.StartOffset(), p.highWatermark(); start != 0 || high != p.log.EndOffset() {
		s.t.Errorf("offsets %d to %d are readable, want 0 to %d", start, high, p.log.EndOffset())
	}
}
