// Package loglimit limits how often repeated events are logged.
//
// A peer can trigger some events at will, for example by sending a malformed request in a loop. Logging each one would
// fill the disk and bury everything else.
// The next line that is logged counts the dropped ones in its "suppressed" field.
package loglimit

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// DefaultInterval is the interval of a zero Limiter.
const DefaultInterval = 10 * time.Second

// Limiter allows one event per key and interval. The zero value is ready to use. It is safe for concurrent use.
//
// Keys are never forgotten, so they must come from a bounded set, such as constant messages.
type Limiter struct {
	// Interval is the minimum time between two events with the same key. Zero means DefaultInterval.
	Interval time.Duration

	mu      sync.Mutex
	windows map[string]window // guarded by mu
}

// window is the interval that follows an allowed event.
type window struct {
	end        time.Time
	suppressed int
}

// Allow reports whether an event with this key should be logged now. If so, it also returns the number of events
// suppressed since the previous one.
func (l *Limiter) Allow(key string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w, now := l.windows[key], time.Now()
	if now.Before(w.end) {
		w.suppressed++
		l.windows[key] = w
		return 0, false
	}
	if l.windows == nil {
		l.windows = make(map[string]window)
	}
	l.windows[key] = window{end: now.Add(cmp.Or(l.Interval, DefaultInterval))}
	return w.suppressed, true
}

// Logger logs each message at most once per interval. Messages must be constants; values belong in the fields.
type Logger struct {
	logger  hclog.Logger
	limiter *Limiter
}

// New returns a Logger that writes to logger.
func New(logger hclog.Logger, interval time.Duration) Logger {
	return Logger{logger: logger, limiter: &Limiter{Interval: interval}}
}

// To returns a Logger that writes to logger and shares its limits with l.
func (l Logger) To(logger hclog.Logger) Logger { return Logger{logger: logger, limiter: l.limiter} }

// Warn logs a warning, unless the same message was logged within the interval.
func (l Logger) Warn(message string, args ...any) { l.log(hclog.Warn, "", message, args) }

// WarnKind is like Warn, but limits each kind of the message separately. Kinds must come from a bounded set.
func (l Logger) WarnKind(kind, message string, args ...any) {
	l.log(hclog.Warn, kind, message, args)
}

// Error logs an error, unless the same message was logged within the interval.
func (l Logger) Error(message string, args ...any) { l.log(hclog.Error, "", message, args) }

// Observer is a logger that needs every event, also the suppressed ones.
type Observer interface {
	// Observe returns the logger that writes the line.
	Observe(level hclog.Level, kind, message string, args []any) hclog.Logger
}

func (l Logger) log(level hclog.Level, kind, message string, args []any) {
	logger := l.logger
	if o, ok := logger.(Observer); ok {
		logger = o.Observe(level, kind, message, args)
	}
	suppressed, ok := l.limiter.Allow(message + kind)
	if !ok {
		return
	}
	if suppressed > 0 {
		args = append(slices.Clip(args), "suppressed", suppressed)
	}
	logger.Log(level, message, args...)
}
