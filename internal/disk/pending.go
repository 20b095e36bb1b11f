package disk

import (
	"slices"
	"sync"
	"time"
)

// Pending tracks the operations that are waiting for a disk, so that another goroutine can notice a hung disk without
// touching it. The zero value is ready for use. A nil Pending tracks nothing.
//
//	defer pending.End(pending.Begin())
type Pending struct {
	mu sync.Mutex
	// began has the start of each operation, oldest first. mu guards it.
	began []time.Time
}

// Begin records the start of an operation. Pass the result to End.
func (p *Pending) Begin() time.Time {
	if p == nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.began = append(p.began, now)
	return now
}

// End records that an operation has returned.
func (p *Pending) End(began time.Time) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.began, began.Equal)
	p.began = slices.Delete(p.began, i, i+1)
}

// Longest returns for how long the oldest operation has been waiting, or 0 if nothing waits.
func (p *Pending) Longest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.began) == 0 {
		return 0
	}
	return time.Since(p.began[0])
}
