package loglimit

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/invariants"
)

// stackInterval is the minimum time between two stack traces in the log. Clients retry failed requests, and a stack
// trace is long.
const stackInterval = time.Minute

// ErrPanic is returned by Catch when the function panicked.
var ErrPanic = errors.New("internal error; see the server log for the stack trace")

// Panics counts and logs panics in request handlers. It is safe for concurrent use.
//
// Handlers recover from panics because every node runs the same code: otherwise a client that retries one bad request
// would crash the nodes one after another.
type Panics struct {
	logger  hclog.Logger
	count   atomic.Int64
	limiter Limiter
}

// NewPanics returns a Panics that writes to logger. A nil logger discards the output.
func NewPanics(logger hclog.Logger) *Panics {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	return &Panics{logger: logger, limiter: Limiter{Interval: stackInterval}}
}

// Count returns the number of panics so far.
func (p *Panics) Count() int64 { return p.count.Load() }

// Catch calls f. If f panics, Catch reports the panic and returns ErrPanic. request names the request in the log, for
// example by its method.
func (p *Panics) Catch(request string, f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			p.Report(request, value)
			err = fmt.Errorf("%s: %w", request, ErrPanic)
		}
	}()
	return f()
}

// Recover recovers from a panic and reports it. It must be deferred directly.
func (p *Panics) Recover(request string) {
	if value := recover(); value != nil {
		p.Report(request, value)
	}
}

// Report counts a panic that the caller recovered from, and logs it with the stack of the calling goroutine.
func (p *Panics) Report(request string, value any) {
	invariants.Repanic(value)
	p.count.Add(1)
	if suppressed, ok := p.limiter.Allow("panic"); ok {
		p.logger.Error("bug: a request handler panicked",
			"request", request, "panic", value, "stack", string(debug.Stack()), "suppressed", suppressed)
	}
}
