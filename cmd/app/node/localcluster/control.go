package localcluster

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// controlTimeout covers the slowest verb, a restart: the grace period of the stop, then a start.
const controlTimeout = stopGrace + 10*time.Second

// control serves the node commands on DATA/up.sock: GET /nodes and POST /nodes/NAME/VERB.
type control struct {
	http   *http.Server
	served chan error
	report func(format string, args ...any)
}

// errorResponse is the JSON form of a [exit.Error].
type errorResponse struct {
	Code  int    `json:"code"`
	Cause string `json:"cause"`
	Fix   string `json:"fix"`
}

func (c *cluster) listen() (*control, error) {
	path, err := c.where.socket()
	if err != nil {
		return nil, err
	}
	// This process holds the lock, so an existing socket is left over from a crash.
	if err := disk.RemoveIfExists(path); err != nil {
		return nil, exit.Failed("", "%v", err)
	}
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, exit.Failed("choose a directory that can hold a socket", "%v", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, exit.Failed("", "%v", errors.Join(err, listener.Close()))
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, _ *http.Request) { c.reply(w, c.list()) })
	mux.HandleFunc("POST /nodes/{name}/{verb}", c.handleVerb)
	s := &control{http: &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}, served: make(chan error, 1), report: c.report}
	go func() { s.served <- s.http.Serve(listener) }()
	return s, nil
}

// close stops the server. A command in progress loses its connection but still completes.
func (s *control) close() {
	if err := s.http.Close(); err != nil {
		s.report("%v", err)
	}
	if err := <-s.served; !errors.Is(err, http.ErrServerClosed) {
		s.report("%v", err)
	}
}

func (c *cluster) handleVerb(w http.ResponseWriter, r *http.Request) {
	n, ok := c.byName[r.PathValue("name")]
	if !ok {
		c.replyError(w, noNode(r.PathValue("name")))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), controlTimeout)
	defer cancel()
	if err := c.execute(ctx, n, r.PathValue("verb"), r.URL.Query().Has("force")); err != nil {
		c.replyError(w, err)
		return
	}
	c.reply(w, c.describe(n))
}

// execute handles the network verbs itself and passes all others to the node's goroutine.
func (c *cluster) execute(ctx context.Context, n *node, verb string, force bool) error {
	switch verb {
	case Isolate:
		return c.network.isolate(n.spec.Name)
	case Heal:
		return c.network.heal(n.spec.Name)
	}
	return n.do(ctx, verb, force)
}

func (c *cluster) reply(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(value); err != nil {
		c.report("write response to up.sock: %v", err)
	}
}

func (c *cluster) replyError(w http.ResponseWriter, err error) {
	answer := errorResponse{Code: exit.CodeOf(err), Cause: err.Error()}
	if stop, ok := errors.AsType[*exit.Error](err); ok {
		answer.Fix = stop.Fix
	}
	w.WriteHeader(http.StatusConflict)
	c.reply(w, answer)
}

// socketPathMax is a Unix socket path length that all systems accept. The limit on macOS is 104 bytes.
const socketPathMax = 100

// socketPath returns DATA/up.sock. If that path is too long, it returns a path in the temporary directory, derived from
// a hash of DATA.
func socketPath(data string) (string, error) {
	dir, err := filepath.Abs(data)
	if err != nil {
		return "", exit.Failed("", "%v", err)
	}
	path := filepath.Join(dir, "up.sock")
	if len(path) <= socketPathMax {
		return path, nil
	}
	sum := sha256.Sum256([]byte(dir))
	return filepath.Join(os.TempDir(), fmt.Sprintf("skiff-%d-%x.sock", os.Getuid(), sum[:8])), nil
}

// Client sends node commands to the `skiff up` process that runs the cluster in a directory.
type Client struct {
	data string
	http http.Client
}

// NewClient returns a client for the cluster in data.
func NewClient(data string) (*Client, error) {
	path, err := socketPath(data)
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return &Client{data: data, http: http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}, nil
}

// List returns every node.
func (c *Client) List(ctx context.Context) ([]Node, error) {
	var nodes []Node
	return nodes, c.request(ctx, http.MethodGet, "/nodes", &nodes)
}

// Do applies a verb to a node and returns the node's new state. With force, Kill skips the check of the process id.
func (c *Client) Do(ctx context.Context, name, verb string, force bool) (Node, error) {
	path := "/nodes/" + url.PathEscape(name) + "/" + verb
	if force {
		path += "?force"
	}
	var node Node
	return node, c.request(ctx, http.MethodPost, path, &node)
}

// DoAll applies a verb to each node in order and returns the nodes it succeeded on. It validates all names first, so
// that a typo in the last name does not leave the first node killed.
func (c *Client) DoAll(ctx context.Context, names []string, verb string, force bool) ([]Node, error) {
	known, err := c.List(ctx)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		at := slices.IndexFunc(known, func(n Node) bool { return n.Name == name })
		switch {
		case at < 0:
			return nil, noNode(name)
		case slices.Contains(names[:i], name):
			return nil, exit.Usage("name each node once", "node %s is listed twice", name)
		case known[at].PID == 0 && (verb == Kill || verb == Pause || verb == Resume):
			return nil, noProcess(name, known[at].State)
		}
	}
	done := make([]Node, 0, len(names))
	for _, name := range names {
		node, err := c.Do(ctx, name, verb, force)
		if err != nil {
			return done, err
		}
		done = append(done, node)
	}
	return done, nil
}

func noNode(name string) error { return exit.Usage("skiff node list", "unknown node %q", name) }

// noProcess is the error for a verb that needs a running process.
func noProcess(name, state string) error {
	return exit.Failed("skiff node restart "+name, "%s is not running (%s)", name, state)
}

func (c *Client) request(ctx context.Context, method, path string, into any) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://up"+path, nil)
	if err != nil {
		return exit.Failed("", "%v", err)
	}
	response, err := c.http.Do(request)
	if err != nil {
		return &exit.Error{
			Code: exit.CodeFailed, Cause: fmt.Sprintf("cannot reach skiff up for %s: %v", c.data, err),
			Fix: "start it with `skiff up`, or name its directory with --data or SKIFF_DATA", Err: err,
		}
	}
	defer response.Body.Close()
	body := json.NewDecoder(io.LimitReader(response.Body, statusBytes))
	if response.StatusCode != http.StatusOK {
		var r errorResponse
		if err := body.Decode(&r); err != nil {
			return exit.Failed("", "skiff up returned %s", response.Status)
		}
		return &exit.Error{Code: r.Code, Cause: r.Cause, Fix: r.Fix}
	}
	if err := body.Decode(into); err != nil {
		return exit.Failed("", "decode the response of skiff up: %v", err)
	}
	return nil
}
