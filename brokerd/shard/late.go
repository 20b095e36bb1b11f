package shard

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// closeWait is how long a request that may be late waits for the end of its connection. After a network outage, TCP
	// can deliver the end one round trip after the request.
	closeWait = 200 * time.Millisecond
	// budgetPerSender sizes Senders. Two maps with about 50 bytes for each entry add a twentieth to the budget.
	budgetPerSender = 2 << 10
)

// KeepsEpoch reports whether a request belongs to a transaction of the classic protocol. The producer epoch does not
// show that such a request is late, because the next transaction has the same one
// (docs/internals/design/coordinators.md#late-requests).
func KeepsEpoch(req kmsg.Request) bool {
	key := kmsg.Key(req.Key())
	return key == kmsg.AddPartitionsToTxn || key == kmsg.AddOffsetsToTxn ||
		(key == kmsg.EndTxn || key == kmsg.TxnOffsetCommit) && req.GetVersion() < 5
}

// FindFor is like Find, but delays a transactional call that may have been sent before the shard started. Its producer
// may have retried it at another broker, which [Senders] cannot see. That producer has closed the connection, so ctx
// ends and the result is nil (I28).
func (set *Set) FindFor(ctx context.Context, key string, call *machine.Call) *Shard {
	found := set.Find(key)
	if found == nil || call.SentAfter.IsZero() || !call.SentAfter.Before(found.started) || !KeepsEpoch(call.Request) {
		return found
	}
	if !sleep.For(ctx, closeWait) {
		return nil
	}
	return set.Find(key)
}

// Senders holds the newest connection of each recent producer. It outlives the shards of a coordinator, because a
// partition can move away and back while a request is delayed. It is safe for concurrent use.
type Senders struct {
	limit int

	// mu guards the following. When recent is full, it replaces earlier.
	mu              sync.Mutex
	recent, earlier map[sender]uint64
}

type sender struct {
	producerID int64
	epoch      int16
}

// NewSenders returns the Senders of a coordinator with this memory budget.
func NewSenders(budgetBytes int64) *Senders {
	return &Senders{limit: int(budgetBytes / budgetPerSender), recent: map[sender]uint64{}}
}

// Late implements [machine.LateFunc].
func (s *Senders) Late(producerID int64, epoch int16, connection uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	from := sender{producerID, epoch}
	newest := max(connection, s.recent[from], s.earlier[from])
	if s.recent[from] = newest; len(s.recent) >= s.limit {
		s.recent, s.earlier = map[sender]uint64{}, s.recent
	}
	return connection < newest
}
