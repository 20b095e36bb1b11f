package login

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/inspect"
)

const adminPassword = "correct horse battery"

// fixture is a Gate in front of a site whose pages print the user's name. /events stays open until its context ends.
type fixture struct {
	*Gate
	t *testing.T

	mu   sync.Mutex // guards the following
	log  bytes.Buffer
	last User
}

func newFixture(t *testing.T, cfg Config) *fixture {
	t.Helper()
	f := &fixture{t: t}
	if cfg.Cluster == nil {
		cfg.Cluster = inspect.New(inspect.Config{})
	}
	cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &f.log, Mutex: &f.mu})
	var err error
	f.Gate, err = New(cfg, Site{
		Page: func(w http.ResponseWriter, r *http.Request, u User) {
			f.mu.Lock()
			f.last = u
			f.mu.Unlock()
			if r.URL.Path == "/events" {
				<-r.Context().Done()
			}
			fmt.Fprintf(w, "page for %q", u.Name)
		},
		Asset: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "asset") }),
		Form: func(w http.ResponseWriter, _ *http.Request, form Form) {
			w.WriteHeader(form.Status)
			fmt.Fprintf(w, "form to %s: %s", form.Next, form.Problem)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	return f
}

func (f *fixture) logged() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.log.String()
}

// send makes a request such as "GET /". Headers are "Name: value"; the names Host, From and Body set those parts.
func (f *fixture) send(line string, headers ...string) *httptest.ResponseRecorder {
	method, target, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, target, nil)
	r.Host, r.RemoteAddr = "localhost:9600", "127.0.0.1:40000"
	for _, header := range headers {
		switch name, value, _ := strings.Cut(header, ": "); name {
		case "Host":
			r.Host = value
		case "From":
			r.RemoteAddr = value + ":40000"
		case "Body":
			r.Body = io.NopCloser(strings.NewReader(value))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		case "Basic":
			user, password, _ := strings.Cut(value, ":")
			r.SetBasicAuth(user, password)
		default:
			r.Header.Set(name, value)
		}
	}
	w := httptest.NewRecorder()
	f.ServeHTTP(w, r)
	return w
}

// expect sends a request, and checks the status and a text in the body or the headers.
func (f *fixture) expect(status int, text, line string, headers ...string) {
	f.t.Helper()
	w := f.send(line, headers...)
	if got := fmt.Sprint(w.Body, w.Header()); w.Code != status || !strings.Contains(got, text) {
		f.t.Errorf("%s %q: got %d %s, want %d with %q", line, headers, w.Code, got, status, text)
	}
}

func form(name, password string) string {
	return "Body: " + url.Values{"name": {name}, "password": {password}}.Encode()
}

// mustLogIn returns the Cookie header of a new session.
func (f *fixture) mustLogIn(name, password string) string {
	f.t.Helper()
	w := f.send("POST /login", form(name, password))
	cookies := w.Result().Cookies()
	if w.Code != http.StatusSeeOther || len(cookies) != 1 {
		f.t.Fatalf("login of %s: %d %s\n%s", name, w.Code, w.Body, f.logged())
	}
	return "Cookie: " + cookies[0].Name + "=" + cookies[0].Value
}

