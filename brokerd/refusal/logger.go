package refusal

import (
	"slices"

	"github.com/hashicorp/go-hclog"
)

// Logger adds its warnings and errors to a List, whatever the log level. So do the loggers that derive from it.
type Logger struct {
	hclog.Logger
	List *List
}

// Watch wraps a logger with a new List, unless it already has one.
func Watch(logger hclog.Logger) Logger {
	if watched, ok := logger.(Logger); ok {
		return watched
	}
	return Logger{logger, &List{began: make(chan struct{}, 1), entries: map[key]entry{overflow: {rule: rule{level: problem}}}}}
}

// Observe implements loglimit.Observer.
func (l Logger) Observe(level hclog.Level, kind, message string, args []any) hclog.Logger {
	if level >= hclog.Warn {
		l.List.Add(Event{Reason: message, Kind: kind, Fields: slices.Concat(l.ImpliedArgs(), args), Severe: level == hclog.Error})
	}
	return l.Logger
}

// Log implements hclog.Logger.
func (l Logger) Log(level hclog.Level, message string, args ...any) {
	l.Observe(level, "", message, args).Log(level, message, args...)
}

// Warn implements hclog.Logger.
func (l Logger) Warn(message string, args ...any) { l.Log(hclog.Warn, message, args...) }

// Error implements hclog.Logger.
func (l Logger) Error(message string, args ...any) { l.Log(hclog.Error, message, args...) }

// With implements hclog.Logger.
func (l Logger) With(args ...any) hclog.Logger { return Logger{l.Logger.With(args...), l.List} }

// Named implements hclog.Logger.
func (l Logger) Named(name string) hclog.Logger { return Logger{l.Logger.Named(name), l.List} }
