package console

import (
	"cmp"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/past"
)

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
