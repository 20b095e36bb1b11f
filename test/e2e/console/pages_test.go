package console

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kgo"
)

var screenshots = flag.String("screenshots", "",
	"directory for a screenshot of every page, in each colour scheme and width")

// pageBytesMax is far more than any page needs, and far less than the large record.
const pageBytesMax = 1 << 20

// visit is an address, and the texts that its page must show.
type visit struct {
	name, path string
	status     int
	texts      []string
}

// visits lists every kind of page. The cluster had no fault at the metadata offset healthy.
func visits(healthy int64) []visit {
	escaped, at := url.PathEscape(markup), fmt.Sprint("?at=", healthy)
	return []visit{
		{"overview", "/", 200, []string{"Broker 4 is down", "lonely-0 has no leader", "active controller", "Running moves"}},
		{"overview-past", "/" + at, 200, []string{"Everything works", "4 of 4 active"}},
		{"brokers", "/brokers", 200, []string{"Broker 4 is down", "Free disk"}},
		{"broker", "/brokers/1", 200, []string{"Log directories", "Configuration", "iB free"}},
		{"broker-down", "/brokers/4", 200, []string{"Broker 4 is down", "skiff node restart b4"}},
		{"topics", "/topics", 200, []string{"orders", "under-replicated", "MiB"}},
		{"topic", "/topics/orders", 200, []string{"because broker 4 is down", "billing", markup}},
		{"topic-past", "/topics/orders" + at, 200, []string{"no history"}},
		{"partition", "/topics/lonely/0", 200, []string{"lonely-0 has no leader", "broker 4 has died", "Leader epochs"}},
		{"records", "/topics/orders/records", 200, []string{`"customer"`}},
		{"records-odd", "/topics/odd/records", 200, []string{markup, "large", "9.5 MiB"}},
		{"record-large", "/topics/odd/records/0/0", 200, []string{"The download has all 9.5 MiB"}},
		{"record-markup", "/topics/odd/records/0/2", 200, []string{markup}},
		{"groups", "/groups", 200, []string{"billing", "shipping", markup, "880"}},
		{"group-classic", "/groups/" + escaped, 200, []string{markup, "880"}},
		{"group-consumer", "/groups/shipping", 200, []string{"shipping", "880"}},
		{"transactions", "/transactions", 200, []string{markup}},
		{"transaction", "/transactions/" + escaped, 200, []string{markup, "payments-"}},
		{"quorum", "/quorum", 200, []string{"Failure tolerance", "Who was the controller when"}},
		{"access", "/access", 200, []string{markup}},
		{"changes", "/changes", 200, []string{"broker 4 has died"}},
		{"search", "/search?q=" + url.QueryEscape("<script>"), 200, []string{markup}},
		{"missing", "/topics/" + escaped, 404, []string{"script"}},
		{"bad-moment", "/?at=" + url.QueryEscape(markup), 400, []string{"script"}},
	}
}

func TestEveryPageIsReadableInBothColoursAndWidths(t *testing.T) {
	s := startShop(t)
	for broker, topic := range map[int]string{1: "small", 4: "lonely"} {
		s.createTopic(topic, "--partitions", "1", "--replication-factor", "1")
		s.moveTo(topic, broker, "--wait", "--timeout", patience.String())
	}
	s.join("billing")
	s.join("shipping", kgo.ServerSideBalancer())
	s.plantOddities()
	b := newTab(t, s.Console())
	b.open("/")
	b.awaitText(".verdict", "works") // after some time, doctor has a note on the idle consumers
	healthy := s.AwaitAgreement(patience).MetadataOffset
	s.Kill("b4")
	b.awaitText(".verdict", "Broker 4 is down")
	s.moveTo("small", 4)

	all := visits(healthy)
	for _, section := range eval[[]string](b, `[...document.querySelectorAll("header nav a")].map(a => a.pathname)`) {
		if !slices.ContainsFunc(all, func(v visit) bool { return v.path == section }) {
			t.Errorf("the navigation has %s; add it to visits", section)
		}
	}
	for _, v := range all {
		t.Run(v.name, func(t *testing.T) {
			b.t = t
			b.check(v)
			checkTwin(t, s.Console()+v.path, v.status)
		})
	}
}

// check opens a page, and looks at it in each colour scheme and width.
func (b *tab) check(v visit) {
	b.resize(wide)
	if status := b.open(v.path); status != v.status {
		b.t.Fatalf("status %d, want %d", status, v.status)
	}
	if strings.Contains(v.path, "/records") {
		b.reloadUntil(v.texts[0]) // these pages never refresh by themselves
	}
	b.awaitText("main", v.texts...)
	if size := eval[int](b, `document.documentElement.outerHTML.length`); size > pageBytesMax {
		b.t.Errorf("the page has %d bytes", size)
	}
	b.freeze()
	for _, scheme := range []string{"light", "dark"} {
		b.colours(scheme)
		for _, width := range []int64{wide, narrow} {
			b.resize(width)
			for _, flaw := range b.flaws() {
				b.t.Errorf("%s, %d pixels: %s", scheme, width, flaw)
			}
			b.save(*screenshots, fmt.Sprintf("%s-%s-%d", v.name, scheme, width), chromedp.FullScreenshot(100))
		}
	}
	for _, offence := range b.takeOffences() {
		b.t.Error(offence)
	}
}

func checkTwin(t *testing.T, address string, status int) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Accept", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var twin any
	if err := json.NewDecoder(response.Body).Decode(&twin); err != nil || twin == nil || response.StatusCode != status {
		t.Errorf("the JSON twin has status %d and the value %.100v: %v", response.StatusCode, twin, err)
	}
}
