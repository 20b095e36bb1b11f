package state

// Account is a part of the memory budget. The parts have separate limits, so that existing ids keep working when there
// is no space for new ones.
type Account int

const (
	// IDs counts the memory that an id holds until it expires.
	IDs Account = iota
	// Work counts open transactions and waiting calls.
	Work
	// Accounts is the number of accounts.
	Accounts
)

// Budget accounts for the memory of transactional ids. All partitions of a broker share one.
type Budget interface {
	// Allows reports whether the account has space for this many more bytes.
	Allows(a Account, bytes int) bool
	// Add records a change of usage. bytes is negative for a release.
	Add(a Account, bytes int)
}

// Estimates of memory. TestIdleIDIsSmall compares the first with the heap.
const (
	// entryBytes is an entry with its share of the map, without the text of its id.
	entryBytes = 150
	// activityBytes is an activity with its empty queues.
	activityBytes = 512
	// busyBytes is a write without partitions, or the goroutine of a job.
	busyBytes = 4 << 10
	// callBytes is a call with its request, without partitions.
	callBytes = 512
	// partitionBytes is a partition with its copy in a record, job or request.
	partitionBytes = 64
)

func idBytes(id string) int { return entryBytes + len(id) }

func (w *waiter) bytes() int { return callBytes + partitionBytes*len(w.partitions) }

// bytes recounts the activity instead of tracking each change, so that errors cannot accumulate.
func (a *activity) bytes() int {
	size := activityBytes + partitionBytes*len(a.partitions)
	if a.busy {
		size += busyBytes
	}
	for i := range a.waiting {
		size += a.waiting[i].bytes()
	}
	for i := range a.answering {
		size += a.answering[i].bytes()
	}
	return size
}

// charge adds to an account, also beyond its limit.
func (s *Transactions) charge(account Account, bytes int) {
	if bytes != 0 {
		s.charged[account] += bytes
		s.cfg.Budget.Add(account, bytes)
	}
}
