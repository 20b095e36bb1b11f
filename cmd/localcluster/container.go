package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/daemon"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Container supervises the processes of one container (ADR 0054). Unlike [Run] it never restarts a child: when one exits, the
// container exits with the same code, and the engine's restart policy applies.
type Container struct {
	// Config selects the roles and configures them.
	Config *config.Container
	// Executable is the binary that the children run.
	Executable string
	// NoInit leaves a new quorum uninitialised, so that a snapshot can be restored into it.
	NoInit bool
	// OnReady is called once, when all roles are ready.
	OnReady func()
	// Logger receives the supervisor's events. The children write to the same standard error.
	Logger hclog.Logger

	quorumTLS *tlsfiles.Store // nil for plaintext

	// The goroutine of Run owns the following.
	memoryLimit int64
	starter     *Starter
	children    []child // running, in start order
	exits       chan os.Signal
}

type child struct {
	role    string
	process *os.Process
}

// Run runs the children until ctx is canceled or one of them exits. Canceling abort kills them instead of waiting for a graceful
// stop. Run reaps all children of this process, including orphans that it inherits as process 1.
func (c *Container) Run(ctx, abort context.Context) (err error) {
	if c.memoryLimit, err = daemon.SetMemoryLimit(); err != nil {
		c.Logger.Warn("could not read the memory limit", "error", err)
	}
	if c.quorumTLS, err = QuorumTLS(c.Config); err != nil {
		return err
	}
	c.starter, c.exits = NewStarter(), make(chan os.Signal, 1)
	defer c.starter.Close()
	signal.Notify(c.exits, syscall.SIGCHLD)
	defer signal.Stop(c.exits)
	err = c.supervise(ctx)
	return cmp.Or(err, c.stop(abort))
}

func (c *Container) supervise(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)

	returning := c.returningBroker()
	if c.Config.Quorum != nil {
		if err := c.start(Quorum, c.Config.Quorum.Node); err != nil {
			return err
		}
		background.Go(func() { c.maybeInitialise(ctx, returning) })
	}
	if returning != nil { // its reports prevent an init on lost volumes, and a restarted quorum waits for them
		if err := c.start(Broker, c.Config.Broker.Node); err != nil {
			return err
		}
	}
	quorumFound := make(chan error, 1)
	background.Go(func() { quorumFound <- c.awaitQuorum(ctx) })
	for {
		var err error
		select {
		case <-ctx.Done():
			return nil
		case <-c.exits:
			if exited, err := c.reap(); exited {
				return err
			}
		case <-hangups:
			err = signalAll(c.children, syscall.SIGHUP)
		case err = <-quorumFound:
			if ctx.Err() != nil {
				return nil
			}
			// A new broker stores the cluster id at its first contact, so it must not start before the id has been checked.
			if err == nil && c.Config.Broker != nil && returning == nil {
				err = c.start(Broker, c.Config.Broker.Node)
			}
			if err == nil {
				background.Go(func() { c.announce(ctx) })
			}
		}
		if err != nil {
			return err
		}
	}
}

func (c *Container) start(role string, node config.Node) error {
	cmd := exec.Command(c.Executable, daemonName(role))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(childEnvironment(os.Environ()), node.Values.Environ()...)
	if len(c.Config.Nodes()) > 1 {
		cmd.Env = append(cmd.Env, config.CombinedVariable+"=1")
	}
	if c.memoryLimit != math.MaxInt64 {
		cmd.Env = append(cmd.Env, fmt.Sprintf("GOMEMLIMIT=%d", c.memoryShare(role)))
	}
	if err := c.starter.Start(cmd); err != nil {
		return fmt.Errorf("start %s: %w", daemonName(role), err)
	}
	c.children = append(c.children, child{role: role, process: cmd.Process})
	return nil
}

// supervisorBytes is the memory reserved for the supervisor and one health check.
const supervisorBytes = 16 << 20

// memoryShare returns the memory limit of a child. Without it, each process would plan to use the whole container.
func (c *Container) memoryShare(role string) int64 {
	available := max(c.memoryLimit-supervisorBytes, c.memoryLimit/2)
	switch {
	case len(c.Config.Nodes()) == 1:
		return available
	case role == Quorum:
		return available / 4
	default:
		return available / 4 * 3
	}
}

// reap collects all processes that have exited. It reports whether a child was among them, and returns the first child's failure.
func (c *Container) reap() (exited bool, failure error) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if err != nil || pid == 0 { // with WNOHANG the only error is ECHILD: no process is left
			return exited, failure
		}
		if i := slices.IndexFunc(c.children, func(ch child) bool { return ch.process.Pid == pid }); i >= 0 {
			exited, failure = true, cmp.Or(failure, exitFailure(daemonName(c.children[i].role), status))
			c.children = slices.Delete(c.children, i, i+1)
		}
	}
}

// exitFailure converts a wait status to an error. As in shells, a signal gives the code 128 plus its number.
func exitFailure(name string, status syscall.WaitStatus) error {
	switch {
	case status.Signaled():
		return &exit.Error{Code: 128 + int(status.Signal()), Cause: fmt.Sprintf("%s exited on signal %d (%v)", name, status.Signal(), status.Signal())}
	case status.ExitStatus() != 0:
		return &exit.Error{Code: status.ExitStatus(), Cause: fmt.Sprintf("%s exited with code %d; its error is logged above", name, status.ExitStatus())}
	}
	return nil
}

// stop stops the children in reverse start order, because the broker's controlled shutdown needs the quorum.
func (c *Container) stop(abort context.Context) (failure error) {
	aborted := abort.Done()
	for _, ch := range slices.Backward(slices.Clone(c.children)) {
		failure = cmp.Or(failure, signalAll([]child{ch}, syscall.SIGTERM))
		for slices.Contains(c.children, ch) {
			var err error
			select {
			case <-c.exits:
				_, err = c.reap()
			case <-aborted:
				aborted, err = nil, signalAll(c.children, syscall.SIGKILL)
			}
			failure = cmp.Or(failure, err)
		}
	}
	return failure
}

func signalAll(children []child, s syscall.Signal) error {
	for _, ch := range children {
		if err := ch.process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("signal %s: %w", daemonName(ch.role), err)
		}
	}
	return nil
}
