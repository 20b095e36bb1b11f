package localcluster

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"time"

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
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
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
	var stop *exit.Error
	if errors.As(err, &stop) {
		answer.Fix = stop.Fix
	}
	w.WriteHeader(http.StatusConflict)
	c.reply(w, answer)
}
