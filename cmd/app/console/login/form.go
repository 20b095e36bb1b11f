package login

import (
	"net/http"
	"net/url"
	"strings"
)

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

// cookie returns the session cookie for the response to a form. SameSite is Lax, so that a link from a chat opens its page.
// The form's Origin shows whether a proxy has ended TLS.
func cookie(r *http.Request, token string, seconds int) *http.Cookie {
	return &http.Cookie{
		Name: cookieName(r), Value: token, Path: "/", MaxAge: seconds, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"),
	}
}
