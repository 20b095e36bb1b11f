package raftstore

import (
	"sync"
	"time"
)

// operations tracks the store calls in progress, so that the node can detect a hung disk.
type operations struct {
	mu      sync.Mutex
	last    uint64               // most recent id; guarded by mu
	running map[uint64]Operation // by id, at most one per goroutine; guarded by mu
}

// Operation is a store call in progress.
type Operation struct {
	What  string
	Since time.Time
}

// begin registers an operation. Call end when it returns.
func (o *operations) begin(what string) (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last++
	id := o.last
	if o.running == nil {
		o.running = make(map[uint64]Operation)
	}
	o.running[id] = Operation{What: what, Since: time.Now()}
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.running, id)
	}
}

func (o *operations) oldest() (id uint64, op Operation) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, running := range o.running {
		if id == 0 || i < id {
			id, op = i, running
		}
	}
	return id, op
}

// Oldest returns the longest-running operation and its id. The id is 0 if the store is idle.
func (s *Store) Oldest() (id uint64, op Operation) { return s.ops.oldest() }
