package replica

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAFencedBrokerWithAHungDiskSendsClientsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestManager(t)
		id := s.create(1)
		p, err := s.partitions.get(id)
		if err != nil {
			t.Fatal(err)
		}
		defer p.dir.writes.End(p.dir.writes.Begin())
		time.Sleep(10 * time.Second)
		s.RenewLease(Heartbeat{Sent: time.Now(), SessionTimeout: 9 * time.Second, Fenced: true, MetadataOffset: 1 << 40})
		synctest.Wait()
		p.mu.Lock() // as the hung write does
		defer p.mu.Unlock()
		if isolated, connected := s.contacts.checkIsolation(); !s.Isolated(id) || isolated != 1 || connected != 0 {
			t.Errorf("isolated: %t; %d isolated and %d connected leaders, want 1 and 0", s.Isolated(id), isolated, connected)
		}
	})
}
