package transactions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/test/harness/records"
)

// Kinds of violation that belong to a run, and not to its history.
const (
	// Unfinished: the final reads failed, so anomalies may be missing.
	Unfinished records.Kind = "unfinished"
	// Idle: something that the run is meant to test has never happened.
	Idle records.Kind = "idle"
)

// stuckAfter is the time after which all transactions of stopped clients must have ended.
const stuckAfter = transactionTimeout + 5*time.Second

// valuesCompacted counts the committed values that compaction has removed.
const valuesCompacted = "values compacted"

// errStuck is returned when a partition has an open transaction. Check reports it from the spans.
var errStuck = errors.New("a transaction is open")

// Result is the outcome of a run.
type Result struct {
	// Counts is that of the Workload. It also has "values read" and "values compacted".
	Counts     map[string]int
	Violations []records.Violation
}

// shownMax limits how many violations of each kind String shows.
const shownMax = 3

// String returns the counts, and the first violations of each kind.
func (r *Result) String() string {
	var b strings.Builder
	for _, what := range slices.Sorted(maps.Keys(r.Counts)) {
		fmt.Fprintf(&b, "%s: %d; ", what, r.Counts[what])
	}
	fmt.Fprintf(&b, "violations: %d", len(r.Violations))
	shown := map[records.Kind]int{}
	for _, v := range r.Violations {
		if shown[v.Kind]++; shown[v.Kind] <= shownMax {
			fmt.Fprintf(&b, "\n%v", v)
		}
	}
	return b.String()
}

// Outcomes lists the counts that show that a version has committed and aborted.
func (v Version) Outcomes() []string {
	return []string{fmt.Sprint(v, " ", Committed), fmt.Sprint(v, " ", Aborted), fmt.Sprint("copy ", v, " ", Committed)}
}

// Delays lists the counts that show that each request of a version has arrived late.
func (v Version) Delays() []string {
	delays := []string{fmt.Sprint("late Produce ", v), fmt.Sprint("late TxnOffsetCommit ", v), fmt.Sprint("late EndTxn ", v)}
	if v == TV1 {
		delays = append(delays, "late AddPartitionsToTxn")
	}
	return delays
}

// Everything lists the counts that a run with both versions and several brokers must have.
func Everything() []string {
	return slices.Concat(TV1.Outcomes(), TV2.Outcomes(), TV1.Delays(),
		TV2.Delays(), []string{"late WriteTxnMarkers", valuesCompacted})
}

// Finish stops the clients, reads everything from each replica, and checks the history. The cluster must be healthy,
// with full ISRs. Finish changes the order of the replicas. It first lets the clients run until no required count is 0.
func (w *Workload) Finish(ctx context.Context, required ...string) *Result {
	idle := await(ctx, patience, "the run tests everything", func(context.Context) error {
		counts := w.Counts()
		counts[valuesCompacted] = 1 // only the final read shows it
		return checkCounts(counts, required)
	})
	h := &History{}
	w.writing.stop()
	w.options.Proxy.calm(ctx)
	err := w.drain(ctx, h)
	w.reading.stop()
	for n := 0; n < int(w.options.Replicas) && !errors.Is(err, errStuck); n++ {
		err = errors.Join(err, w.readReplica(ctx, h, n))
	}
	h.Views = slices.Concat(h.Views, []*View{&w.reader.view}, w.rereads)
	for _, writer := range w.writers {
		h.Transactions, h.Positions = append(h.Transactions, writer.transactions...), append(h.Positions, writer.positions...)
	}
	result := &Result{Counts: w.Counts(), Violations: Check(h)}
	if err != nil {
		result.Violations = append(result.Violations, records.Violation{Kind: Unfinished, Detail: err.Error()})
	}
	maps.Copy(result.Counts, countValues(h))
	if idle = cmp.Or(idle, checkCounts(result.Counts, required)); idle != nil {
		result.Violations = append(result.Violations, records.Violation{Kind: Idle, Detail: idle.Error()})
	}
	return result
}

