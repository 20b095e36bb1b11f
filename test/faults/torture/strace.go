package torture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// syscallPatience is how long to wait for the fatal system call. An idle process may never make it; the step then logs
// that and continues.
const syscallPatience = 6 * time.Second

// straceWorks returns an error if strace cannot inject faults on this machine.
func straceWorks() error {
	path, err := exec.LookPath("strace")
	if err != nil {
		return errors.New("strace is not on PATH")
	}
	if out, err := exec.Command(path, "-qq", "-o", os.DevNull, "-e", "trace=none", path, "-V").CombinedOutput(); err != nil {
		return fmt.Errorf("strace cannot trace here: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// killAtSyscall kills a node on entry to its nth call. It returns false if the node did not reach that call in time.
// strace counts each thread's calls separately.
func (s *system) killAtSyscall(ctx context.Context, name string, f Fault) (bool, error) {
	node, err := s.node(ctx, name)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, syscallPatience)
	defer cancel()
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, "strace", "-f", "-qq", "-o", os.DevNull, "-p", strconv.Itoa(node.PID),
		"-e", "trace="+f.Calls, "-e", fmt.Sprintf("inject=%s:signal=KILL:when=%d", f.Calls, f.Nth))
	cmd.Stderr = &said
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // strace detaches and exits
	cmd.WaitDelay = askTimeout
	err = cmd.Run() // ends with the process that it traces, or when ctx ends
	gone, nodeErr := s.dead(context.WithoutCancel(ctx), name, node.PID)
	switch {
	case nodeErr != nil:
		return false, nodeErr
	case !gone && ctx.Err() == nil:
		return false, fmt.Errorf("strace of %s (pid %d) exited, but the process is still running: %w: %s",
			name, node.PID, err, strings.TrimSpace(said.String()))
	}
	return gone, nil
}

// dead reports whether the process of a node has ended. `up` may need a moment to notice.
func (s *system) dead(ctx context.Context, name string, pid int) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	for {
		node, err := s.node(ctx, name)
		if err != nil {
			return false, err
		}
		if node.PID != pid || node.State == localcluster.Failed || node.State == localcluster.Stopped {
			return true, nil
		}
		if !alive(pid) {
			rest(ctx, pollInterval)
			continue
		}
		return false, nil
	}
}

// alive reports whether a process is running. A zombie is not.
func alive(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(rest, "Z") && !strings.HasPrefix(rest, "X")
}
