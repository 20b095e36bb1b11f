package console

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/human"
)

// findMoment sets the moment of a request. If ?at= is invalid it sets the present, so that the error page has a time line.
func (c *Console) findMoment(r *request) error {
	asked := strings.TrimSpace(r.query.Get("at"))
	r.query.Del("at")
	ctx, cancel := r.patience()
	defer cancel()
	now, err := c.past.At(ctx, "")
	if err != nil {
		r.query.Set("at", asked) // the page shows that moment once the quorum answers
		r.noMoment = err
		return err
	}
	parameter := r.query.Get("window")
	r.show(now, parameter)
	if asked == "" || asked == "now" {
		return nil
	}
	moment, ok := parseMoment(asked, r.began)
	if !ok {
		return badRequest("use a time in UTC (14:05 or 2026-01-31 14:05:30), a duration (15m means 15 minutes ago) or a metadata offset",
			"%q is not a time, a duration or a metadata offset", asked)
	}
	then, err := c.past.At(r.Context(), moment)
	if err != nil {
		return statusError{http.StatusNotFound, err}
	}
	r.show(then, parameter)
	return nil
}

func (r *request) show(m *past.Moment, window string) {
	r.moment, r.Image, r.Offset, r.Past = m, m.Image, m.Offset, !m.Live
	r.window = windowOf(window, m, r.began)
	r.query.Set("window", r.window.parameter)
	if r.Past {
		r.Time = m.Time
		r.query.Set("at", strconv.FormatInt(m.Offset, 10))
	}
}

// patience returns a context that ends when a page must be shown without its slow parts. The JSON twin waits for them.
func (r *request) patience() (context.Context, context.CancelFunc) {
	if r.wantsJSON() {
		return context.WithCancel(r.Context())
	}
	return context.WithDeadline(r.Context(), r.began.Add(patienceMax))
}

// parseMoment converts what a person types to a moment for [inspect.ParseMoment].
func parseMoment(text string, now time.Time) (moment string, ok bool) {
	if t, ok := parseClock(text, now); ok {
		return human.Time(t), true
	}
	text = strings.ReplaceAll(strings.TrimSuffix(text, " ago"), " ", "+") // the + of a zone becomes a space in an address
	_, err := inspect.ParseMoment(text, now)
	return text, err == nil
}

// parseClock parses a date, a time of day in UTC, or both. It returns the end of the minute or second, because a
// person who asks for 14:05 wants to see the change at 14:05:30. Without a date, it is the most recent such time.
func parseClock(text string, now time.Time) (time.Time, bool) {
	_, end, ok := parseClockSpan(text, now)
	return end, ok
}

// parseClockSpan is like parseClock, and also returns the beginning of the day, minute or second.
func parseClockSpan(text string, now time.Time) (begin, end time.Time, ok bool) {
	text = strings.Replace(strings.TrimSpace(strings.TrimSuffix(text, "UTC")), "T", " ", 1)
	for layout, unit := range map[string]time.Duration{
		"15:04": time.Minute, time.TimeOnly: time.Second, time.DateOnly: day, "2006-01-02 15:04": time.Minute, time.DateTime: time.Second,
	} {
		t, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		if !strings.Contains(layout, "2006") {
			if t = now.Truncate(day).Add(t.Sub(t.Truncate(day))); t.After(now) {
				t = t.Add(-day)
			}
		}
		if strings.Contains(text, ".") {
			unit = time.Millisecond
		}
		end = t.Add(unit - time.Millisecond)
		if end.After(now) && !t.After(now) {
			end = now
		}
		return t, end, true
	}
	return begin, end, false
}
