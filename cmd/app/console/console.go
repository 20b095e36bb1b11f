// Package console serves the web pages of `skiff console`. It only formats what package inspect returns, and changes
// nothing in the cluster.
//
// A page is a line in pages.go, a function in page_NAME.go and a template in templates/. The server renders every page
// in full, at the present or at the metadata offset in ?at=. assets/console.js fetches the same address again when
// /events reports a change, or when the slider moves, and merges the result into the open page
// (docs/internals/design/tools.md#console).
package console

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
)

// Config describes a console.
type Config struct {
	// Cluster is the console's own connection. The caller closes it after Run has returned.
	Cluster *inspect.Cluster
	// Name is shown in the header and in the title of each page. Without it, the cluster id is shown.
	Name string
	// Aim adds the flags that name the cluster to the shell words of a command that a page offers to copy. It may be nil.
	Aim func(words []string) []string
	// Timeout limits each call to the cluster.
	Timeout time.Duration
	// Registry decodes records. It may be nil.
	Registry *schema.Registry
}

// Console is an [http.Handler] with all pages. It has no metadata until Run is called.
type Console struct {
	cfg     Config
	cluster *inspect.Cluster
	past    *live.View
	traffic *live.TrafficMonitor
	lag     lagSamples
	cache   *cache
	assets  *assets
	mux     *http.ServeMux
	// transactions is set by the loads of the pages of transactions.
	transactions transactionPaces
	// recordReads and downloads limit the requests for records.
	recordReads, downloads slots
	// templates has a *sync.Pool of *renderer for each template name.
	templates sync.Map
	// origins is what the access page has read of the history, or nil.
	origins atomic.Pointer[inspect.Origins]
	// squaresMax is the constant of that name, except in tests.
	squaresMax int
	// streams has one element for each open /events.
	streams chan struct{}
}

// New returns a console. It does not connect to the cluster.
func New(cfg Config) *Console {
	c := &Console{
		cfg: cfg, cluster: cfg.Cluster, past: live.NewView(cfg.Cluster), cache: newCache(cfg.Timeout), assets: loadAssets(),
		mux: http.NewServeMux(), streams: make(chan struct{}, streamsMax), squaresMax: squaresMax,
	}
	c.traffic = live.NewTrafficMonitor(cfg.Cluster)
	c.lag.view, c.lag.monitor = c.past, groups.NewMonitor(cfg.Cluster, c.currentImage)
	c.recordReads, c.downloads = make(slots, recordReadsMax), make(slots, downloadsMax)
	for _, p := range pages() {
		c.mux.Handle("GET "+p.pattern(), c.handler(p))
	}
	c.mux.Handle("GET /", c.handler(page{brokersOnly: true, load: (*Console).unknownPage}))
	c.mux.Handle("GET /assets/", c.assets)
	c.mux.Handle("GET /favicon.ico", http.RedirectHandler(c.assets.address("icon.svg"), http.StatusFound))
	c.mux.HandleFunc("GET /topics/{topic}/records/{partition}/{offset}/{part}", c.serveDownload)
	c.mux.HandleFunc("GET /events", c.serveEvents)
	return c
}

// Run follows the cluster until ctx ends. When it returns, the console's background calls to the cluster have ended.
func (c *Console) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { c.past.Run(ctx) })
	loops.Go(func() { c.traffic.Run(ctx, c.currentImage) })
	loops.Go(func() { c.sampleLag(ctx) })
	loops.Go(func() { c.cache.run(ctx) })
	loops.Wait()
}

// ServeHTTP answers GET and HEAD requests.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	secure(w)
	c.mux.ServeHTTP(w, r)
}

// contentPolicy allows only the console's own files. Names and records are chosen by clients of the cluster, so a
// mistake in escaping must not run their markup.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// secure sets the headers that every response has.
func secure(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// user is the person who sends a request.
type user struct {
	// Name is empty without a login.
	Name string
	// Cluster has the rights of this user.
	Cluster *inspect.Cluster
}

type userKey struct{}

func withUser(ctx context.Context, u user) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// userOf returns the user of withUser. Without a login, the user has the rights of the console.
func (c *Console) userOf(ctx context.Context) user {
	if u, ok := ctx.Value(userKey{}).(user); ok {
		return u
	}
	return user{Cluster: c.cluster}
}
