//go:build !linux || !amd64

package crash

import (
	"context"
	"errors"
	"os/exec"
	"syscall"
)

type call struct {
	name string
	lost loss
}

var calls []call

type tracer struct {
	call    call
	nth     int
	below   string
	pattern string
	killed  bool
}

var errNoTrace = errors.New("tracing requires Linux on amd64")

func (*tracer) run(context.Context, *exec.Cmd) (syscall.WaitStatus, error) { return 0, errNoTrace }

// Available returns an error if this system cannot trace processes.
func Available() error { return errNoTrace }
