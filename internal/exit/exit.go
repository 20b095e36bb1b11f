// Package exit defines the error with which a quorum node stops its process.
package exit

import "fmt"

// Exit codes, from sysexits.h. A supervisor uses them to decide whether to restart the node.
const (
	// CodeBroken means that the node cannot continue safely, for example after a failed write. Restart it.
	CodeBroken = 70
	// CodeRefused means that the data directory or the configuration is wrong. A restart would fail the same way.
	CodeRefused = 78
)

// Error holds the exit code, the cause and the operator's next step.
type Error struct {
	// Code is CodeBroken or CodeRefused.
	Code int
	// Cause is one line. For a mismatch it names the file and both values.
	Cause string
	// Fix is the next step in one line. It may be empty.
	Fix string
	// Err is the wrapped error, or nil.
	Err error
	// Unusable is true if the data directory belongs to this node but can never vote again. An empty one could.
	Unusable bool
}

// Error returns the cause.
func (e *Error) Error() string { return e.Cause }

// Unwrap returns the wrapped error.
func (e *Error) Unwrap() error { return e.Err }

// OrLeaveStopped is the second half of the Fix for a damaged or wrong data directory.
const OrLeaveStopped = "or run `skiff quorum rejoin --data-dir DIR`, so that the node copies the metadata from the others"

// Refused returns an Error with CodeRefused. The cause is formatted as by fmt.Errorf.
func Refused(fix, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: CodeRefused, Cause: err.Error(), Fix: fix, Err: err}
}

// Unusable is like Refused, and sets Error.Unusable.
func Unusable(fix, format string, args ...any) *Error {
	e := Refused(fix, format, args...)
	e.Unusable = true
	return e
}

// Broken returns an Error with CodeBroken. The cause is formatted as by fmt.Errorf.
func Broken(fix, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: CodeBroken, Cause: err.Error(), Fix: fix, Err: err}
}
