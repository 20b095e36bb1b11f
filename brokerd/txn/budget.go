package txn

import (
	"sync/atomic"

	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// defaultBytes is the default of Config.BytesMax. It holds a million ids of 80 characters.
	defaultBytes = 256 << 20
	// workShare is the inverse of the budget's share for open transactions and waiting calls.
	workShare = 8
)

// budget implements state.Budget for all shards of a broker (I20).
//
// Checking and adding are separate steps, so requests in progress can exceed a limit by their own size. Ids that are
// loaded from the log are counted but never rejected.
type budget struct {
	limits [state.Accounts]int64
	used   [state.Accounts]atomic.Int64
	log    loglimit.Logger
}

func newBudget(bytes int64, log loglimit.Logger) *budget {
	return &budget{limits: [...]int64{state.IDs: bytes - bytes/workShare, state.Work: bytes / workShare}, log: log}
}

// Allows implements state.Budget.
func (b *budget) Allows(a state.Account, bytes int) bool {
	used := b.used[a].Load()
	if used+int64(bytes) <= b.limits[a] {
		return true
	}
	if a == state.IDs {
		b.log.Warn("new transactional id rejected: ids use too much memory; lower transactional.id.expiration.ms",
			"used", used, "limit", b.limits[a])
	} else {
		b.log.Warn("transaction request rejected: open transactions use too much memory", "requested", bytes,
			"used", used, "limit", b.limits[a])
	}
	return false
}

// Add implements state.Budget.
func (b *budget) Add(a state.Account, bytes int) { b.used[a].Add(int64(bytes)) }
