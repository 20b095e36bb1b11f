package brokerd

import "github.com/skiffmq/skiff/brokerd/vfs"

// Budgets limits the bytes that each large consumer of memory may hold (docs/internals/design/limits.md#memory). When a
// budget is exhausted, clients wait or retry, so that the broker does not run out of memory.
type Budgets struct {
	// Requests limits the requests that are being read or handled.
	Requests int64
	// Answers limits the responses that clients have not read yet.
	Answers int64
	// Replication limits the responses that this broker receives as a follower. Mirrors get as much again, and
	// room for the largest batch.
	Replication int64
	// Groups limits the metadata and assignments of group members.
	Groups int64
	// Transactions limits the transactional ids, and the requests that wait for them.
	Transactions int64
	// Cleaner limits the key map of log compaction.
	Cleaner int64
}

// mostBudgets caps the budgets on large machines. More would not make a broker faster.
var mostBudgets = Budgets{Requests: 256 << 20, Answers: 256 << 20, Replication: 256 << 20, Groups: 256 << 20, Transactions: 512 << 20, Cleaner: 128 << 20}

// BudgetsFor derives the budgets from the Go runtime's soft memory limit; 0 means unknown. They add up to less than
// half of it. The rest is for metadata, goroutines and uncollected garbage.
func BudgetsFor(limit int64) Budgets {
	if limit <= 0 {
		return mostBudgets
	}
	return Budgets{
		Requests:     min(mostBudgets.Requests, limit/8),
		Answers:      min(mostBudgets.Answers, limit/6),
		Replication:  min(mostBudgets.Replication, limit/16),
		Groups:       min(mostBudgets.Groups, limit/16),
		Transactions: min(mostBudgets.Transactions, limit/20),
		Cleaner:      min(mostBudgets.Cleaner, limit/32),
	}
}

// shareMemory caps the configured limits at the budgets.
func (c *Config) shareMemory() {
	b := BudgetsFor(c.MemoryLimit)
	bound(&c.Limits.InFlightBytesMax, b.Requests, b.Requests)
	bound(&c.Limits.AnswerBytesMax, b.Answers, b.Answers)
	bound(&c.CleanMemory, b.Cleaner, b.Cleaner)
	if c.Limits.ConnectionsMax <= 0 {
		c.Limits.ConnectionsMax = connectionsFor(c.MemoryLimit, vfs.ProcessFileLimit())
		c.Limits.ConnectionsReserved = c.Limits.ConnectionsMax / 16
	}
	// One request, and four responses, must fit into their budgets.
	bound(&c.Limits.RequestBytesMax, defaultRequestBytes, int(b.Requests))
	bound(&c.Limits.FetchBytesMax, defaultFetchBytes, int(b.Answers/4))
	// Other requests can grow a hundredfold when they are decoded.
	bound(&c.Limits.SmallRequestBytesMax, defaultSmallRequestBytes, int(b.Requests/32))
}

// connectionBytes is the memory per connection that no budget counts: its buffers and one small request.
const connectionBytes = 128 << 10

// connectionsFor returns the default of max.connections. It reserves half of the file descriptors for logs and an
// eighth for other uses.
func connectionsFor(memory int64, files int) int {
	most := files * 3 / 8
	if memory > 0 {
		most = min(most, int(memory/connectionBytes))
	}
	return max(most, 1)
}

// plainBytesFor returns the size to which one batch may be decompressed. Only one such batch is in memory, and it
// briefly needs up to four times as much.
func plainBytesFor(memory int64) int {
	return int(BudgetsFor(memory).Requests / 2)
}

// logMemory logs the budgets, which explain why a broker with little memory delays or rejects large requests.
func (c *Config) logMemory() {
	c.Logger.Info("memory budgets",
		"limit", c.MemoryLimit, "requests", c.Limits.InFlightBytesMax, "responses", c.Limits.AnswerBytesMax,
		"groups", BudgetsFor(c.MemoryLimit).Groups, "transactions", BudgetsFor(c.MemoryLimit).Transactions,
		"compaction", c.CleanMemory, "largest_request", c.Limits.RequestBytesMax, "connections", c.Limits.ConnectionsMax)
}

const (
	// defaultRequestBytes is Kafka's default of socket.request.max.bytes.
	defaultRequestBytes = 100 << 20
	// defaultSmallRequestBytes bounds requests other than Produce.
	defaultSmallRequestBytes = 4 << 20
	// defaultFetchBytes bounds the records in one Fetch response.
	defaultFetchBytes = 16 << 20
)

// bound sets *limit to its default if it is unset, and caps it at most.
func bound[T int | int64](limit *T, byDefault, most T) {
	if *limit <= 0 {
		*limit = byDefault
	}
	*limit = min(*limit, most)
}
