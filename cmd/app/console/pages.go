package console

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/skiffmq/skiff/internal/exit"
)

// page is one kind of address.
type page struct {
	// path is a pattern of [http.ServeMux].
	path string
	// template names a file in templates/.
	template string
	// nav is the entry of sections that is marked as current.
	nav string
	// brokersOnly is set if the page works without the metadata of the quorum.
	brokersOnly bool
	load        func(*Console, *request) (*view, error)
}

func pages() []page {
	return []page{
		{path: "/", template: "overview", nav: "Overview", brokersOnly: true, load: (*Console).overviewPage},

		// Brokers, topics and the quorum.
		{path: "/brokers", template: "brokers", nav: "Brokers", load: (*Console).brokersPage},
		{path: "/brokers/{broker}", template: "broker", nav: "Brokers", load: (*Console).brokerPage},
		{path: "/topics", template: "topics", nav: "Topics", load: (*Console).topicsPage},
		{path: "/topics/{topic}", template: "topic", nav: "Topics", load: (*Console).topicPage},
		{path: "/topics/{topic}/{partition}", template: "partition", nav: "Topics", load: (*Console).partitionPage},
		{path: "/quorum", template: "quorum", nav: "Quorum", load: (*Console).quorumPage},

		// Records.
		{path: "/topics/{topic}/records", template: "records", nav: "Topics", brokersOnly: true, load: (*Console).recordsPage},
		{path: "/topics/{topic}/records/{partition}/{offset}", template: "record", nav: "Topics", brokersOnly: true, load: (*Console).recordPage},

		// Groups and transactions.
		{path: "/groups", template: "groups", nav: "Groups", brokersOnly: true, load: (*Console).groupsPage},
		{path: "/groups/{group}", template: "group", nav: "Groups", brokersOnly: true, load: (*Console).groupPage},
		{path: "/transactions", template: "transactions", nav: "Transactions", brokersOnly: true, load: (*Console).transactionsPage},
		{path: "/transactions/{id}", template: "transaction", nav: "Transactions", brokersOnly: true, load: (*Console).transactionPage},

		// Access.
		{path: "/access", template: "access", nav: "Access", load: (*Console).accessPage},

		// The history and the search.
		{path: "/changes", template: "changes", nav: "Changes", load: (*Console).changesPage},
		{path: "/search", template: "search", brokersOnly: true, load: (*Console).searchPage},
	}
}

// sections are the entries of the navigation, in order.
var sections = []string{"Overview", "Brokers", "Topics", "Groups", "Transactions", "Quorum", "Access", "Changes"}

func (p page) pattern() string {
	if p.path == "/" {
		return "/{$}"
	}
	return p.path
}

// view is the content of a page.
type view struct {
	Title string
	// Data is the dot of the template.
	Data any
	// JSON is the page's JSON twin. If it is nil, Data is.
	JSON any
	// Still is set if an open page must not refresh by itself.
	Still bool
	// template replaces the template of the page.
	template string
	// redirect is the address to show instead.
	redirect string
}

func (c *Console) handler(p page) http.HandlerFunc {
	return func(w http.ResponseWriter, plain *http.Request) {
		ctx, cancel := context.WithTimeout(plain.Context(), c.cfg.Timeout)
		defer cancel()
		r := c.newRequest(plain.WithContext(ctx))
		v, err := c.load(p, r)
		switch {
		case err != nil:
			c.renderError(w, r, p, err)
		case v.redirect != "":
			http.Redirect(w, plain, v.redirect, http.StatusSeeOther)
		case r.wantsJSON():
			if v.JSON == nil {
				v.JSON = v.Data
			}
			writeJSON(w, http.StatusOK, v.JSON)
		default:
			c.render(w, r, http.StatusOK, cmp.Or(v.template, p.template), c.frameOf(r, p, v))
		}
	}
}

func (c *Console) load(p page, r *request) (*view, error) {
	asked := r.query.Get("at")
	if err := c.findMoment(r); err != nil && (r.moment != nil || asked != "" || !p.brokersOnly) {
		return nil, err
	}
	if asked != r.query.Get("at") && r.isNavigation() { // a time, or an offset inside a change
		return &view{redirect: r.address()}, nil
	}
	return p.load(c, r)
}

func (c *Console) unknownPage(r *request) (*view, error) {
	return nil, notFound("search for a topic, a partition, a group or a broker, or start at the overview",
		"there is no page at %s", r.URL.Path)
}

// statusError is an error with its HTTP status.
type statusError struct {
	status int
	error
}

func (e statusError) Unwrap() error { return e.error }

func notFound(fix, format string, args ...any) error {
	return statusError{http.StatusNotFound, exit.Failed(fix, format, args...)}
}

func badRequest(fix, format string, args ...any) error {
	return statusError{http.StatusBadRequest, exit.Usage(fix, format, args...)}
}

// failure is an error as a page and its JSON twin show it.
type failure struct {
	Cause string `json:"error"`
	Fix   string `json:"fix,omitempty"`
	// Pending and NoPast are set for errPending and errNoPast, which are no faults.
	Pending bool `json:"-"`
	NoPast  bool `json:"-"`
}

func failureOf(err error) failure {
	f := failure{Cause: err.Error(), Pending: errors.Is(err, errPending), NoPast: errors.Is(err, errNoPast)}
	if known, ok := errors.AsType[*exit.Error](err); ok {
		f.Fix = known.Fix
	}
	return f
}

func (c *Console) renderError(w http.ResponseWriter, r *request, p page, err error) {
	status, title := http.StatusServiceUnavailable, "Not available"
	if known, ok := errors.AsType[statusError](err); ok {
		status, title = known.status, http.StatusText(known.status)
	}
	if r.wantsJSON() {
		writeJSON(w, status, failureOf(err))
		return
	}
	data := struct {
		Status int
		failure
	}{status, failureOf(err)}
	c.render(w, r, status, "error", c.frameOf(r, p, &view{Title: title, Data: data}))
}
