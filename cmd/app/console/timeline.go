package console

import (
	"cmp"
	"fmt"
	"html/template"
	"math/bits"
	"net/url"
	"slices"
	"strconv"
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
			fmt.Fprintf(&out, `<a href="%s%d" tabindex="-1"><title>%s</title>`,
				address, m.Offset, template.HTMLEscapeString(text))
			x, floor := r.window.position(m.Time), (slices.Index(past.Lanes, m.Lane)+1)*laneHeight-2
			if m.Failure {
				fmt.Fprintf(&out, `<use href="#failure" x="%.2f%%" y="%d"/></a>`, x, floor)
			} else {
				height := min(laneHeight-3, 4+bits.Len(uint(m.Changes)))
				fmt.Fprintf(&out, `<rect class="%s" x="%.2f%%" y="%d" width="4" height="%d" rx="1.5"/></a>`,
					m.Lane, x, floor-height, height)
			}
		}
	}
	return template.HTML(out.String())
}

// zoom is a length of the time line. A span of 0 is the whole history.
type zoom struct {
	name string
	span time.Duration
}

var zooms = []zoom{{"1m", time.Minute}, {"10m", 10 * time.Minute}, {"1h", time.Hour}, {"1d", day}, {"7d", 7 * day}, {"all", 0}}

// window is the part of the history that the time line shows. In an address it is the name of a zoom, which ends at
// the present, or NAME@TIME, which is centred on a Unix time in milliseconds.
type window struct {
	zoom
	from, to time.Time
	// open is set if the window ends at the present.
	open bool
	// parameter is the value of ?window= that gives this window again. Dragging the slider must not move the window.
	parameter string
}

// windowOf returns the window that parameter names, moved if necessary so that it shows m. The default is the last
// day, or more if the last day has no change or lacks m.
func windowOf(parameter string, m *past.Moment, now time.Time) window {
	if now.Before(m.Newest.Time) { // the clock of the controller is ahead
		now = m.Newest.Time
	}
	name, centre, _ := strings.Cut(parameter, "@")
	i := slices.IndexFunc(zooms, func(z zoom) bool { return z.name == name })
	if i < 0 {
		return defaultWindow(m, now)
	}
	w := zooms[i].ending(now, m)
	w.parameter = name
	if m.Live || w.span == 0 {
		return w
	}
	if ms, err := strconv.ParseInt(centre, 10, 64); err == nil {
		w = w.around(time.UnixMilli(ms), now)
	}
	if !w.shows(m) {
		w = w.around(m.Time, now)
	}
	return w
}

func defaultWindow(m *past.Moment, now time.Time) window {
	for _, z := range zooms {
		if w := z.ending(now, m); z.span >= day && w.from.After(m.Oldest.Time) && w.from.Before(m.Newest.Time) && w.shows(m) {
			return w
		}
	}
	return zooms[len(zooms)-1].ending(now, m)
}

// ending returns the window that ends now. Its end moves in steps of about two pixels, so that most refreshes can reuse
// the marks of the previous one.
func (z zoom) ending(now time.Time, m *past.Moment) window {
	span := cmp.Or(z.span, max(time.Second, now.Sub(m.Oldest.Time)))
	step := time.Millisecond << (bits.Len64(uint64(span.Milliseconds()/500)) - 1)
	w := window{zoom: z, to: now.Truncate(step).Add(step), open: true}
	if w.from = w.to.Add(-span); z.span == 0 {
		w.from = now.Add(-span)
	}
	return w
}

// around returns the window of this zoom with a given centre, or the one that ends now if that would reach the future.
func (z zoom) around(centre, now time.Time) window {
	to := centre.Add(z.span / 2)
	if to.After(now) {
		return window{zoom: z, from: now.Add(-z.span), to: now, open: true, parameter: z.name}
	}
	return window{zoom: z, from: to.Add(-z.span), to: to, parameter: z.name + "@" + strconv.FormatInt(centre.UnixMilli(), 10)}
}

// shows reports whether the cluster was in the state m at any time of the window.
func (w window) shows(m *past.Moment) bool {
	return !m.Time.After(w.to) && (m.Next < 0 || !m.NextTime.Before(w.from))
}

// position returns where a time is, from 0 to 100.
func (w window) position(t time.Time) float64 {
	return max(0, min(100, 100*float64(t.Sub(w.from))/float64(w.to.Sub(w.from))))
}

// tick is a label of the time axis.
type tick struct {
	X     float64
	Label string
}

// ticksMax is the number of labels that fit on a wide screen. A narrow one hides every second label.
const ticksMax = 9

var tickSteps = []time.Duration{
	time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second, 15 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, day, 2 * day, 7 * day, 14 * day,
}

// ticks returns labels at round times. It leaves out those that would be cut off at the ends.
func (w window) ticks() (list []tick) {
	least := w.to.Sub(w.from) / ticksMax
	step := least.Truncate(day) + day
	if i, _ := slices.BinarySearch(tickSteps, least); i < len(tickSteps) {
		step = tickSteps[i]
	}
	for t := w.from.UTC().Truncate(step); t.Before(w.to); t = t.Add(step) {
		layout := "15:04"
		if t.Equal(t.Truncate(day)) {
			layout = "Jan 2"
		} else if step < time.Minute {
			layout = time.TimeOnly
		}
		if x := w.position(t); x > 4 && x < 96 {
			list = append(list, tick{x, t.Format(layout)})
		}
	}
	return list
}
