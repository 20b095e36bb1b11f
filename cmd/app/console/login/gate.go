// Package login decides who may see the console, and with which credentials
// (docs/internals/design/security.md#console). It renders no page.
//
// A [Gate] stands before every request. It refuses other methods than GET, unknown host names and requests from other
// sites. If it has [Users], it also demands a session or HTTP basic authentication. Each session has a goroutine that
// repeats the check of its user, and ends the session's requests when the check fails or the session expires.
package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
)

// Config configures a [Gate].
type Config struct {
	// Cluster has the console's own credentials.
	Cluster *inspect.Cluster
	// Users may log in. Without any, the gate admits every client on loopback, and no other.
	Users Users
	// Hosts are the names under which the console may be opened, besides localhost and IP addresses. They need Users.
	Hosts []string
	// Logger receives a line for each login. It may be nil.
	Logger hclog.Logger
}

// Site is what a [Gate] protects.
type Site struct {
	// Page serves an admitted request. The request's context ends with the session.
	Page func(http.ResponseWriter, *http.Request, User)
	// Asset serves /assets/ and /favicon.ico to every client, so it must not show anything about the cluster.
	Asset http.Handler
	// Form shows the login form.
	Form func(http.ResponseWriter, *http.Request, Form)
}

// User is the user of an admitted request.
type User struct {
	// Name is empty if the console has no login.
	Name string
	// Cluster has the user's credentials. It is never nil.
	Cluster *inspect.Cluster
}

// Gate is the http.Handler in front of a [Site].
type Gate struct {
	cfg      Config
	site     Site
	limited  loglimit.Logger // for events that any client can cause
	attempts *attempts
	sessions *sessions
	// checking holds a value for each password that is being checked.
	checking chan struct{}
}

// checksMax bounds the CPU time and the connections to brokers that clients can use before they have logged in.
const checksMax = 4

// Check returns an [*exit.Error] if the users or the host names are invalid.
func (cfg Config) Check() error {
	if len(cfg.Hosts) > 0 && !cfg.Users.Any() {
		return exit.Usage(NeedsLogin, "--allowed-host opens the console to a proxy or to DNS rebinding, so it needs a login")
	}
	for _, host := range cfg.Hosts {
		if host == "" || strings.ContainsAny(host, ":/* ") {
			return exit.Usage("write a name such as console.example.com",
				"--allowed-host %q is not a host name without scheme, port and wildcard", host)
		}
	}
	return cfg.Users.Check()
}

// New returns a Gate, which the caller closes. The error is that of [Config.Check].
func New(cfg Config, site Site) (*Gate, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, hclog.NewNullLogger())
	return &Gate{
		cfg: cfg, site: site, limited: loglimit.New(cfg.Logger, loglimit.DefaultInterval),
		attempts: newAttempts(), sessions: newSessions(cfg.Logger), checking: make(chan struct{}, checksMax),
	}, nil
}

// Close ends all sessions, and waits until their connections are closed.
func (g *Gate) Close() { g.sessions.close() }

// ServeHTTP implements http.Handler.
func (g *Gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
	path, reads := r.URL.Path, r.Method == http.MethodGet || r.Method == http.MethodHead
	if reads && path == "/healthz" { // orchestrators have no credentials, and use any host name
		fmt.Fprintln(w, "ok")
		return
	}
	if err := cmp.Or(g.checkHost(r), checkOrigin(r)); err != nil {
		g.limited.Warn("request refused", "address", r.RemoteAddr, "error", err)
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	hasLogin := g.cfg.Users.Any()
	switch posts := hasLogin && r.Method == http.MethodPost; {
	case posts && path == "/login":
		g.handleLogin(w, r)
	case posts && path == "/logout":
		g.handleLogout(w, r)
	case !reads:
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "the console is read-only; its pages show the command for each change", http.StatusMethodNotAllowed)
	case strings.HasPrefix(path, "/assets/") || path == "/favicon.ico":
		g.site.Asset.ServeHTTP(w, r)
	case path == "/login" && (!hasLogin || g.sessionOf(r) != nil):
		redirect(w, localPath(r.URL.Query().Get("next")))
	case path == "/login":
		g.showForm(w, r, Form{Status: http.StatusOK, Next: r.URL.Query().Get("next")})
	case hasLogin:
		g.handlePage(w, r)
	default:
		g.site.Page(w, r, User{Cluster: g.cfg.Cluster})
	}
}

// handlePage serves a request that needs a session.
func (g *Gate) handlePage(w http.ResponseWriter, r *http.Request) {
	s := g.sessionOf(r)
	if name, password, basic := r.BasicAuth(); s == nil && basic {
		var refused *refusal
		if s, refused = g.logIn(r, attempt{name: name, password: password, basic: true}); refused != nil {
			refused.setHeaders(w)
			challenge(w, r, refused.status, refused.text)
			return
		}
	}
	switch {
	case s != nil:
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer s.onEnd(cancel)()
		g.site.Page(w, r.WithContext(ctx), s.User)
	case strings.Contains(r.Header.Get("Accept"), "text/html") && r.Header.Get("HX-Request") == "":
		redirect(w, "/login?next="+url.QueryEscape(r.URL.RequestURI()))
	default:
		challenge(w, r, http.StatusUnauthorized, "log in at /login, or use HTTP basic authentication, as in `curl -u NAME`")
	}
}

