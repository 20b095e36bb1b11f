package partlog

import "sync/atomic"

// gate is a mutex whose waiters block on a channel. It is held across disk I/O, and tests simulate slow disks with
// testing/synctest. There, virtual time does not advance while a goroutine waits for a sync.Mutex.
//
// The zero value is unlocked. The first waiter creates the channel, because most logs of a large broker are idle.
type gate struct {
	// users counts the holder and the waiters.
	users atomic.Int32
	// turn passes the lock from unlock to one waiter.
	turn atomic.Pointer[chan struct{}]
}

func (g *gate) lock() {
	if g.users.Add(1) > 1 {
		<-g.turns()
	}
}

func (g *gate) unlock() {
	if g.users.Add(-1) > 0 {
		g.turns() <- struct{}{}
	}
}

func (g *gate) tryLock() bool { return g.users.CompareAndSwap(0, 1) }

func (g *gate) turns() chan struct{} {
	if g.turn.Load() == nil {
		turn := make(chan struct{}, 1)
		g.turn.CompareAndSwap(nil, &turn)
	}
	return *g.turn.Load()
}
