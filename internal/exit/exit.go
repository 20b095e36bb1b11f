// Package exit defines the error with which a node or a command ends its process.
package exit

import (
	"errors"
	"fmt"
)

// Exit codes of every binary. They are part of the interface: scripts and service managers act on them. The last two
// come from sysexits.h.
const (
	// CodeOK is success.
	CodeOK = 0
	// CodeFailed means that the request, or any part of it, failed.
	CodeFailed = 1
	// CodeUsage means that the command line or the configuration is wrong.
	CodeUsage = 2
	// CodeUnhealthy means that the cluster was reached and is not healthy.
	CodeUnhealthy = 10
	// CodeBroken means that the node cannot continue safely, for example after a failed write. Restart it.
	CodeBroken = 70
	// CodeRefused means that the configuration or the request conflicts with the stored state. A restart or a retry
	// would fail the same way.
	CodeRefused = 78
)

// Error holds the exit code, the cause and the operator's next step.
type Error struct {
	// Code is the exit code, usually one of the constants above.
	Code int
	// Cause is one line. For a mismatch it names the file and both values.
	Cause string
	// Fix is the next step in one line. It may be empty.
	Fix string
	// Err is the wrapped error, or nil.
	Err error
	// Unusable is true if the data directory belongs to this quorum node but can never vote again. An empty one could.
	Unusable bool
}

// Error returns the cause.
func (e *Error) Error() string { return e.Cause }

// Unwrap returns the wrapped error.
func (e *Error) Unwrap() error { return e.Err }

// OrLeaveStopped is the second half of the Fix for a quorum node's damaged or wrong data directory.
const OrLeaveStopped = "or run `skiff quorum rejoin --data-dir DIR`, so that the node copies the metadata from the others"

// errorf formats the cause as fmt.Errorf does, so %w wraps an error.
func errorf(code int, fix, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Cause: err.Error(), Fix: fix, Err: err}
}

// Failed returns an Error with CodeFailed. The cause is formatted as by fmt.Errorf.
func Failed(fix, format string, args ...any) *Error { return errorf(CodeFailed, fix, format, args...) }

// Usage is like Failed, with CodeUsage.
func Usage(fix, format string, args ...any) *Error { return errorf(CodeUsage, fix, format, args...) }

// Broken is like Failed, with CodeBroken.
func Broken(fix, format string, args ...any) *Error { return errorf(CodeBroken, fix, format, args...) }

// Refused is like Failed, with CodeRefused.
func Refused(fix, format string, args ...any) *Error {
	return errorf(CodeRefused, fix, format, args...)
}

// Unusable is like Refused, and sets Error.Unusable.
func Unusable(fix, format string, args ...any) *Error {
	e := Refused(fix, format, args...)
	e.Unusable = true
	return e
}

// CodeOf returns the exit code for err: CodeOK for nil, the code of the first Error in its chain, or CodeFailed.
func CodeOf(err error) int {
	if err == nil {
		return CodeOK
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return CodeFailed
}

// AsRefused returns the first Error in the chain of err, and reports whether it has CodeRefused.
func AsRefused(err error) (*Error, bool) {
	e, ok := errors.AsType[*Error](err)
	return e, ok && e.Code == CodeRefused
}
