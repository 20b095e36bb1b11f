package txn

import (
	"maps"
	"slices"
	"sync"
)

// blockedIDs collects the blocked ids of all shards, so that a health report needs no search through a million ids.
type blockedIDs struct {
	mu sync.Mutex
	// counts, guarded by mu, has the number of machines that block each id. A machine can overlap with its successor.
	counts map[string]int
}

func (b *blockedIDs) add(id string, change int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.counts == nil {
		b.counts = map[string]int{}
	}
	if b.counts[id] += change; b.counts[id] == 0 {
		delete(b.counts, id)
	}
}

func (b *blockedIDs) list() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.counts))
}
