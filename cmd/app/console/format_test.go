package console

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
)

func TestFormats(t *testing.T) {
	encoded, _ := chart{Series: []series{{"lag", []float64{1, math.NaN()}}}}.Encoded()
	for i, c := range [][2]any{
		{num(-123456), "-123,456"}, {num(new(int64(1000))), "1,000"}, {plural(1, "topic"), "1 topic"},
		{percent(5, 0), "100.00%"},
		{sentence("run `a <b>` or `c"), "Run <code>a &lt;b&gt;</code> or `c."},
		{sentence("orders-3 has no leader"), "orders-3 has no leader."},
		{shell("a.b-c"), "a.b-c"}, {shell("it's $x"), `'it'\''s $x'`},
		{shell("a\xff\n'"), `$'a\xff\x0a\x27'`}, {shell(""), "''"},
		{beside("Start it with `skiff a`.", "skiff a"), "Start it with this command."},
		{beside("Run `skiff a` or `skiff b`.", "skiff a"), "Run `skiff a` or `skiff b`."},
		{quorumLine(inspect.Node{State: "dead"}).Mark, "bad"},
		{headline("a: <b>"), "<strong>a: &lt;b&gt;</strong>"},
		{headline("a: " + strings.Repeat("b", 100)), "<strong>a:</strong> " + strings.Repeat("b", 100)},
		{encoded, `{"title":"","unit":"","times":null,"series":[{"label":"lag","values":[1,null]}]}`},
	} {
		if fmt.Sprint(c[0]) != c[1] {
			t.Errorf("case %d: got %s, want %s", i, c[0], c[1])
		}
	}
}

func TestAnyNameSurvivesALink(t *testing.T) {
	from := &request{query: url.Values{"at": {"7"}, "q": {"x"}}}
	for _, name := range []string{"a", "", ".", "..", "/", "//", "a/../b", "~", "~.", "%2F", "<b> ?#&+", "\xff\x00"} {
		got, mux := "no page", http.NewServeMux()
		mux.HandleFunc("/groups/{group}", func(_ http.ResponseWriter, r *http.Request) { got = (&request{Request: r}).name("group") })
		// resolves dots
		address, err := (&url.URL{Scheme: "http", Host: "console", Path: "/"}).Parse(from.link("groups", name))
		if err != nil {
			t.Fatal(err)
		}
		if mux.ServeHTTP(httptest.NewRecorder(),
			httptest.NewRequest(http.MethodGet, address.String(), nil)); got != name || address.RawQuery != "at=7" {
			t.Errorf("%q became %q through %s", name, got, address)
		}
	}
}

func TestTypedMoments(t *testing.T) {
	now := time.Date(2026, 3, 2, 10, 30, 20, 0, time.UTC)
	for typed, want := range map[string]string{
		"9:05": "2026-03-02T09:05:59.999Z", "14:05:07 UTC": "2026-03-01T14:05:07.999Z", "10:30": "2026-03-02T10:30:20.000Z",
		"2026-02-27": "2026-02-27T23:59:59.999Z", "2026-02-27T08:00:01.250": "2026-02-27T08:00:01.250Z",
		"2026-02-27T08:00:00 02:00": "2026-02-27T08:00:00+02:00", "15m ago": "15m", "2d": "2d", "812": "812",
		"noon": "", "25:00": "", "-5": "",
	} {
		if got, ok := parseMoment(typed, now); ok != (want != "") || ok && got != want {
			t.Errorf("%q: got %q and %t, want %q", typed, got, ok, want)
		}
	}
}

// The window must show the moment, and must stay in place for every moment that it shows.
func TestWindowShowsTheMomentAndStays(t *testing.T) {
	now := time.Date(2026, 3, 2, 10, 30, 20, 0, time.UTC)
	at := func(from, until time.Duration) *past.Moment {
		return &past.Moment{
			Time: now.Add(-from), NextTime: now.Add(-until),
			Oldest: past.Point{Time: now.Add(-40 * day)}, Newest: past.Point{Time: now.Add(-time.Minute)},
		}
	}
	for age, want := range map[time.Duration]string{time.Hour: "1d", 2 * day: "7d", 30 * day: "all"} {
		if w := windowOf("", at(age, age), now); w.name != want || len(w.ticks()) < 2 || len(w.ticks()) > ticksMax {
			t.Errorf("for a moment of %s ago: got %+v with the ticks %v, want %s", age, w, w.ticks(), want)
		}
	}
	moved := windowOf("1h", at(20*day, 20*day), now)
	if moved.open || moved.position(now.Add(-20*day)) != 50 {
		t.Errorf("got %+v, want the moment at its centre", moved)
	}
	for _, m := range []*past.Moment{at(20*day-time.Minute, day), at(25*day, 20*day)} {
		if w := windowOf(moved.parameter, m, now); !w.from.Equal(moved.from) {
			t.Errorf("the window moved from %s to %s", moved.from, w.from)
		}
	}
}

func TestPagesOfAList(t *testing.T) {
	for page, want := range map[string]string{
		"": "[0 1] {1 2 5  /?page=2}", "2": "[2 3] {3 4 5 /?page=1 /?page=3}", "99": "[4] {5 5 5 /?page=2 }",
	} {
		r := (&Console{}).newRequest(httptest.NewRequest(http.MethodGet, "/?page="+page, nil))
		if got := fmt.Sprint(paginate(r, []int{0, 1, 2, 3, 4}, 2)); got != want {
			t.Errorf("page %q: got %s, want %s", page, got, want)
		}
	}
}
