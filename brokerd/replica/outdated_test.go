package replica

import (
	"errors"
	"testing"
	"testing/synctest"
)

func TestAnOutdatedBrokerRefusesClientsWithoutWaitingForItsDisk(t *testing.T) {
	runSessionTest(t, func(t *testing.T, s sessionTest) {
		p, shared, single := s.p, s.p.id, s.create(20)
		s.MarkOutdated(s.images.applied.Load().NextOffset())
		synctest.Wait()
		p.mu.Lock() // as a hung append does
		_, err := s.Append(shared, nil, AppendOptions{LeaderEpoch: noEpoch})
		read := s.Fetch(t.Context(), FetchRequest{ReplicaID: ConsumerReplicaID, Partitions: []FetchPartition{{ID: shared}}})
		if !errors.Is(err, ErrNotLeaderOrFollower) || !errors.Is(read[0].Err, ErrNotLeaderOrFollower) || !s.Isolated(shared) {
			t.Errorf("append: %v; fetch: %v; isolated: %t", err, read[0].Err, s.Isolated(shared))
		}
		p.mu.Unlock()
		s.append(single)
		s.create(21) // newer metadata
		s.append(shared)
	})
}