func checkCounts(counts map[string]int, required []string) error {
	if zero := slices.DeleteFunc(slices.Clone(required), func(what string) bool { return counts[what] > 0 }); len(zero) > 0 {
		return fmt.Errorf("the counts %q are 0", zero)
	}
	return nil
}

// drain waits until the writers' transactions have ended, and the reader and the copiers have passed their last values.
func (w *Workload) drain(ctx context.Context, h *History) error {
	view, err := w.readAll(ctx, "the last leader", Plain, Compacted)
	if h.Views = append(h.Views, view); err != nil {
		return err
	}
	ends := map[Partition]int64{}
	for _, r := range view.Reads {
		ends[r.Partition] = r.Offset + 1
	}
	return await(ctx, patience, "the reader and the copiers reach the end", func(ctx context.Context) error {
		offsets, err := w.stableOffsets(ctx, w.copyGroup())
		for number, offset := range offsets {
			if end := ends[Partition{Plain, int32(number)}]; err == nil && max(offset, 0) < end {
				err = fmt.Errorf("the copiers are at offset %d of %d in partition %d", offset, end, number)
			}
		}
		return errors.Join(err, w.reader.expect(ends))
	})
}

// readReplica reads all values and offsets with the n-th replica of each partition as its leader.
func (w *Workload) readReplica(ctx context.Context, h *History, n int) error {
	name, topics := fmt.Sprint("replica ", n+1), []Topic{Plain, Compacted, Copy, offsetsTopic}
	err := await(ctx, patience, "elect "+name, func(ctx context.Context) (err error) {
		for _, t := range topics {
			err = errors.Join(err, w.lead(ctx, t, n))
		}
		return err
	})
	if err != nil {
		return err
	}
	view, err := w.readAll(ctx, name, topics...)
	if h.Views = append(h.Views, view); err != nil {
		return err
	}
	for _, writer := range w.writers {
		err = errors.Join(err, await(ctx, patience, "fetch the offset of "+writer.name, writer.fetchPosition))
	}
	return err
}

// readAll waits until no transaction is open, and reads the topics from their leaders. It always returns a view.
func (w *Workload) readAll(ctx context.Context, name string, topics ...Topic) (*View, error) {
	view := &View{Name: name, Final: true, Spans: map[Partition]Span{}}
	var spans map[Partition]Span
	stuck := await(ctx, stuckAfter, name, func(ctx context.Context) (err error) {
		spans, err = w.spans(ctx, topics...)
		for p, span := range spans {
			if span.To < span.End {
				return fmt.Errorf("%w in %v", errStuck, p)
			}
		}
		return err
	})
	for p, span := range spans {
		if p.Topic != offsetsTopic {
			reads, err := w.readFromLeader(ctx, p, span.To)
			if err != nil {
				return &View{}, errors.Join(stuck, err)
			}
			view.Reads, span.From = append(view.Reads, reads...), 0
		}
		view.Spans[p] = span
	}
	return view, stuck
}

func (w *Workload) readFromLeader(ctx context.Context, p Partition, end int64) (reads []Read, err error) {
	err = await(ctx, patience, fmt.Sprint("read ", p), func(attempt context.Context) error {
		list, err := w.leaders(attempt, p.Topic)
		for _, partition := range list {
			if partition.Partition == p.Number {
				reads, err = w.readPartition(ctx, p, partition.Leader, end)
			}
		}
		return err
	})
	return reads, err
}

// countValues counts all reads, and the committed values that compaction has removed from the first view.
func countValues(h *History) map[string]int {
	counts, left := map[string]int{}, map[records.ID]bool{}
	for _, v := range h.Views {
		counts["values read"] += len(v.Reads)
	}
	for _, r := range h.Views[0].Reads {
		left[r.ID] = true
	}
	for _, t := range h.Transactions {
		for _, w := range t.Writes {
			if t.Outcome == Committed && w.Partition.Topic == Compacted && !left[w.ID] {
				counts[valuesCompacted]++
			}
		}
	}
	return counts
}
