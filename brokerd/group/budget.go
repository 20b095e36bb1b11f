package group

import (
	"fmt"
	"sync"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// defaultMemberBytes is the default of Config.MemberBytesMax.
	defaultMemberBytes = 256 << 20
	// smallMemberBytes is enough for an ordinary consumer. Larger members must leave a sixteenth of the budget free.
	smallMemberBytes = 16 << 10
	// groupShare is how many bytes a group may hold for each byte that it leaves free. So one group gets at most three
	// quarters of what the others do not use.
	groupShare = 3
)

// memberBudget implements state.Budget for all shards of a broker (I20). One host may use half of it.
//
// Checking and adding are separate steps, so requests in progress can exceed the limit by their own size. Members
// loaded from the log are counted but never rejected.
type memberBudget struct {
	limit int64
	log   loglimit.Logger

	// mu guards the following.
	mu              sync.Mutex
	used            int64
	byHost, byGroup map[string]int64
}

// Allows implements state.Budget.
func (b *memberBudget) Allows(o state.Owner, bytes int) bool {
	b.mu.Lock()
	used, usedByHost, usedByGroup := b.used, b.byHost[o.Host], b.byGroup[o.Group]
	b.mu.Unlock()
	reserve := (usedByGroup + int64(bytes)) / groupShare
	if bytes > smallMemberBytes {
		reserve = max(reserve, b.limit/16)
	}
	if int64(bytes)+reserve <= min(b.limit-used, b.limit/2-usedByHost) {
		return true
	}
	b.log.Warn("group request rejected: members use too much memory",
		"group", fmt.Sprintf("%.200s", o.Group), "address", o.Host,
		"requested", bytes, "used_by_group", usedByGroup, "used_by_address", usedByHost, "used", used, "limit", b.limit)
	return false
}

// Add implements state.Budget.
func (b *memberBudget) Add(o state.Owner, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += int64(bytes)
	if b.byHost[o.Host] += int64(bytes); b.byHost[o.Host] == 0 {
		delete(b.byHost, o.Host)
	}
	if b.byGroup[o.Group] += int64(bytes); b.byGroup[o.Group] == 0 {
		delete(b.byGroup, o.Group)
	}
}

func (b *memberBudget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
