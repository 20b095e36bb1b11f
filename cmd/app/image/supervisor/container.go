// Package supervisor runs the nodes and the console of a container as its children, for `skiff container`.
package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/client"
)

// Container supervises the processes of one container (docs/internals/design/tools.md#image). Unlike [localcluster.Run]
// it never restarts a child: when a node exits, the container exits with the same code, and the engine's restart policy
// applies. A failure of the console stops no node.
type Container struct {
	// Config selects the roles and configures them.
	Config *env.Container
	// Executable is the binary that the children run.
	Executable string
	// NoInit leaves a new quorum uninitialised, so that a snapshot can be restored into it.
	NoInit bool
	// ConsoleAddress is where the console listens. If it is empty, the container runs no console.
	ConsoleAddress string
	// Prepare is called once, when the quorum has an active controller, and before a new broker starts.
	Prepare func(context.Context, *client.Client) error
	// OnReady is called once, when all roles are ready.
	OnReady func()
	// Logger receives the supervisor's events. The children write to the same standard error.
	Logger hclog.Logger

	quorumTLS *tlsfiles.Store // nil for plaintext

	// The goroutine of Run owns the following.
	memoryLimit int64
	starter     *localcluster.Starter
	children    []child // running, in start order
	exits       chan os.Signal
}

type child struct {
	role    string
	process *os.Process
}

// Run runs the children until ctx is canceled or one of them exits. Canceling abort kills them instead of waiting for a
// graceful stop. Run reaps all children of this process, including orphans that it inherits as process 1.
func (c *Container) Run(ctx, abort context.Context) (err error) {
	if c.memoryLimit, err = daemon.SetMemoryLimit(); err != nil {
		c.Logger.Warn("could not read the memory limit", "error", err)
	}
	if c.quorumTLS, err = QuorumTLS(c.Config); err != nil {
		return err
	}
	c.awaitOwnNames(ctx, net.DefaultResolver.LookupHost)
	c.starter, c.exits = localcluster.NewStarter(), make(chan os.Signal, 1)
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
		if err := c.start(localcluster.Quorum, c.Config.Quorum.Node); err != nil {
			return err
		}
		background.Go(func() { c.maybeInitialise(ctx, returning) })
	}
	if returning != nil { // its reports prevent an init on lost volumes, and a restarted quorum waits for them
		if err := c.start(localcluster.Broker, c.Config.Broker.Node); err != nil {
			return err
		}
	}
	if err := c.maybeStartConsole(); err != nil {
		return err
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
			err = signalAll(slices.DeleteFunc(slices.Clone(c.children), func(ch child) bool { return ch.role == localcluster.ConsoleRole }), syscall.SIGHUP)
		case err = <-quorumFound:
			if ctx.Err() != nil {
				return nil
			}
			// A new broker stores the cluster id at its first contact, so it must not start before the id has been checked.
			if err == nil && c.Config.Broker != nil && returning == nil {
				err = c.start(localcluster.Broker, c.Config.Broker.Node)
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
	cmd := exec.Command(c.Executable, localcluster.DaemonName(role))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(localcluster.ChildEnvironment(os.Environ()), node.Values.Environ()...)
	if len(c.Config.Nodes()) > 1 {
		cmd.Env = append(cmd.Env, config.CombinedVariable+"=1")
	}
	return c.startChild(role, cmd)
}

// maybeStartConsole starts the console before the quorum is ready, because it shows why the quorum is not. It reads its
// password and the container's certificate from the environment.
func (c *Container) maybeStartConsole() error {
	if c.ConsoleAddress == "" {
		return nil
	}
	cmd := exec.Command(c.Executable, localcluster.ConsoleRole, "--listen", c.ConsoleAddress,
		"--controllers", strings.Join(c.Config.Nodes()[0].BootstrapServers, ","))
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), "SKIFF_CONTAINER=1")
	if err := c.startChild(localcluster.ConsoleRole, cmd); err != nil {
		return err
	}
	localcluster.MarkForOOMKiller(cmd.Process)
	c.Logger.Info("console started", "address", c.ConsoleAddress, "pid", cmd.Process.Pid)
	return nil
}

func (c *Container) startChild(role string, cmd *exec.Cmd) error {
	if c.memoryLimit != math.MaxInt64 {
		cmd.Env = append(cmd.Env, fmt.Sprintf("GOMEMLIMIT=%d", c.memoryShare(role)))
	}
	if err := c.starter.Start(cmd); err != nil {
		return fmt.Errorf("start %s: %w", localcluster.DaemonName(role), err)
	}
	c.children = append(c.children, child{role: role, process: cmd.Process})
	return nil
}

// supervisorBytes is the memory reserved for the supervisor and one health check.
const supervisorBytes = 16 << 20

// consoleBytesMax is enough for a console of a cluster with 10,000 partitions.
const consoleBytesMax = 256 << 20

// memoryShare returns the memory limit of a child. Without it, each process would plan to use the whole container.
func (c *Container) memoryShare(role string) int64 {
	available := max(c.memoryLimit-supervisorBytes, c.memoryLimit/2)
	forConsole := min(available/4, consoleBytesMax)
	if c.ConsoleAddress != "" {
		available -= forConsole
	}
	switch {
	case role == localcluster.ConsoleRole:
		return forConsole
	case len(c.Config.Nodes()) == 1:
		return available
	case role == localcluster.Quorum:
		return available / 4
	default:
		return available / 4 * 3
	}
}

// reap collects all processes that have exited.
// It reports whether a child was among them, and returns the first child's failure.
func (c *Container) reap() (exited bool, failure error) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if err != nil || pid == 0 { // with WNOHANG the only error is ECHILD: no process is left
			return exited, failure
		}
		if i := slices.IndexFunc(c.children, func(ch child) bool { return ch.process.Pid == pid }); i >= 0 {
			err := exitFailure(localcluster.DaemonName(c.children[i].role), status)
			if c.children[i].role != localcluster.ConsoleRole {
				exited, failure = true, cmp.Or(failure, err)
			} else if err != nil && status.Signal() != syscall.SIGTERM {
				c.Logger.Error("the console has stopped; the nodes keep running",
					"error", err, "fix", "restart the container to start it again")
			}
			c.children = slices.Delete(c.children, i, i+1)
		}
	}
}

// exitFailure converts a wait status to an error. As in shells, a signal gives the code 128 plus its number.
func exitFailure(name string, status syscall.WaitStatus) error {
	switch {
	case status.Signaled():
		return &exit.Error{Code: 128 + int(status.Signal()), Cause: fmt.Sprintf("%s exited on signal %d (%v)",
			name, status.Signal(), status.Signal())}
	case status.ExitStatus() != 0:
		return &exit.Error{Code: status.ExitStatus(), Cause: fmt.Sprintf("%s exited with code %d; its error is logged above",
			name, status.ExitStatus())}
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
			return fmt.Errorf("signal %s: %w", localcluster.DaemonName(ch.role), err)
		}
	}
	return nil
}
