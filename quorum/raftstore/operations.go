package raftstore

import (
	"sync"
	"time"
)

// operations are those of the raft store that have begun and not returned.
type operations struct {
	mu      sync.Mutex
	last    uint64               // id of the operation that began last; guarded by mu
	running map[uint64]Operation // by id; guarded by mu. As many as goroutines of Raft use the store at once: a handful
}

// Operation is one of them.
type Operation struct {
	What  string
	Since time.Time
}

// begin notes an operation until the function that it returns is called.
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

// oldest gives the operation that began first and its id; 0 if none is running.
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
