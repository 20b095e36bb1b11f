package transactions

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/skiffmq/skiff/test/harness/records"
)

// The anomalies. A value that no writer has sent is reported as records.Changed.
const (
	// AbortedRead: a value or the offset of an aborted transaction was read.
	AbortedRead records.Kind = "aborted read"
	// LostWrite: a value or the offset of a committed transaction is missing.
	LostWrite records.Kind = "lost write"
	// Torn: one part of a transaction is visible, and another is missing.
	Torn records.Kind = "torn transaction"
	// EarlyRead: a value was read before its commit was called. Without such reads, transactions cannot form a cycle.
	EarlyRead records.Kind = "early read"
	// Duplicate: a value has two places.
	Duplicate records.Kind = "duplicate"
	// InconsistentOffset: a place has two values.
	InconsistentOffset records.Kind = "inconsistent offset"
	// SkippedRead: a reader has passed a committed value without receiving it.
	SkippedRead records.Kind = "skipped read"
	// RepeatedRead: a reader's offset did not increase.
	RepeatedRead records.Kind = "repeated read"
	// NotExactlyOnce: the copy differs from its input.
	NotExactlyOnce records.Kind = "not exactly once"
	// StuckReader: a reader cannot reach the end of a partition, although every transaction has timed out.
	StuckReader records.Kind = "stuck reader"
)

// value is a Write with what the check has found out about it.
type value struct {
	Write
	txn  *Transaction
	seen bool
	// replaced means that compaction may remove it.
	replaced bool
}

// subject is an anomaly of one transaction. It is reported once, although many readers see it.
type subject struct {
	kind records.Kind
	txn  *Transaction
}

// checker holds the indexes of one history.
type checker struct {
	values map[records.ID]*value
	places map[Place]*value
	// visible has a value of each transaction that any reader has seen.
	visible map[*Transaction]*value
	// log has the values that readers must receive, by offset.
	log map[Partition][]*value

	reported   map[subject]bool
	violations []records.Violation
}

// Check returns the anomalies of a history.
func Check(h *History) []records.Violation {
	c := &checker{
		values: map[records.ID]*value{}, places: map[Place]*value{}, visible: map[*Transaction]*value{},
		log: map[Partition][]*value{}, reported: map[subject]bool{},
	}
	for _, t := range h.Transactions {
		c.addWrites(t)
	}
	for _, v := range h.Views {
		c.checkReads(v)
	}
	c.buildLog(h.Transactions)
	for _, v := range h.Views {
		c.checkSpans(v)
		if v.Final {
			c.checkCopy(v)
		}
	}
	c.checkPositions(h)
	return c.violations
}

// found reports an anomaly. t is nil if it does not belong to a transaction.
func (c *checker) found(kind records.Kind, t *Transaction, format string, args ...any) {
	detail := fmt.Sprintf(format, args...)
	if t != nil {
		if c.reported[subject{kind, t}] {
			return
		}
		c.reported[subject{kind, t}] = true
		detail = fmt.Sprintf("%v: %s", t, detail)
	}
	c.violations = append(c.violations, records.Violation{Kind: kind, Detail: detail})
}

func (c *checker) addWrites(t *Transaction) {
	for _, w := range t.Writes {
		v := &value{Write: w, txn: t}
		c.values[w.ID] = v
		if w.Offset != noOffset {
			c.locate(v, w.Place, "the acknowledgement")
		}
	}
}

// locate checks that values and places map one to one.
func (c *checker) locate(v *value, at Place, source string) {
	if v.Offset == noOffset {
		v.Place = at
	}
	if v.Place != at {
		c.found(Duplicate, v.txn, "value %v is at %v, and %s has it at %v", v.ID, v.Place, source, at)
	}
	if other := c.places[at]; other == nil {
		c.places[at] = v
	} else if other != v {
		c.found(InconsistentOffset, v.txn, "%s has value %v at %v, which is the place of %v", source, v.ID, at, other.ID)
	}
}

// checkReads checks what a reader has received.
func (c *checker) checkReads(view *View) {
	last := map[Partition]int64{}
	for _, r := range view.Reads {
		if before, ok := last[r.Partition]; ok && r.Offset <= before {
			c.found(RepeatedRead, nil, "%s has read %v after offset %d", view.Name, r.Place, before)
		}
		last[r.Partition] = r.Offset
		v := c.values[r.ID]
		if v == nil {
			c.found(records.Changed, nil, "%s has read a value at %v that no writer has sent", view.Name, r.Place)
			continue
		}
		if r.Partition.Topic == Copy {
			continue
		}
		c.locate(v, r.Place, view.Name)
		v.seen, c.visible[v.txn] = true, v
		switch {
		case v.txn.Outcome == Aborted:
			c.found(AbortedRead, v.txn, "%s has read value %v at %v", view.Name, v.ID, r.Place)
		case r.At < v.txn.CommitCalled:
			c.found(EarlyRead, v.txn, "%s has read value %v at %v before the commit was called", view.Name, v.ID, r.Place)
		}
	}
}

