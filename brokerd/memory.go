package brokerd

import "github.com/skiffmq/skiff/brokerd/partlog"

// Budgets are the most bytes that each large user of memory in a broker may hold. Below them a broker makes clients wait instead
// of growing until the kernel ends it.
type Budgets struct {
	// Requests of clients and followers, while they arrive and while they are handled.
	Requests int64
	// Answers that are ready and that their clients have not taken yet.
	Answers int64
	// Replication limits the responses that this broker receives as a follower.
	Replication int64
	// Groups is for what members of consumer groups have sent of themselves.
	Groups int64
	// Cleaner is for the keys of a log while it is compacted.
	Cleaner int64
}

// mostBudgets are the budgets of a process that has memory enough. More would not make a broker faster.
var mostBudgets = Budgets{Requests: 256 << 20, Answers: 256 << 20, Replication: 256 << 20, Groups: 256 << 20, Cleaner: 128 << 20}

// BudgetsFor divides the memory of a process: limit is the soft limit of the Go runtime, 0 if none is known. All budgets together
// are less than half of it. The other half is for the metadata, for goroutines, and for garbage that is not collected yet.
func BudgetsFor(limit int64) Budgets {
	if limit <= 0 {
		return mostBudgets
	}
	return Budgets{
		Requests:    min(mostBudgets.Requests, limit/8),
		Answers:     min(mostBudgets.Answers, limit/6),
		Replication: min(mostBudgets.Replication, limit/16),
		Groups:      min(mostBudgets.Groups, limit/16),
		Cleaner:     min(mostBudgets.Cleaner, limit/16),
	}
}

// shareMemory bounds what the parts of the broker may hold by the memory of the process. A limit that was set stays if it is smaller.
func (c *Config) shareMemory() {
	b := BudgetsFor(c.MemoryLimit)
	bound(&c.Limits.InFlightBytesMax, b.Requests, b.Requests)
	bound(&c.Limits.AnswerBytesMax, b.Answers, b.Answers)
	bound(&c.CleanMemory, b.Cleaner, b.Cleaner)
	if c.Limits.ConnectionsMax <= 0 {
		c.Limits.ConnectionsMax = connectionsFor(c.MemoryLimit, partlog.ProcessFileLimit())
	}
	// No single request is larger than what all of them may hold, and four answers fit at a time.
	bound(&c.Limits.RequestBytesMax, defaultRequestBytes, int(b.Requests))
	bound(&c.Limits.FetchBytesMax, defaultFetchBytes, int(b.Answers/4))
}

// connectionBytes is what a connection can hold besides the budgets: its buffers, and one small request.
const connectionBytes = 128 << 10

// connectionsFor returns how many clients a process can serve at a time. Half of its files are for logs, and an eighth is for all
// that is neither a log nor a client.
func connectionsFor(memory int64, files int) int {
	most := files * 3 / 8
	if memory > 0 {
		most = min(most, int(memory/connectionBytes))
	}
	return max(most, 1)
}

// logMemory says how the memory was divided: with little of it clients wait, and large requests are refused.
func (c *Config) logMemory() {
	c.Logger.Info("memory budgets", "limit", c.MemoryLimit, "requests", c.Limits.InFlightBytesMax, "answers", c.Limits.AnswerBytesMax,
		"groups", BudgetsFor(c.MemoryLimit).Groups, "compaction", c.CleanMemory, "largest_request", c.Limits.RequestBytesMax, "connections", c.Limits.ConnectionsMax)
}

const (
	// defaultRequestBytes is Kafka's default of socket.request.max.bytes.
	defaultRequestBytes = 100 << 20
	// defaultFetchBytes is the most records in one answer to a Fetch.
	defaultFetchBytes = 16 << 20
)

// bound gives *limit its default if it is not set, and makes it no larger than most.
func bound[T int | int64](limit *T, byDefault, most T) {
	if *limit <= 0 {
		*limit = byDefault
	}
	*limit = min(*limit, most)
}
