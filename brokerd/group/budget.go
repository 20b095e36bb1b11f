package group

import (
	"sync"

	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// defaultMemberBytes is the default of Config.MemberBytesMax.
	defaultMemberBytes = 256 << 20
	// smallMemberBytes is enough for an ordinary consumer. Larger members must leave an eighth of the budget free.
	smallMemberBytes = 16 << 10
)

// memberBudget implements state.Budget for all shards of a broker (I20). One host may use half of it.
//
// Checking and adding are separate steps, so requests in progress can exceed the limit by their own size. Members
// loaded from the log are counted but never rejected.
type memberBudget struct {
	limit int64
	log   loglimit.Logger

	// mu guards the following.
	mu     sync.Mutex
	used   int64
	byHost map[string]int64
}

// Allows implements state.Budget.
func (b *memberBudget) Allows(host string, bytes int) bool {
	b.mu.Lock()
	used, usedByHost := b.used, b.byHost[host]
	b.mu.Unlock()
	free := min(b.limit-used, b.limit/2-usedByHost)
	if bytes > smallMemberBytes {
		free -= b.limit / 8
	}
	if int64(bytes) <= free {
		return true
	}
	b.log.Warn("group request rejected: members use too much memory", "address", host, "requested", bytes,
		"used_by_address", usedByHost, "used", used, "limit", b.limit)
	return false
}

// Add implements state.Budget.
func (b *memberBudget) Add(host string, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += int64(bytes)
	if b.byHost[host] += int64(bytes); b.byHost[host] == 0 {
		delete(b.byHost, host)
	}
}

func (b *memberBudget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
