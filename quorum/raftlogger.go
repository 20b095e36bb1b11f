package quorum

import (
	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/loglimit"
)

// libraryLogger gives a logger for hashicorp's libraries: their routine is at DEBUG, and what they repeat (several times a
// second while a peer is down) is logged at most every 10 s.
func libraryLogger(logger hclog.Logger) hclog.Logger {
	return &quietLogger{Logger: logger, limited: loglimit.New(logger, loglimit.DefaultInterval)}
}

// routineErrors are messages that hashicorp/raft logs as errors and that every stop of a process or a peer brings.
var routineErrors = map[string]bool{
	"failed to decode incoming command": true,
	"failed to flush response":          true,
}

// quietLogger is what Raft logs to.
type quietLogger struct {
	hclog.Logger
	limited loglimit.Logger
}

// Info lines of Raft are routine; what matters of them this package logs itself.
func (l *quietLogger) Info(message string, args ...any) { l.Logger.Debug(message, args...) }

// Warn logs a repeated message rarely.
func (l *quietLogger) Warn(message string, args ...any) {
	l.limited.To(l.Logger).Warn(message, args...)
}

// Error logs a repeated message rarely, and a routine one at DEBUG.
func (l *quietLogger) Error(message string, args ...any) {
	if routineErrors[message] {
		l.Logger.Debug(message, args...)
		return
	}
	l.limited.To(l.Logger).Error(message, args...)
}

// Log sorts a line by its level.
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

// With keeps the logger quiet.
func (l *quietLogger) With(args ...any) hclog.Logger {
	return &quietLogger{Logger: l.Logger.With(args...), limited: l.limited}
}

// Named keeps the logger quiet.
func (l *quietLogger) Named(name string) hclog.Logger {
	return &quietLogger{Logger: l.Logger.Named(name), limited: l.limited}
}
