package console

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
)

// request is a request for a page. Only the goroutine of its handler uses it.
type request struct {
	*http.Request
	// Image is the public metadata at the moment that is shown. Only a page with brokersOnly can find it nil.
	Image *fsm.Image
	// Past is set if the address has ?at=.
	Past bool
	// Offset and Time are the moment that is shown. At the present, Time is the clock.
	Offset int64
	Time   time.Time
	User   user

	// moment has Image and the changes that led to it. It is nil if Image is.
	moment *past.Moment
	// noMoment says why moment is nil.
	noMoment error
	window   window
	cache    *cache
	// query holds the parameters that links to this page keep. Its "at" is empty or a valid offset.
	query url.Values
	began time.Time
	// pending is set if a part of the page was not ready in time.
	pending bool
}

func (c *Console) newRequest(plain *http.Request) *request {
	now := time.Now()
	return &request{Request: plain, Offset: -1, Time: now, User: c.userOf(plain.Context()), cache: c.cache, query: plain.URL.Query(), began: now}
}

func (r *request) wantsJSON() bool {
	accept := r.Header.Get("Accept")
	return r.query.Get("format") == "json" ||
		strings.Contains(accept, "application/json") && !strings.Contains(accept, "text/html")
}

// isRefresh reports whether console.js will merge the response into an open page.
func (r *request) isRefresh() bool { return r.Header.Get("HX-Request") != "" }

// isNavigation reports whether the response becomes a new page in a browser.
func (r *request) isNavigation() bool { return !r.isRefresh() && !r.wantsJSON() }

// nameMark precedes a name that cannot be a segment of a path. Browsers resolve "." and ".." even if they are escaped.
const nameMark = "~"

func escapeName(name string) string {
	if name == "" || name == "." || name == ".." || name == "/" || strings.HasPrefix(name, nameMark) {
		name = nameMark + name
	}
	return url.PathEscape(name)
}

// name returns a wildcard of the path. It reverses the escaping of link.
func (r *request) name(wildcard string) string {
	return strings.TrimPrefix(r.PathValue(wildcard), nameMark)
}

// number returns a wildcard of the path that is an id or a partition number.
func (r *request) number(wildcard string) (int32, error) {
	n, err := strconv.ParseInt(r.name(wildcard), 10, 32)
	if err != nil || n < 0 {
		return 0, notFound("use a number such as 3", "%q is not a valid %s", r.name(wildcard), wildcard)
	}
	return int32(n), nil
}

// filter returns ?q= without the spaces that a pasted name often has.
func (r *request) filter() string { return strings.TrimSpace(r.query.Get("q")) }

// matches reports whether a name contains the filter, in any case.
func matches(name, filter string) bool {
	return filter == "" || strings.Contains(strings.ToLower(name), strings.ToLower(filter))
}

// link returns the address of another page at the same moment.
func (r *request) link(segments ...any) string {
	escaped := make([]string, len(segments))
	for i, s := range segments {
		escaped[i] = escapeName(fmt.Sprint(s))
	}
	return addressOf("/"+strings.Join(escaped, "/"), r.kept())
}

// kept returns the parameters of the time line, which every link keeps.
func (r *request) kept() url.Values {
	return changed(url.Values{}, "at", r.query.Get("at"), "window", r.query.Get("window"))
}

// address returns the address of this page.
func (r *request) address() string { return addressOf(r.URL.EscapedPath(), changed(r.query)) }

// here returns the address of this page with other parameters, given as names and values.
// Its list starts at the first page.
func (r *request) here(pairs ...any) string {
	return addressOf(r.URL.EscapedPath(), changed(changed(r.query, "page", ""), pairs...))
}

// with is like here, but stays on the same page of the list.
func (r *request) with(pairs ...any) string {
	return addressOf(r.URL.EscapedPath(), changed(r.query, pairs...))
}

// withLast is like with for one parameter, which comes last, so that the caller can append to its value.
func (r *request) withLast(name, value string) string {
	address, separator := r.with(name, ""), "?"
	if strings.Contains(address, "?") {
		separator = "&"
	}
	return address + separator + name + "=" + url.QueryEscape(value)
}

// withQuery adds names and values to an address, which is the last argument.
func withQuery(args ...any) (string, error) {
	address, err := url.Parse(fmt.Sprint(args[len(args)-1]))
	if err != nil {
		return "", err
	}
	return addressOf(address.EscapedPath(), changed(address.Query(), args[:len(args)-1]...)), nil
}

// changed returns a copy of query with the given names and values, and without empty values.
func changed(query url.Values, pairs ...any) url.Values {
	query = maps.Clone(query)
	for i := 0; i+1 < len(pairs); i += 2 {
		query.Set(fmt.Sprint(pairs[i]), fmt.Sprint(pairs[i+1]))
	}
	maps.DeleteFunc(query, func(_ string, values []string) bool { return len(values) == 1 && values[0] == "" })
	return query
}

func addressOf(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// findMoment sets the moment of a request.
// If ?at= is invalid it sets the present, so that the error page has a time line.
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
		"15:04": time.Minute, time.TimeOnly: time.Second, time.DateOnly: day,
		"2006-01-02 15:04": time.Minute, time.DateTime: time.Second,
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
