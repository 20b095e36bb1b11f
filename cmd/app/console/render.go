package console

import (
	"bytes"
	"cmp"
	"embed"
	"encoding/json"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"strings"
	"sync"
)

//go:embed templates
var templateFiles embed.FS

// frame is the dot of templates/layout.html.
type frame struct {
	*view
	Cluster string
	// Bare is set for a page that is shown before the login. It has only the fields above.
	Bare       bool
	Nav        []navEntry
	User       string
	Connection connection
	// Timeline is nil without metadata.
	Timeline *timeline
	// Address is the canonical address of the page, and Twin that of its JSON twin.
	Address, Twin string
	// Refresh is "always", "changes" or "never".
	Refresh string
}

type navEntry struct {
	Name, Link string
	Current    bool
}

func (c *Console) frameOf(r *request, p page, v *view) *frame {
	f := &frame{
		view: v, Cluster: cmp.Or(c.cfg.Name, c.cluster.ClusterID()), User: r.User.Name, Connection: c.connection(),
		Address: r.address(), Twin: r.with("format", "json"), Refresh: "always",
	}
	switch {
	case v.Still && !r.pending:
		f.Refresh = "never"
	case r.Past:
		f.Refresh = "changes"
	}
	for _, name := range sections {
		path := strings.TrimSuffix("/"+strings.ToLower(name), "overview")
		f.Nav = append(f.Nav, navEntry{name, addressOf(path, r.kept()), name == p.nav})
	}
	if r.moment != nil {
		f.Timeline = timelineOf(r)
	}
	return f
}

// renderer is the layout with one page. Its functions read the request, so it serves one request at a time.
type renderer struct {
	*template.Template
	r *request
}

func (c *Console) newRenderer(name string) (*renderer, error) {
	t := &renderer{}
	content, err := templateFiles.ReadFile("templates/" + name + ".html")
	if err != nil {
		return nil, err
	}
	t.Template, err = template.New("layout.html").Funcs(formats()).Funcs(template.FuncMap{
		"asset":     c.assets.address,
		"words":     c.commandWords,
		"link":      func(segments ...any) string { return t.r.link(segments...) },
		"here":      func(pairs ...any) string { return t.r.here(pairs...) },
		"at":        func(offset any) string { return t.r.with("at", offset, "before", "") },
		"with_page": func(pairs ...any) string { return t.r.with(pairs...) },
		"subject":   func(kind, name string) string { return t.r.subjectLink(kind, name) },
		"past":      func() bool { return t.r.Past },
		"offset":    func() int64 { return t.r.Offset },
		"kept":      func() url.Values { return t.r.kept() },
	}).ParseFS(templateFiles, "templates/layout.html", "templates/timeline.html",
		"templates/parts.html", "templates/measured.html", "templates/lag.html")
	if err == nil {
		_, err = t.New("content").Parse(string(content))
	}
	return t, err
}

// render writes a whole page, or a plain error if its template fails.
func (c *Console) render(w http.ResponseWriter, r *request, status int, name string, f *frame) {
	var body bytes.Buffer
	if err := c.execute(&body, r, name, f); err != nil {
		http.Error(w, fmt.Sprintf("cannot render the page %s: %v", name, err), http.StatusInternalServerError)
		return
	}
	write(w, status, "text/html; charset=utf-8", bytes.ToValidUTF8(body.Bytes(), []byte("\uFFFD")))
}

// renderBare writes a page that reveals nothing about the cluster.
func (c *Console) renderBare(w http.ResponseWriter, r *http.Request, status int, name string, v *view) {
	secure(w)
	c.render(w, c.newRequest(r), status, name, &frame{view: v, Bare: true})
}

func (c *Console) execute(body *bytes.Buffer, r *request, name string, f *frame) (err error) {
	stored, _ := c.templates.LoadOrStore(name, &sync.Pool{})
	pool := stored.(*sync.Pool)
	t, ok := pool.Get().(*renderer)
	if !ok {
		if t, err = c.newRenderer(name); err != nil {
			return err
		}
	}
	t.r = r
	err = t.Execute(body, f)
	t.r = nil
	pool.Put(t)
	return err
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	body, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		http.Error(w, fmt.Sprintf("cannot encode the page: %v", err), http.StatusInternalServerError)
		return
	}
	write(w, status, "application/json", append(body, '\n'))
}

func write(w http.ResponseWriter, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Vary", "Accept")
	w.WriteHeader(status)
	_, _ = w.Write(body) // an error means that the browser has disconnected
}
