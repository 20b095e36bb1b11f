package console

import (
	"fmt"
	"html/template"
	"math/bits"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

const (
	// timelineBuckets is the number of marks that fit side by side on a wide screen.
	timelineBuckets = 200
	// laneHeight is in pixels, as in console.css.
	laneHeight = 16
)

// timeline is the dot of templates/timeline.html.
type timeline struct {
	*past.Moment
	// Last has the change that led to the moment, if that is known.
	Last []past.Event
	// Until is the time of the next change. It explains why a request for 14:05 shows the moment 13:50.
	Until string
	// Earlier, Later and Now are addresses of this page. Earlier and Later are empty at the ends.
	Earlier, Later, Now string
	// Path and Parameters are the address for the form that goes to a time.
	Path       string
	Parameters url.Values
	Zooms      []zoomLink
	Lanes      []past.Lane
	Marks      template.HTML
	Gaps       []timelineGap
	Ticks      []tick
	// FromMs, ToMs and AtMs are the ends and the value of the slider. Open is set if its right end is the present.
	FromMs, ToMs, AtMs int64
	Open               bool
	// Cursor is the position of the moment, from 0 to 100.
	Cursor float64
}

type zoomLink struct {
	navEntry
	// Key is "+" for the next shorter window, and "-" for the next longer one.
	Key string
}

type timelineGap struct {
	X, Width float64
	// Lineage is set for a restore or a recovery, and not for a range without history.
	Lineage bool
	Text    string
}

func timelineOf(r *request) *timeline {
	m, w := r.moment, r.window
	marks := m.Marks(past.Window{From: w.from, To: w.to, Buckets: timelineBuckets})
	at := func(offset any) string { return r.with("at", offset, "before", "") }
	t := &timeline{
		Moment: m, Last: m.Changes(past.Query{UntilGap: true, Limit: 1, ChangesMax: 1}).Events,
		Now: at(""), Path: r.URL.EscapedPath(), Parameters: changed(r.query, "at", "", "before", ""),
		Lanes: past.Lanes, Marks: drawMarks(r, marks.Marks), Ticks: w.ticks(), Zooms: zoomLinks(r),
		FromMs: w.from.UnixMilli(), ToMs: w.to.UnixMilli(), AtMs: w.to.UnixMilli(), Open: w.open, Cursor: 100,
	}
	if m.Previous >= 0 {
		t.Earlier = at(m.Previous)
	}
	if r.Past {
		t.AtMs, t.Cursor, t.Later = max(t.FromMs, m.Time.UnixMilli()), w.position(m.Time), t.Now
	}
	if m.Next >= 0 {
		t.Later = at(m.Next)
	}
	if !m.GapFollows && m.NextTime.Sub(m.Time) >= time.Second {
		t.Until = clock(m.NextTime)
	}
	for _, g := range marks.Gaps {
		from, to := w.position(g.From.Time), w.position(g.To.Time)
		t.Gaps = append(t.Gaps, timelineGap{from, max(0, to-from), g.Kind == past.GapLineage, human.Sentences(g.Reason)})
	}
	return t
}

// zoomLinks returns a link for each zoom. The keys skip the zooms that are longer than the history.
func zoomLinks(r *request) []zoomLink {
	m, links, current := r.moment, make([]zoomLink, len(zooms)), slices.Index(zooms, r.window.zoom)
	in, out := -1, -1
	for i, z := range zooms {
		parameter := z.name
		if r.Past && z.span > 0 {
			parameter = z.around(m.Time, r.began).parameter
		}
		links[i].navEntry = navEntry{z.name, r.with("window", parameter), i == current}
		switch {
		case z.span > r.began.Sub(m.Oldest.Time):
		case i < current:
			in = i
		case i > current && out < 0:
			out = i
		}
	}
	for key, i := range map[string]int{"+": in, "-": out} {
		if i >= 0 {
			links[i].Key = key
		}
	}
	return links
}

// drawMarks returns SVG elements. It uses no template, which would take several milliseconds of each step of a drag.
// A mark is taller the more it changed. A failure is a cross, so that it differs by more than its colour.
func drawMarks(r *request, marks []past.Mark) template.HTML {
	var out strings.Builder
	address := template.HTMLEscapeString(r.withLast("at", ""))
	for _, failures := range []bool{false, true} { // failures are drawn on top
		for _, m := range marks {
			if m.Failure != failures {
				continue
			}
			text := m.Time.UTC().Format(time.DateTime) + " UTC\n" + m.Cause
			if m.Events > 1 {
				text += "\nand " + plural(m.Events-1, "more change")
			}
			fmt.Fprintf(&out, `<a href="%s%d" tabindex="-1"><title>%s</title>`, address, m.Offset, template.HTMLEscapeString(text))
			x, floor := r.window.position(m.Time), (slices.Index(past.Lanes, m.Lane)+1)*laneHeight-2
			if m.Failure {
				fmt.Fprintf(&out, `<use href="#failure" x="%.2f%%" y="%d"/></a>`, x, floor)
			} else {
				height := min(laneHeight-3, 4+bits.Len(uint(m.Changes)))
				fmt.Fprintf(&out, `<rect class="%s" x="%.2f%%" y="%d" width="4" height="%d" rx="1.5"/></a>`, m.Lane, x, floor-height, height)
			}
		}
	}
	return template.HTML(out.String())
}
