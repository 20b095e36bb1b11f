package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/connlimit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// The limits are tight, because health probes and scrapes are small requests.
const (
	headerTimeout  = 5 * time.Second
	requestTimeout = 10 * time.Second
	writeTimeout   = 30 * time.Second // a scrape of many metrics over a slow link
	idleTimeout    = 2 * time.Minute
	headerBytesMax = 16 << 10
)

// Admin holds the callbacks through which the server reads the state of the process. Each may be nil, and may be called
// concurrently.
type Admin struct {
	// Ready reports whether the process can serve requests, or why not. If it is nil, the process is always ready.
	Ready func() (ok bool, reason string)
	// InSync reports whether the process has caught up since its start, or why not. If it is nil, Ready is enough.
	InSync func() (ok bool, reason string)
	// Checks returns the details for /readyz?verbose.
	Checks func() []Check
	// Status returns the value that /status encodes as JSON, usually a [Status].
	Status func() any
	// Config holds the node's settings for /config. It may be nil.
	Config *config.Values
	// Registry holds the metrics for /metrics. It may be nil.
	Registry *prometheus.Registry
	// Access protects /status, /metrics and the profiles.
	Access AdminAccess
}

// Check is the result of one readiness check.
type Check struct {
	Name string
	OK   bool
	// Reason is set if the check failed.
	Reason string
}

// Server serves one listener until it is closed.
type Server struct {
	http     *http.Server
	limiter  *connLimiter
	listener net.Listener
	served   chan error // receives the result of http.Server.Serve
}

// Serve starts an admin server in a new goroutine. The server owns the listener.
func Serve(listener net.Listener, admin Admin) *Server {
	d := newConnLimiter()
	s := &Server{
		http: &http.Server{
			Handler:           d.buffer(admin.Access.guard(listener.Addr(), admin.Handler())),
			ConnState:         d.track,
			ConnContext:       withConn,
			ReadHeaderTimeout: headerTimeout,
			ReadTimeout:       requestTimeout,
			WriteTimeout:      writeTimeout,
			IdleTimeout:       idleTimeout,
			MaxHeaderBytes:    headerBytesMax,
		},
		limiter:  d,
		listener: listener,
		served:   make(chan error, 1),
	}
	if store := admin.Access.TLS; store != nil {
		listener = tls.NewListener(tlsfiles.LimitReads(listener), store.ServerConfig("http/1.1"))
		s.http.SetKeepAlivesEnabled(false)           // so that a withdrawn CA or an expiry takes effect with the next request
		s.http.ErrorLog = log.New(io.Discard, "", 0) // package http would log every failed handshake, without a limit
	}
	go func() { s.served <- s.http.Serve(listener) }()
	return s
}

// Addr returns the bound host:port.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Close waits for requests in flight until ctx is done, and then stops the server. It must be called only once.
func (s *Server) Close(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	if served := <-s.served; !errors.Is(served, http.ErrServerClosed) {
		err = errors.Join(err, served)
	}
	return err
}

// shutdownGrace is how long requests in flight may run once the process stops.
const shutdownGrace = time.Second

// ServeAll starts an admin server on each listener. The returned function stops them all.
func ServeAll(listeners []net.Listener, admin Admin, logger hclog.Logger) (stop func()) {
	servers := make([]*Server, 0, len(listeners))
	for _, l := range listeners {
		servers = append(servers, Serve(l, admin))
	}
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), shutdownGrace)
		defer cancel()
		for _, s := range servers {
			if err := s.Close(ctx); err != nil {
				logger.Warn("admin server did not stop cleanly", "error", err)
			}
		}
	}
}

// NewRegistry returns a registry with the metrics of the Go runtime, of the process and of its build.
func NewRegistry() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), buildMetric())
	return registry
}

func buildMetric() prometheus.Collector {
	build := ReadBuildInfo()
	info := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "skiff_build_info", Help: "Always 1. The labels describe the binary of this process.",
	}, []string{"version", "revision", "goversion"})
	info.WithLabelValues(build.Version, build.Revision, build.Go).Set(1)
	return info
}

// Addresses returns the bound addresses of the listeners, separated by commas.
func Addresses(listeners []net.Listener) string {
	bound := make([]string, len(listeners))
	for i, l := range listeners {
		bound[i] = l.Addr().String()
	}
	return strings.Join(bound, ",")
}

// Listen binds all addresses. If one fails, it closes the others.
func Listen(addresses []string) ([]net.Listener, error) {
	var listeners []net.Listener
	for _, address := range addresses {
		l, err := net.Listen("tcp", address)
		if err != nil {
			for _, open := range listeners {
				err = errors.Join(err, open.Close())
			}
			return nil, fmt.Errorf("admin server: %w", err)
		}
		listeners = append(listeners, l)
	}
	return listeners, nil
}