// hasCommitted reports whether all of a transaction must be visible.
func (c *checker) hasCommitted(t *Transaction) bool {
	return t.Outcome == Committed || t.Outcome == Unknown && c.visible[t] != nil
}

// buildLog computes what readers must receive. It also finds aborted transactions of which only a part is visible.
func (c *checker) buildLog(transactions []*Transaction) {
	for _, t := range transactions {
		for _, w := range t.Writes {
			switch v, shown := c.values[w.ID], c.visible[t]; {
			case c.hasCommitted(t):
				c.log[v.Partition] = append(c.log[v.Partition], v)
			case shown != nil && !v.seen && v.Partition.Topic == Plain:
				c.found(Torn, t, "the value at %v is visible, and value %v in %v is not", shown.Place, v.ID, v.Partition)
			}
		}
	}
	for p, values := range c.log {
		slices.SortFunc(values, func(a, b *value) int { return cmp.Compare(a.Offset, b.Offset) })
		if p.Topic != Compacted {
			continue
		}
		later := map[string]bool{}
		for _, v := range slices.Backward(values) {
			v.replaced, later[v.Key] = later[v.Key], true
		}
	}
}

// checkSpans checks what a reader has not received.
func (c *checker) checkSpans(view *View) {
	received := make(map[Place]records.ID, len(view.Reads))
	for _, r := range view.Reads {
		received[r.Place] = r.ID
	}
	for p, span := range view.Spans {
		if span.To < span.End {
			c.found(StuckReader, nil, "%s: %v is readable up to offset %d, and ends at %d%s",
				view.Name, p, span.To, span.End, c.owner(Place{p, span.To}))
		} else if view.Final {
			span.To = math.MaxInt64 // the log may have lost its end
		}
		values := c.log[p]
		first, _ := slices.BinarySearchFunc(values, span.From, func(v *value, offset int64) int { return cmp.Compare(v.Offset, offset) })
		for _, v := range values[first:] {
			if v.Offset >= span.To {
				break
			}
			if received[v.Place] != v.ID && !v.replaced {
				c.missing(view, v)
			}
		}
	}
}

// owner names the transaction that has written to a place, if that is known.
func (c *checker) owner(at Place) string {
	if v := c.places[at]; v != nil {
		return fmt.Sprintf("; the next value belongs to the %v", v.txn)
	}
	return ""
}

// missing reports a committed value that a view lacks.
func (c *checker) missing(view *View, v *value) {
	if !view.Final {
		c.found(SkippedRead, v.txn, "%s has skipped value %v at %v", view.Name, v.ID, v.Place)
		return
	}
	if v.txn.Outcome == Committed {
		c.found(LostWrite, v.txn, "%s lacks value %v at %v", view.Name, v.ID, v.Place)
	}
	if shown := c.visible[v.txn]; shown != nil {
		c.found(Torn, v.txn, "the value at %v was read, and %s lacks the one at %v", shown.Place, view.Name, v.Place)
	}
}

// checkCopy compares each partition of the copy with its input.
func (c *checker) checkCopy(view *View) {
	reads := map[Partition][]Read{}
	for _, r := range view.Reads {
		reads[r.Partition] = append(reads[r.Partition], r)
	}
	for p, span := range view.Spans {
		if p.Topic != Copy || span.To < span.End {
			continue
		}
		input, output := reads[Partition{Plain, p.Number}], reads[p]
		i := 0
		for i < len(input) && i < len(output) && input[i].ID == output[i].ID {
			i++
		}
		if i < len(input) || i < len(output) {
			c.found(NotExactlyOnce, nil, "%s: after %d equal values, the input has %s, and %v has %s",
				view.Name, i, firstOf(input[i:]), p, firstOf(output[i:]))
		}
	}
}

func firstOf(reads []Read) string {
	if len(reads) == 0 {
		return "no more"
	}
	return fmt.Sprintf("%v at offset %d", reads[0].ID, reads[0].Offset)
}

// checkPositions checks that the offset of a transaction counts exactly when its values do (I29).
func (c *checker) checkPositions(h *History) {
	byWriter := map[uint32][]*Transaction{}
	for _, t := range h.Transactions {
		byWriter[t.Writer] = append(byWriter[t.Writer], t)
	}
	for _, p := range h.Positions {
		earlier := byWriter[p.Writer][:p.After+1]
		want := p.After
		for want > noOffset && (!earlier[want].HasOffset || !c.hasCommitted(earlier[want])) {
			want--
		}
		detail := fmt.Sprintf("after transaction %d the group has offset %d, want %d", p.After, p.Offset, want)
		switch {
		case p.Offset == want:
		case p.Offset < want && earlier[want].Outcome == Committed:
			c.found(LostWrite, earlier[want], "%s", detail)
		case p.Offset < want:
			c.found(Torn, earlier[want], "%s", detail)
		case p.Offset > p.After || !earlier[p.Offset].HasOffset:
			c.found(records.Changed, nil, "writer %d: %s", p.Writer, detail)
		case earlier[p.Offset].Outcome == Aborted:
			c.found(AbortedRead, earlier[p.Offset], "%s", detail)
		default:
			c.found(Torn, earlier[p.Offset], "%s", detail)
		}
	}
}
