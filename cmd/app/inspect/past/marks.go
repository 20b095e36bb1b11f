package past

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
)

// Limits of a [Window] (I20).
const defaultBuckets, bucketsMax = 200, 1000

// Window is a part of the time line.
type Window struct {
	// From and To are inclusive. A zero value means that end of the time line.
	From, To time.Time
	// Buckets is the number of equal parts: 200 by default, and at most 1,000.
	Buckets int
}

// Marks is what a [Window] shows. Callers share its lists, and must not modify them.
type Marks struct {
	From    time.Time `json:"from"`
	To      time.Time `json:"to"`
	Buckets int       `json:"buckets"`
	// Marks are sorted by lane and bucket. An empty bucket has no mark.
	Marks []Mark `json:"marks"`
	Gaps  []Gap  `json:"gaps"`
}

// Mark sums up the events of one lane in one bucket.
type Mark struct {
	Lane    Lane `json:"lane"`
	Bucket  int  `json:"bucket"`
	Events  int  `json:"events"`
	Changes int  `json:"changes"`
	Failure bool `json:"failure"`
	// Offset, Time and Cause are those of the last failure, or else of the last event.
	Offset int64     `json:"metadata_offset"`
	Time   time.Time `json:"time"`
	Cause  string    `json:"cause"`
}

// GapKind says why a part of the history is missing.
type GapKind string

// The kinds of gaps.
const (
	// GapMissing is a range that no quorum node has sent.
	GapMissing GapKind = "missing"
	// GapLineage is the start of a lineage after a restore or a recovery, or a rollback of the quorum's disks.
	GapLineage GapKind = "lineage"
	// GapStart is the start of the time line, if the cluster is older.
	GapStart GapKind = "start"
)

// Gap lies between two moments of the time line. At its start, From equals To.
type Gap struct {
	Kind   GapKind `json:"kind"`
	From   Point   `json:"from"`
	To     Point   `json:"to"`
	Reason string  `json:"reason"`
}

type windowMarks struct {
	window Window
	marks  Marks
}

// Marks returns the marks of a window, also those after the moment.
func (m *Moment) Marks(w Window) Marks {
	if w.From.IsZero() {
		w.From = m.Oldest.Time
	}
	if w.To.IsZero() {
		w.To = m.Newest.Time
	}
	w = Window{timeOf(w.From.UnixMilli()), timeOf(max(w.To.UnixMilli(),
		w.From.UnixMilli())), min(cmp.Or(max(w.Buckets, 0), defaultBuckets), bucketsMax)}
	t := m.timeline
	if last := t.marks.Load(); last != nil && last.window == w {
		return last.marks
	}
	marks := Marks{From: w.From, To: w.To, Buckets: w.Buckets, Marks: t.marksIn(w), Gaps: t.gapsIn(w)}
	t.marks.Store(&windowMarks{w, marks})
	return marks
}

// tally is a Mark under construction.
type tally struct {
	events, changes int
	shown           *step
}

// add adds a step that is older than the previous ones.
func (c *tally) add(s *step, changes int32) {
	c.events, c.changes = c.events+1, c.changes+int(max(changes, 1))
	if c.shown == nil || s.is(failure) && !c.shown.is(failure) {
		c.shown = s
	}
}

func (t *Timeline) marksIn(w Window) []Mark {
	const partitionsLane = 2
	from, to := w.From.UnixMilli(), w.To.UnixMilli()
	perMs := float64(w.Buckets) / float64(to-from+1)
	tallies := make([]tally, len(Lanes)*w.Buckets)
	for s := range t.backward(t.Image().AppliedOffset(), 0, false) {
		if s.timeMs < from || s.timeMs > to {
			continue
		}
		bucket := min(int(float64(s.timeMs-from)*perMs), w.Buckets-1)
		if s.lane != partitionsLane {
			tallies[int(s.lane)*w.Buckets+bucket].add(s, s.otherChanges)
		}
		if s.lane == partitionsLane || s.changedPartitions > 0 {
			tallies[partitionsLane*w.Buckets+bucket].add(s, s.changedPartitions)
		}
	}
	marks := []Mark{}
	for i, c := range tallies {
		if s := c.shown; s != nil {
			marks = append(marks, Mark{
				Lane: Lanes[i/w.Buckets], Bucket: i % w.Buckets, Events: c.events, Changes: c.changes, Failure: s.is(failure),
				Offset: s.last, Time: timeOf(s.timeMs), Cause: explain.Reason(s.event()),
			})
		}
	}
	return marks
}

func (t *Timeline) gapsIn(w Window) []Gap {
	gaps := []Gap{}
	for i := range t.blocks {
		if g, ok := t.gapBefore(i); ok && !g.To.Time.Before(w.From) && !g.From.Time.After(w.To) {
			gaps = append(gaps, g)
		}
	}
	return gaps
}

func (t *Timeline) gapBefore(i int) (Gap, bool) {
	b := &t.blocks[i]
	if !t.startsRun(i) || b.base.AppliedOffset() == 0 {
		return Gap{}, false
	}
	g, lineage := Gap{From: b.start(), To: b.start()}, b.base.Lineage()
	restored := b.base.ClaimOffset() < 0 && len(lineage.Ancestors) > 0
	if i > 0 {
		g.From, restored = pointOf(t.blocks[i-1].end), t.blocks[i-1].end.Lineage().ID != lineage.ID
	}
	switch {
	case restored:
		g.Kind, g.Reason = GapLineage, fmt.Sprintf("the quorum was restored or recovered, and lineage %d starts here",
			lineage.ID.Number)
	case i == 0:
		g.Kind, g.Reason = GapStart, fmt.Sprintf("the time line starts at metadata offset %d; `skiff history --until %d` may have older changes", g.To.Offset, g.To.Offset)
	case g.From.Offset == g.To.Offset:
		g.Kind, g.Reason = GapLineage, "the quorum's disks were rolled back, and it has lost some of the earlier changes"
	default:
		g.Kind, g.Reason = GapMissing, fmt.Sprintf("no quorum node has sent the changes from metadata offset %d to %d",
			g.From.Offset+1, g.To.Offset)
	}
	return g, true
}
