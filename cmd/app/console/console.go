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
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/console/login"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/schema"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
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

// Access says who may open the console. The zero value admits every client on loopback, and no other.
type Access struct {
	Users login.Users
	// Hosts are the names under which the console may be opened, besides localhost and IP addresses.
	Hosts []string
	// TLS is nil for plain HTTP.
	TLS *tlsfiles.Store
	// Logger receives a line for each login. It may be nil.
	Logger hclog.Logger
}

// Check returns an [*exit.Error] if the console must not listen on an address, and otherwise what the operator should
// know.
func (a Access) Check(address net.Addr) (warnings []string, _ error) {
	tcp, _ := address.(*net.TCPAddr)
	exposed := tcp != nil && !tcp.IP.IsLoopback() // on another network, the gate refuses each request
	if exposed && !a.Users.Any() {
		return nil, exit.Usage("listen on 127.0.0.1, or "+login.NeedsLogin,
			"other machines can reach %s, and the console has no login", address)
	}
	if exposed && a.TLS == nil {
		warnings = append(warnings, "the console has no TLS, so passwords and records cross the network in clear text; pass --tls-cert and --tls-key, or put a proxy with TLS in front of it")
	}
	return warnings, login.Config{Users: a.Users, Hosts: a.Hosts}.Check()
}

// gate returns the handler that stands before all pages. It calls admitted before it serves one.
func (c *Console) gate(a Access, admitted func(*http.Request)) (*login.Gate, error) {
	return login.New(login.Config{Cluster: c.cluster, Users: a.Users, Hosts: a.Hosts, Logger: a.Logger}, login.Site{
		Page: func(w http.ResponseWriter, r *http.Request, u login.User) {
			admitted(r)
			c.ServeHTTP(w, r.WithContext(withUser(r.Context(), user(u))))
		},
		// This bypasses the mux, whose page for an unknown address shows the time line.
		Asset: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if secure(w); r.URL.Path == "/favicon.ico" {
				http.Redirect(w, r, c.assets.address("icon.svg"), http.StatusFound)
				return
			}
			c.assets.ServeHTTP(w, r)
		}),
		Form: func(w http.ResponseWriter, r *http.Request, form login.Form) {
			c.renderBare(w, r, form.Status, "login", &view{Title: "Log in", Data: form})
		},
	})
}
