package quorum

import (
	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/loglimit"
)

// libraryLogger returns a logger for hashicorp's libraries. It lowers INFO to DEBUG and rate-limits warnings and
// errors, which repeat several times a second while a peer is down.
func libraryLogger(logger hclog.Logger) hclog.Logger {
	return &quietLogger{Logger: logger, limited: loglimit.New(logger, loglimit.DefaultInterval)}
}

// routineErrors lists errors that hashicorp/raft logs on every normal shutdown of a node or peer.
var routineErrors = map[string]bool{
	"failed to decode incoming command": true,
	"failed to flush response":          true,
}

type quietLogger struct {
	hclog.Logger
	limited loglimit.Logger
}

// Info logs at DEBUG, because this package logs the important events itself.
func (l *quietLogger) Info(message string, args ...any) { l.Logger.Debug(message, args...) }

// Warn is rate-limited.
func (l *quietLogger) Warn(message string, args ...any) {
	l.limited.To(l.Logger).Warn(message, args...)
}

// Error is rate-limited. Routine errors go to DEBUG.
func (l *quietLogger) Error(message string, args ...any) {
	if routineErrors[message] {
		l.Logger.Debug(message, args...)
		return
	}
	l.limited.To(l.Logger).Error(message, args...)
}

// Log dispatches by level.
func (l *quietLogger) Log(level hclog.Level, message string, args ...any) {
	switch level {
	case hclog.Info:
		l.Info(message, args...)
	case hclog.Warn:
		l.Warn(message, args...)
	case hclog.Error:
		l.Error(message, args...)
	case hclog.NoLevel, hclog.Trace, hclog.Debug, hclog.Off:
		l.Logger.Log(level, message, args...)
	}
}

// With returns a logger that shares the rate limit.
func (l *quietLogger) With(args ...any) hclog.Logger {
	return &quietLogger{Logger: l.Logger.With(args...), limited: l.limited}
}

// Named returns a logger that shares the rate limit.
func (l *quietLogger) Named(name string) hclog.Logger {
	return &quietLogger{Logger: l.Logger.Named(name), limited: l.limited}
}
