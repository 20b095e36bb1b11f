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
		p, err := s.partition(id)
		if err != nil {
			t.Fatal(err)
		}
		defer p.dir.writes.End(p.dir.writes.Begin())
		time.Sleep(10 * time.Second)
		s.RenewLease(Heartbeat{Sent: time.Now(), SessionTimeout: 9 * time.Second, Fenced: true, MetadataOffset: 1 << 40})
		time.Sleep(time.Second)
		synctest.Wait()
		p.mu.Lock() // as the hung write does
		defer p.mu.Unlock()
		if !s.Isolated(id) || !s.CutOff() {
			t.Errorf("isolated %t, cut off %t, want both", s.Isolated(id), s.CutOff())
		}
	})
}
