package config

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// Exit codes of every binary. They are part of the interface: scripts and service managers act on them.
const (
	// ExitOK is success.
	ExitOK = 0
	// ExitFailed means that the request, or any part of it, failed.
	ExitFailed = 1
	// ExitUsage means that the command line or the configuration is wrong.
	ExitUsage = 2
	// ExitUnhealthy means that the cluster was reached and is not healthy.
	ExitUnhealthy = 10
	// ExitBroken means that the process hit a fatal error. The service manager should restart it.
	ExitBroken = 70
	// ExitRefused means that the node's identity or configuration is wrong. A restart will not help.
	ExitRefused = 78
)

// ExitError is an error with an exit code and a next step for the operator.
type ExitError struct {
	// Code is the exit code, one of the Exit constants.
	Code int
	// Cause describes the problem in one line, including the offending values.
	Cause string
	// Fix is the next step, in one line. It may be empty.
	Fix string
	// Err is the underlying error, or nil.
	Err error
}

// Error returns the cause.
func (e *ExitError) Error() string { return e.Cause }

// Unwrap returns the underlying error.
func (e *ExitError) Unwrap() error { return e.Err }

// Usage returns an [ExitError] with [ExitUsage].
func Usage(fix, format string, args ...any) *ExitError {
	return &ExitError{Code: ExitUsage, Cause: fmt.Sprintf(format, args...), Fix: fix}
}

// Failed returns an [ExitError] with [ExitFailed].
func Failed(fix, format string, args ...any) *ExitError {
	return &ExitError{Code: ExitFailed, Cause: fmt.Sprintf(format, args...), Fix: fix}
}

// ExitCode returns the exit code for err: 0 for nil, the code of an [ExitError], and 1 otherwise.
func ExitCode(err error) int {
	if err == nil {
		return ExitOK
	}
	var exit *ExitError
	if errors.As(err, &exit) {
		return exit.Code
	}
	return ExitFailed
}

// Report prints err on one line, followed by its fix if it has one. It returns the exit code.
func Report(w io.Writer, program string, err error) int {
	if err == nil {
		return ExitOK
	}
	fmt.Fprintf(w, "%s: %s\n", program, Printable(strings.ReplaceAll(err.Error(), "\n", "; ")))
	var exit *ExitError
	if errors.As(err, &exit) && exit.Fix != "" {
		fmt.Fprintf(w, "fix: %s\n", Printable(exit.Fix))
	}
	return ExitCode(err)
}