// Handler returns the routes.
func (a Admin) Handler() http.Handler {
	registry := a.Registry
	if registry == nil {
		registry = prometheus.NewRegistry()
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", a.livez)
	mux.HandleFunc("GET /readyz", a.readyz)
	mux.HandleFunc("GET /readyz/in-sync", a.inSync)
	mux.HandleFunc("GET /healthz", a.readyz)
	mux.HandleFunc("GET /status", a.status)
	mux.HandleFunc("GET "+configPath, a.config)
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	mux.HandleFunc("GET "+profilePath, serveProfile)
	return mux
}

// livez always succeeds: a process that responds is alive.
func (a Admin) livez(w http.ResponseWriter, _ *http.Request) {
	writeHealth(w, nil, Check{OK: true})
}

func (a Admin) readyz(w http.ResponseWriter, r *http.Request) {
	var checks []Check
	if r.URL.Query().Has("verbose") && a.Checks != nil {
		checks = a.Checks()
	}
	writeHealth(w, checks, runProbe(a.Ready))
}

func (a Admin) inSync(w http.ResponseWriter, _ *http.Request) {
	result := runProbe(a.Ready)
	if result.OK {
		result = runProbe(a.InSync)
	}
	writeHealth(w, nil, result)
}

// runProbe calls Ready or InSync. A nil probe succeeds.
func runProbe(probe func() (bool, string)) Check {
	if probe == nil {
		return Check{OK: true}
	}
	ok, reason := probe()
	return Check{OK: ok, Reason: reason}
}

// writeHealth writes one line per check, in the format of the Kubernetes API server, and then the overall result.
func writeHealth(w http.ResponseWriter, checks []Check, result Check) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if !result.OK {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	for _, c := range checks {
		if c.OK {
			fmt.Fprintf(w, "[+]%s ok\n", c.Name)
		} else {
			fmt.Fprintf(w, "[-]%s failed: %s\n", c.Name, c.Reason)
		}
	}
	if result.OK {
		fmt.Fprintln(w, "ok")
		return
	}
	fmt.Fprintln(w, result.Reason)
}

func (a Admin) status(w http.ResponseWriter, _ *http.Request) {
	var status any = struct{}{}
	if a.Status != nil {
		status = a.Status()
	}
	writeJSON(w, status)
}

// configPath is the page with the configuration that the node has started with.
const configPath = "/config"

func (a Admin) config(w http.ResponseWriter, _ *http.Request) {
	list := []map[string]string{}
	if a.Config != nil {
		for _, v := range a.Config.All() {
			list = append(list, map[string]string{"key": v.Key.Name, "value": v.Shown(), "source": v.Source.String()})
		}
	}
	writeJSON(w, list)
}

func writeJSON(w http.ResponseWriter, value any) {
	body, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	// A write error means that the client has disconnected.
	_, _ = w.Write(append(body, '\n'))
}

// waitingMax limits the connections that are idle or slow. Probes and scrapes need only a few.
const waitingMax = 64

// connLimiter limits the connections on which the server is waiting for the client. A connection does not count while
// its handler runs.
type connLimiter struct{ waiting *connlimit.Queue }

func newConnLimiter() *connLimiter {
	return &connLimiter{waiting: connlimit.NewQueue(connlimit.Limits{Total: waitingMax})}
}

// connKey is the key of a request's connection in its context.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// track is the server's ConnState hook.
func (d *connLimiter) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew, http.StateIdle:
		d.wait(conn)
	case http.StateClosed, http.StateHijacked:
		d.waiting.Remove(conn)
	case http.StateActive: // still waiting: the rest of the request may arrive slowly
	}
}

// wait marks a connection as waiting. If there are too many, it closes an old one.
func (d *connLimiter) wait(conn net.Conn) {
	d.waiting.Remove(conn)
	if old := d.waiting.Add(conn, false); old != nil {
		if encrypted, ok := old.(*tls.Conn); ok {
			old = encrypted.NetConn() // the closing alert could block
		}
		_ = old.Close() // this also stops the connection's goroutine
	}
}

// buffer runs the handler to completion before it sends the response. Otherwise four slow readers could occupy all
// slots of the metrics handler.
func (d *connLimiter) buffer(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(connKey{}).(net.Conn)
		if !ok {
			next.ServeHTTP(w, r)
			return
		}
		d.waiting.Remove(conn)
		a := &bufferedResponse{sent: w, code: http.StatusOK}
		next.ServeHTTP(a, r)
		d.wait(conn)
		w.Header().Set("Content-Length", strconv.Itoa(a.body.Len()))
		w.WriteHeader(a.code)
		_, _ = w.Write(a.body.Bytes()) // an error means that the client has disconnected
	})
}

// bufferedResponse is an http.ResponseWriter that keeps the response in memory.
type bufferedResponse struct {
	// sent is the response to the client.
	sent http.ResponseWriter
	code int
	body bytes.Buffer
}

// SetWriteDeadline lets a profile take longer than writeTimeout; see [http.ResponseController].
func (c *bufferedResponse) SetWriteDeadline(t time.Time) error {
	return http.NewResponseController(c.sent).SetWriteDeadline(t)
}

func (c *bufferedResponse) Header() http.Header         { return c.sent.Header() }
func (c *bufferedResponse) WriteHeader(code int)        { c.code = code }
func (c *bufferedResponse) Write(p []byte) (int, error) { return c.body.Write(p) }
