package localcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// Restart and stop policy for child processes.
const (
	backoffMin   = 250 * time.Millisecond
	backoffMax   = 10 * time.Second
	healthyAfter = time.Minute // a child that ran this long resets its backoff
	restartsMax  = 10          // consecutive restarts, after which the failure counts as permanent
	stopGrace    = 30 * time.Second
)

// States of a node's process.
const (
	Running    = "running"
	Paused     = "paused"
	Stopped    = "stopped"    // stopped or killed on request
	Restarting = "restarting" // exited with code 70 and waits for its restart
	Failed     = "failed"     // exited unexpectedly
	Refused    = "refused"    // exited with code 78: a restart cannot help
)

// Verbs that act on a node's process.
const (
	Kill    = "kill"
	Stop    = "stop"
	Pause   = "pause"
	Resume  = "resume"
	Restart = "restart"
)

// Verbs that act on a node's network link. They need network namespaces.
const (
	Isolate = "isolate"
	Heal    = "heal"
)

// View is a snapshot of the state of a node's process.
type View struct {
	// State is one of the states above.
	State string `json:"state"`
	// PID is the process id, or 0 if the node is not running.
	PID int `json:"pid"`
	// Restarts counts automatic restarts since `up` started.
	Restarts int `json:"restarts"`
	// LastExit describes the most recent exit, for example "signal: killed". It is empty before the first one.
	LastExit string `json:"last_exit"`
	// ExitCause is the last line of the log if the state is Failed or Refused.
	ExitCause string `json:"exit_cause,omitempty"`
}

// command is a request to the goroutine of a node.
type command struct {
	verb  string
	force bool
	done  chan error // buffered, receives one result
}

// node runs one child process. Its run goroutine owns every field below view.
type node struct {
	spec   Spec
	where  layout
	launch *launcher
	report func(format string, args ...any)
	probe  func(Spec) (pid int, err error)
	abort  context.Context //nolint:containedctx // cancels all grace periods, and lives as long as the node

	commands chan command
	view     atomic.Pointer[View]

	cmd           *exec.Cmd
	exited        chan error // receives the result of cmd.Wait; nil if no process runs
	started       time.Time
	wanted        bool // whether the process should be running
	state         string
	lastExit      string
	restarts      int
	failuresInRow int
	retry         *time.Timer
}

// run executes commands until quit is closed. The caller must stop the node before that.
func (n *node) run(quit <-chan struct{}) {
	n.retry = time.NewTimer(time.Hour)
	n.retry.Stop()
	for {
		n.publish()
		select {
		case <-quit:
			return
		case c := <-n.commands:
			c.done <- n.execute(c)
		case err := <-n.exited:
			n.onExit(err)
		case <-n.retry.C:
			n.restartAfterBackoff()
		}
	}
}

func (n *node) publish() {
	v := View{State: n.state, Restarts: n.restarts, LastExit: n.lastExit}
	if n.cmd != nil {
		v.PID = n.cmd.Process.Pid
	}
	if n.state == Failed || n.state == Refused {
		v.ExitCause = lastLogLine(n.where.log(n.spec.Name))
	}
	n.view.Store(&v)
}

// do sends a verb to the node's goroutine and waits for the result.
func (n *node) do(ctx context.Context, verb string, force bool) error {
	c := command{verb: verb, force: force, done: make(chan error, 1)}
	select {
	case n.commands <- c:
	case <-ctx.Done():
		return exit.Failed("", "%s: %v", n.spec.Name, ctx.Err())
	}
	select {
	case err := <-c.done:
		return err
	case <-ctx.Done():
		return exit.Failed("the command continues in the background; check with `skiff node list`", "%s %s: %v",
			verb, n.spec.Name, ctx.Err())
	}
}

func (n *node) execute(c command) error {
	defer n.publish()
	switch c.verb {
	case Kill:
		return n.kill(c.force)
	case Stop:
		return n.stop()
	case Pause:
		return n.pause()
	case Resume:
		return n.signal(syscall.SIGCONT, Running)
	case Restart:
		if n.cmd != nil {
			if err := n.stop(); err != nil {
				return err
			}
		}
		n.failuresInRow = 0
		return n.start()
	}
	return exit.Usage("kill, stop, pause, resume, restart, isolate or heal", "unknown verb %q", c.verb)
}

func (n *node) start() error {
	n.wanted = true
	n.retry.Stop()
	cmd, err := n.launch.start(n.spec, n.where)
	if err != nil {
		n.state, n.lastExit = Failed, err.Error()
		return exit.Failed("", "%v", err)
	}
	n.cmd, n.exited, n.started, n.state = cmd, make(chan error, 1), time.Now(), Running
	go func(exited chan<- error) { exited <- cmd.Wait() }(n.exited)
	return nil
}

func (n *node) signal(s syscall.Signal, state string) error {
	if n.cmd == nil {
		return noProcess(n.spec.Name, n.state)
	}
	if err := n.cmd.Process.Signal(s); err != nil {
		return exit.Failed("", "%s: %v", n.spec.Name, err)
	}
	n.state = state
	return nil
}

