package replica

import "testing"

func TestRetentionWaitsForTrustedMetadata(t *testing.T) {
	s := newTestManager(t)
	p, err := s.partition(s.create(1))
	if err != nil {
		t.Fatal(err)
	}
	s.versions(p.id, 3)
	later := epochZero.AddDate(1, 0, 0)
	s.trusted = false
	if s.retainAll(later); p.log.StartOffset() != 0 {
		t.Fatal("I22: retention deleted records although the metadata is not trusted")
	}
	s.trusted = true
	if s.retainAll(later); p.log.StartOffset() != 3 {
		t.Errorf("log start offset = %d, want 3", p.log.StartOffset())
	}
}
