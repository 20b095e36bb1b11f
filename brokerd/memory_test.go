package brokerd

import (
	"math"
	"testing"
)

// Half of the memory must remain even if every budget is full.
func TestBudgetsFitIntoTheMemory(t *testing.T) {
	for _, limit := range []int64{64 << 20, 108 << 20, 400 << 20, 1 << 30, 4 << 30, 64 << 30, math.MaxInt64} {
		b := BudgetsFor(limit)
		if sum := b.Requests + b.Answers + b.Replication + b.Groups + b.Transactions + b.Cleaner; sum > limit/2 {
			t.Errorf("budgets of %d MiB take %d MiB of memory: %+v", limit>>20, sum>>20, b)
		}
		for _, budget := range []int64{b.Requests, b.Answers, b.Groups, b.Transactions, b.Cleaner} {
			if budget <= 0 {
				t.Errorf("a budget of %d MiB of memory is empty: %+v", limit>>20, b)
			}
		}
	}
	if got := BudgetsFor(64 << 30); got != mostBudgets {
		t.Errorf("a large machine gets %+v, want %+v", got, mostBudgets)
	}
	if got := BudgetsFor(0); got != mostBudgets {
		t.Errorf("an unknown limit gives %+v, want %+v", got, mostBudgets)
	}
}

// A small container gets small limits, even if the configuration asks for larger ones.
func TestLimitsOfABrokerFollowItsMemory(t *testing.T) {
	small := Config{MemoryLimit: 108 << 20, CleanMemory: 128 << 20}
	small.Limits.RequestBytesMax = 100 << 20
	small = small.withDefaults()
	b := BudgetsFor(108 << 20)
	l := small.Limits
	if l.InFlightBytesMax != b.Requests || l.AnswerBytesMax != b.Answers || int64(l.RequestBytesMax) != b.Requests ||
		int64(l.FetchBytesMax) != b.Answers/4 || small.CleanMemory != b.Cleaner {
		t.Errorf("limits of a container of 108 MiB are %+v, compaction takes %d", l, small.CleanMemory)
	}
	asked := Config{MemoryLimit: 64 << 30, CleanMemory: 1 << 20}
	asked.Limits.RequestBytesMax = 2000
	if asked = asked.withDefaults(); asked.Limits.RequestBytesMax != 2000 || asked.CleanMemory != 1<<20 {
		t.Errorf("smaller limits that were set are gone: %+v, %d", asked.Limits, asked.CleanMemory)
	}
}

// The default of max.connections must leave enough file descriptors and memory for other uses.
func TestConnectionsFitIntoFilesAndMemory(t *testing.T) {
	for _, test := range []struct {
		memory int64
		files  int
		want   int
	}{{0, 1024, 384}, {64 << 30, 1024, 384}, {128 << 20, 1 << 20, 1024}, {8 << 30, 1 << 20, 65536}, {1, 1, 1}} {
		if got := connectionsFor(test.memory, test.files); got != test.want {
			t.Errorf("%d MiB and %d files give %d connections, want %d", test.memory>>20, test.files, got, test.want)
		}
	}
	asked := Config{MemoryLimit: 1 << 20}
	asked.Limits.ConnectionsMax = 5000
	if got := asked.withDefaults().Limits.ConnectionsMax; got != 5000 {
		t.Errorf("the limit that was set became %d", got)
	}
}

func TestADecodedRequestFitsIntoASmallContainer(t *testing.T) {
	for limit, want := range map[int64]int{128 << 20: 512 << 10, 1 << 30: 4 << 20, 0: 4 << 20} {
		if got := (Config{MemoryLimit: limit}).withDefaults().Limits.SmallRequestBytesMax; got != want {
			t.Errorf("with %d MiB of memory, a request may have %d bytes, want %d", limit>>20, got, want)
		}
	}
}