// pause sends SIGSTOP and waits until it takes effect. The kernel hands the signal to one thread. Until that thread
// gets a CPU, the others can still respond to requests.
func (n *node) pause() error {
	if err := n.signal(syscall.SIGSTOP, Paused); err != nil {
		return err
	}
	for start := time.Now(); time.Since(start) < stopGrace; {
		if stopped, err := hasStopped(n.cmd.Process.Pid); stopped || err != nil {
			return err
		}
		if !sleep.For(n.abort, pollDelay(start)) {
			return n.abort.Err()
		}
	}
	return exit.Failed("skiff node kill "+n.spec.Name, "%s did not pause within %v", n.spec.Name, stopGrace)
}

// kill sends SIGKILL. It first checks that the node's admin port reports the same process id, so that a failover test
// cannot pass by killing the wrong process. The check is skipped for a paused process, which cannot respond.
func (n *node) kill(force bool) error {
	if n.cmd == nil {
		return noProcess(n.spec.Name, n.state)
	}
	pid := n.cmd.Process.Pid
	if !force && n.state != Paused {
		answered, err := n.probe(n.spec)
		if err != nil {
			return exit.Failed("skiff node kill --force "+n.spec.Name, "cannot verify the process of %s (pid %d): %v",
				n.spec.Name, pid, err)
		}
		if answered != pid {
			return exit.Failed("check which process uses the port, then run skiff node kill --force "+n.spec.Name,
				"%s is pid %d, but %s belongs to pid %d", n.spec.Name, pid, n.spec.Admin(), answered)
		}
	}
	n.wanted = false
	if err := n.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return exit.Failed("", "%s: %v", n.spec.Name, err)
	}
	n.recordExit(<-n.exited, Stopped)
	return nil
}

// stop sends SIGTERM and waits for the process to exit. If abort is canceled meanwhile, it sends SIGKILL.
func (n *node) stop() error {
	n.wanted = false
	n.retry.Stop()
	if n.cmd == nil {
		n.state = Stopped
		return nil
	}
	if err := n.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return exit.Failed("", "%s: %v", n.spec.Name, err)
	}
	if n.state == Paused {
		if err := n.signal(syscall.SIGCONT, Running); err != nil {
			return err
		}
	}
	grace := time.NewTimer(stopGrace)
	defer grace.Stop()
	select {
	case err := <-n.exited:
		n.recordExit(err, Stopped)
		return nil
	case <-n.abort.Done():
		return n.kill(true)
	case <-grace.C:
		return exit.Failed("skiff node kill "+n.spec.Name, "%s did not stop within %v", n.spec.Name, stopGrace)
	}
}

// recordExit records that the process has exited.
func (n *node) recordExit(err error, state string) {
	n.lastExit = n.cmd.ProcessState.String()
	if err != nil && exitCode(err) == -1 && !n.cmd.ProcessState.Exited() {
		n.lastExit = err.Error()
	}
	n.cmd, n.exited, n.state = nil, nil, state
}

// onExit handles an exit that no command was waiting for.
func (n *node) onExit(err error) {
	code := exitCode(err)
	lived := time.Since(n.started)
	n.recordExit(err, Stopped)
	if !n.wanted {
		return
	}
	switch {
	case code == exit.CodeBroken && n.maybeScheduleRestart(lived):
		n.state = Restarting
	case code == exit.CodeRefused:
		n.state = Refused
		n.report("%s refused to start and stays down: %s", n.spec.Name, lastLogLine(n.where.log(n.spec.Name)))
	default:
		n.state = Failed
		n.report("%s exited (%s) and stays down until `skiff node restart %s`: %s",
			n.spec.Name, n.lastExit, n.spec.Name, lastLogLine(n.where.log(n.spec.Name)))
	}
}

// maybeScheduleRestart schedules a restart and reports whether it did.
// It gives up after restartsMax consecutive failures.
func (n *node) maybeScheduleRestart(lived time.Duration) bool {
	if lived >= healthyAfter {
		n.failuresInRow = 0
	}
	if n.failuresInRow >= restartsMax {
		return false
	}
	pause := min(backoffMin<<n.failuresInRow, backoffMax)
	n.failuresInRow++
	n.report("%s failed (%s), restarting in %v: %s", n.spec.Name, n.lastExit, pause, lastLogLine(n.where.log(n.spec.Name)))
	n.retry.Reset(pause)
	return true
}

// restartAfterBackoff runs a scheduled restart.
func (n *node) restartAfterBackoff() {
	if n.cmd != nil || !n.wanted {
		return
	}
	n.restarts++
	if err := n.start(); err != nil {
		n.report("%s: %v", n.spec.Name, err)
	}
}

// String names the node and its process.
func (n *node) String() string {
	v := n.view.Load()
	return fmt.Sprintf("%s (%s, pid %d)", n.spec.Name, v.State, v.PID)
}

// tailBytes is how much of the end of a log is searched for the reason of an exit.
const tailBytes = 8 << 10

// lastLogLine returns the last line of a log, skipping "fix:" hints. After a failure that line is the error message.
func lastLogLine(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > tailBytes {
		if _, err := f.Seek(-tailBytes, io.SeekEnd); err != nil {
			return err.Error()
		}
	}
	data, err := io.ReadAll(io.LimitReader(f, tailBytes))
	if err != nil {
		return err.Error()
	}
	last := "(nothing in " + path + ")"
	for line := range bytes.Lines(data) {
		text := strings.TrimSpace(string(line))
		if text == "" || strings.HasPrefix(text, "fix: ") {
			continue
		}
		last = text
	}
	return last
}