// challenge refuses a request that is not for a whole page.
func challenge(w http.ResponseWriter, r *http.Request, status int, text string) {
	// The requests of an open page have a Referer. For them the browser would show its own password dialog, and then keep
	// the password after a logout.
	if status == http.StatusUnauthorized && r.Referer() == "" {
		w.Header().Set("WWW-Authenticate", `Basic realm="Skiff", charset="UTF-8"`)
	}
	http.Error(w, text, status)
}

// redirect does not use http.Redirect, which cleans the path after [localPath] has checked it.
func redirect(w http.ResponseWriter, path string) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Location", path)
	w.WriteHeader(http.StatusSeeOther)
}

// checkHost refuses a name that another party may control. A web page could otherwise point its own DNS name at the
// console, and the browser would treat the console as part of that page's site (DNS rebinding).
func (g *Gate) checkHost(r *http.Request) error {
	host := strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), ".")
	ip, _ := netip.ParseAddr(host) // zero for a name
	is := func(name string) bool { return strings.EqualFold(name, host) }
	if g.cfg.Users.Any() {
		if ip.IsValid() || is("localhost") || slices.ContainsFunc(g.cfg.Hosts, is) {
			return nil
		}
		return fmt.Errorf("the console does not serve the host name %.100q; open it by its IP address, or add the name to --allowed-host (env SKIFF_CONSOLE_ALLOWED_HOSTS)", host)
	}
	if !addressOf(r).IsLoopback() || !ip.IsLoopback() && !is("localhost") {
		return fmt.Errorf("the console has no login, so it serves only localhost, and not %.100q; open it as localhost, or %s", host, NeedsLogin)
	}
	return nil
}

// addressOf returns the client's address. It ignores X-Forwarded-For, which the client can choose.
func addressOf(r *http.Request) netip.Addr {
	remote, _ := netip.ParseAddrPort(r.RemoteAddr) // zero on a test network
	return remote.Addr().Unmap()
}

var errOtherSite = errors.New("the console refuses requests from other sites; open it in a tab of its own")

// checkOrigin refuses a request that a page of another origin has caused, unless the user follows a link. Another port
// of the same host is another origin. Browsers send Sec-Fetch-Site only with HTTPS and to loopback.
func checkOrigin(r *http.Request) error {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return nil
	case "":
		if origin := r.Header.Get("Origin"); origin == "" || origin == "http://"+r.Host || origin == "https://"+r.Host {
			return nil
		}
	default:
		if r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate" &&
			r.Header.Get("Sec-Fetch-Dest") == "document" {
			return nil
		}
	}
	return errOtherSite
}

// localPath returns next if it is a path on this server, or else "/". Browsers read a backslash as a slash and drop
// tabs, so /\example.com would lead to another site.
func localPath(next string) string {
	if !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") ||
		strings.ContainsFunc(next, func(c rune) bool { return c <= ' ' || c > '~' || c == '\\' }) {
		return "/"
	}
	return next
}

// formBytesMax has room for the address of a page, a name and a password.
const formBytesMax = 16 << 10

// Form is the content of the login page. It posts name, password and next to /login.
type Form struct {
	// Status is the HTTP status code of the page.
	Status int
	// Next is the path to open after the login.
	Next string
	// Name and Problem are those of a failed attempt.
	Name, Problem string
	// ClusterUsers is set if the users of the cluster can log in.
	ClusterUsers bool
}

func (g *Gate) showForm(w http.ResponseWriter, r *http.Request, form Form) {
	form.Next, form.ClusterUsers = localPath(form.Next), g.cfg.Users.SASL != ""
	g.site.Form(w, r, form)
}

func (g *Gate) handleLogin(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	if err := r.ParseForm(); err != nil {
		g.showForm(w, r, Form{Status: http.StatusBadRequest, Problem: "the form is too large or malformed"})
		return
	}
	name, next := r.PostForm.Get("name"), r.PostForm.Get("next")
	s, refused := g.logIn(r, attempt{name: name, password: r.PostForm.Get("password")})
	if refused != nil {
		refused.setHeaders(w)
		g.showForm(w, r, Form{Status: refused.status, Next: next, Name: name, Problem: refused.text})
		return
	}
	if old := g.sessionOf(r); old != nil {
		old.end(errLoggedOut)
	}
	http.SetCookie(w, cookie(r, s.token, int(sessionLifetime.Seconds())))
	redirect(w, localPath(next))
}

func (g *Gate) handleLogout(w http.ResponseWriter, r *http.Request) {
	if s := g.sessionOf(r); s != nil {
		s.end(errLoggedOut)
	}
	http.SetCookie(w, cookie(r, "", -1))
	redirect(w, "/login")
}

// sessionOf returns the session of the request's cookie, or nil.
func (g *Gate) sessionOf(r *http.Request) *session {
	for _, c := range r.CookiesNamed(cookieName(r)) {
		if s := g.sessions.find(c.Value); s != nil {
			return s
		}
	}
	return nil
}

// cookieName contains the port, because the consoles of one host would otherwise overwrite each other's cookie.
func cookieName(r *http.Request) string { return "skiff_session" + (&url.URL{Host: r.Host}).Port() }

// cookie returns the session cookie for the response to a form. SameSite is Lax, so that a link from a chat opens its
// page. The form's Origin shows whether a proxy has ended TLS.
func cookie(r *http.Request, token string, seconds int) *http.Cookie {
	return &http.Cookie{
		Name: cookieName(r), Value: token, Path: "/", MaxAge: seconds, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"),
	}
}
