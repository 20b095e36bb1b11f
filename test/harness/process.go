package harness

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// processTimeout bounds the waits for a process.
const processTimeout = 90 * time.Second

// starter lives as long as the test binary. On Linux, its children die with it.
var starter = sync.OnceValue(localcluster.NewStarter)

// Process is a child process that runs in the background, such as a node.
type Process struct {
	cmd *exec.Cmd
	// log is the path of its output, which starts at logStart.
	log      string
	logStart int64
	exited   chan struct{}
}

// StartProcess starts cmd, and kills it when the test ends. It appends the output to the file log, or to a temporary
// file if log is empty. With -short it skips the test.
func StartProcess(t testing.TB, cmd *exec.Cmd, log string) *Process {
	t.Helper()
	SkipIfShort(t)
	if log == "" {
		log = filepath.Join(t.TempDir(), "output.log")
	}
	p, err := Spawn(cmd, log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

// Spawn is StartProcess for a caller that ends the process itself, or that is not the test's goroutine.
func Spawn(cmd *exec.Cmd, log string) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	p := &Process{cmd: cmd, log: log, exited: make(chan struct{})}
	if p.logStart, err = file.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = file, file
	if err := starter().Start(cmd); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd, err)
	}
	go func() {
		_ = cmd.Wait() // the result is in cmd.ProcessState
		close(p.exited)
	}()
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited is closed when the process has exited. The ProcessState of its command is then set.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Signal sends a signal. It returns os.ErrProcessDone if the process has exited.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Kill kills the process if it is running, and waits until it has exited.
func (p *Process) Kill() {
	_ = p.Signal(os.Kill) // fails only if the process has exited
	<-p.exited
}

// Stop sends a signal if the process is running, and returns the result of Wait.
func (p *Process) Stop(t testing.TB, signal os.Signal) int {
	t.Helper()
	if err := p.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Fatal(err)
	}
	return p.Wait(t)
}

// Wait waits until the process exits, and returns its exit code. That is -1 if a signal has ended it.
func (p *Process) Wait(t testing.TB) int {
	t.Helper()
	select {
	case <-p.exited:
	case <-time.After(processTimeout):
		t.Fatalf("%s did not exit within %v:\n%s", p.cmd, processTimeout, p.Output())
	}
	return p.cmd.ProcessState.ExitCode()
}

// Output returns what this process has printed so far, or the error that prevents reading it.
func (p *Process) Output() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[min(p.logStart, int64(len(text))):])
}

// Line returns the first complete line of the output that contains text, or "".
func (p *Process) Line(text string) string {
	for line := range strings.Lines(p.Output()) {
		if strings.Contains(line, text) && strings.HasSuffix(line, "\n") {
			return line
		}
	}
	return ""
}

// Await waits until ok returns true. It fails the test at once if the process exits before that.
func (p *Process) Await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Eventually(t, processTimeout, what, func() error {
		running := p.Running()
		if ok() {
			return nil
		}
		if !running {
			t.Fatalf("waiting for %s: %s ended with %v:\n%s", what, p.cmd, p.cmd.ProcessState, p.Output())
		}
		return fmt.Errorf("the output of %s is:\n%s", p.cmd, p.Output())
	})
}

// AwaitLine waits for a line of the output that contains text, and returns it.
func (p *Process) AwaitLine(t testing.TB, text string) string {
	t.Helper()
	p.Await(t, fmt.Sprintf("a line with %q", text), func() bool { return p.Line(text) != "" })
	return p.Line(text)
}