// userOf returns what a page gets for a request with a header.
func (f *fixture) userOf(header string) User {
	f.t.Helper()
	f.expect(200, "page for", "GET /", header)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

func TestWithoutALoginOnlyThisMachineIsServed(t *testing.T) {
	f := newFixture(t, Config{})
	for _, host := range []string{"localhost", "LOCALHOST.:1", "127.0.0.1:9600", "[::1]:9600"} {
		f.expect(200, `page for ""`, "GET /", "Host: "+host)
	}
	for _, host := range []string{
		"", "evil.example:9600", "localhost.evil.example", "127.0.0.1.evil.example", "0.0.0.0:9600", "10.0.0.1",
	} {
		f.expect(403, "serves only localhost", "GET /", "Host: "+host)
		f.expect(200, "ok", "GET /healthz", "Host: "+host)
	}
	f.expect(403, "serves only localhost", "GET /", "From: 10.0.0.2", "X-Forwarded-For: 127.0.0.1")
	f.expect(303, "Location:[/]", "GET /login")
	for _, line := range []string{"POST /", "POST /login", "PUT /topics/a", "DELETE /assets/a", "OPTIONS /", "POST /healthz"} {
		f.expect(405, "read-only", line)
	}
}

func TestOtherSitesMayOnlyLinkToTheConsole(t *testing.T) {
	f := newFixture(t, Config{Users: Users{Password: adminPassword}})
	session := f.mustLogIn(Admin, adminPassword)
	for _, site := range []string{"Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site"} {
		f.expect(200, "page", "GET /", session, site, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document")
		f.expect(403, "other sites", "GET /", session, site, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: iframe")
		f.expect(403, "other sites", "GET /", session, site, "Sec-Fetch-Mode: no-cors", "Sec-Fetch-Dest: script")
		f.expect(403, "other sites", "POST /logout", session, site, "Sec-Fetch-Mode: navigate", "Sec-Fetch-Dest: document")
	}
	for _, origin := range []string{"null", "http://evil.example", "http://localhost:9601", "http://localhost:9600.evil.example"} {
		f.expect(403, "other sites", "GET /", session, "Origin: "+origin)
		f.expect(403, "other sites", "POST /login", form(Admin, adminPassword), "Origin: "+origin)
	}
	f.expect(200, "page", "GET /", session, "Origin: http://localhost:9600")
	f.expect(200, "page", "GET /", session, "Sec-Fetch-Site: same-origin")
}

func TestNoPageIsServedBeforeTheLogin(t *testing.T) {
	f := newFixture(t, Config{Users: Users{Password: adminPassword}, Hosts: []string{"console.example"}})
	f.expect(303, "/login?next=%2Ftopics%3Fat%3D7", "GET /topics?at=7", "Accept: text/html")
	f.expect(200, "form to /topics?at=7", "GET /login?next=%2Ftopics%3Fat%3D7")
	f.expect(200, "asset", "GET /assets/../topics")
	for _, path := range []string{"/", "/events", "/healthz/../topics", "/login/", "//assets/a", "/logout"} {
		f.expect(401, "Basic realm", "GET "+path, "Cookie: skiff_session9600=guess")
	}
	w := f.send("GET /", "Accept: text/html", "HX-Request: true", "Referer: http://localhost:9600/")
	if w.Code != 401 || w.Header().Get("WWW-Authenticate") != "" {
		t.Errorf("the refresh of an open page: %d %v", w.Code, w.Header())
	}
	for _, wrong := range []string{
		"admin:", "admin:wrong", "Admin:" + adminPassword, ":" + adminPassword, "admin:" + adminPassword + " ", "a\nb:c",
	} {
		f.expect(401, "is wrong", "GET /", "Basic: "+wrong)
	}
	f.expect(400, "too large", "POST /login", form(Admin, strings.Repeat("x", formBytesMax)))
	// addresses end up in logs
	f.expect(401, "is wrong", "POST /login?name=admin&password="+url.QueryEscape(adminPassword), "Body: ")

	basic := "Basic: admin:" + adminPassword
	f.expect(200, `page for "admin"`, "GET /", basic, "Host: Console.example", "From: 10.0.0.2")
	f.expect(200, `page for "admin"`, "GET /", basic, "Host: 10.0.0.1:9600")
	f.expect(403, "--allowed-host", "GET /", basic, "Host: evil.example")
	log := f.logged()
	if strings.Count(log, " login: user=admin address=10.0.0.2:40000") != 1 || strings.Count(log, " login: ") != 1 ||
		!strings.Contains(log, "login failed: user=admin") || strings.Contains(log, "horse") {
		t.Errorf("the log:\n%s", log)
	}
}

func TestLoginRedirectsOnlyWithinTheConsole(t *testing.T) {
	f := newFixture(t, Config{Users: Users{Password: adminPassword}})
	session := f.mustLogIn(Admin, adminPassword)
	f.expect(303, "Location:[/groups/a%2Fb?at=3]",
		"POST /login", form(Admin, adminPassword)+"&next="+url.QueryEscape("/groups/a%2Fb?at=3"))
	for _, next := range []string{
		"", "https://evil.example", "//evil.example", `/\evil.example`,
		"/\t/evil.example", `/a/../\evil.example`, "javascript:1", "/a\r\nX: y",
	} {
		f.expect(303, "Location:[/]", "GET /login?next="+url.QueryEscape(next), session)
		w := f.send("POST /login", form(Admin, adminPassword)+"&next="+url.QueryEscape(next))
		if to := w.Header().Get("Location"); to != "/" {
			t.Errorf("next=%q leads to %q", next, to)
		}
	}
}

func TestCookieIsHiddenFromScriptsAndOtherSites(t *testing.T) {
	f := newFixture(t, Config{Users: Users{Password: adminPassword}})
	f.expect(303, "Path=/; Max-Age=43200; HttpOnly; SameSite=Lax", "POST /login", form(Admin, adminPassword))
	f.expect(303, "HttpOnly; Secure; SameSite=Lax", "POST https://localhost:9600/login", form(Admin, adminPassword))
	f.expect(303, "HttpOnly; Secure; SameSite=Lax", "POST /login",
		form(Admin, adminPassword), "Origin: https://localhost:9600")
}

func TestUnsafeSettingsAreRefused(t *testing.T) {
	for want, cfg := range map[string]Config{
		"needs a login":      {Hosts: []string{"console.example"}},
		"is not a host name": {Hosts: []string{"*"}, Users: Users{Password: adminPassword}},
		"must have 12":       {Users: Users{Password: "true"}},
		"not a mechanism":    {Users: Users{SASL: "OAUTHBEARER"}},
		"no such file":       {Users: Users{File: t.TempDir() + "/none"}},
		"has no users":       {Users: Users{File: writeFile(t, t.TempDir(), "users", "# none")}},
		"line 1 is not NAME": {Users: Users{File: writeFile(t, t.TempDir(), "users", "ann:hunter2")}},
		"repeats the user":   {Users: Users{File: writeFile(t, t.TempDir(), "users", line(t, "ann", "a"), line(t, "ann", "b"))}},
		"--command-config":   {Users: Users{File: writeFile(t, t.TempDir(), "users", line(t, "ann", "a")+":none.properties")}},
	} {
		_, err := New(cfg, Site{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
