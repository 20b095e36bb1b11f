package localcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// logBytesMax is the size above which a node's log file is rotated when the node starts.
const logBytesMax = 64 << 20

// launcher starts the processes of the nodes.
type launcher struct {
	executable string
	env        []string
	children   *Starter
	network    *network // nil without namespaces
}

// start starts a node and appends its output to its log file.
func (l *launcher) start(s Spec, where layout) (*exec.Cmd, error) {
	logFile, err := openLog(where.log(s.Name))
	if err != nil {
		return nil, err
	}
	defer logFile.Close()
	line := []string{l.executable, DaemonName(s.Role), "--config", where.conf(s.Name)}
	if l.network != nil {
		line = l.network.namespaces.Command(s.Name, line...)
	}
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdout, cmd.Stderr = logFile, logFile
	cmd.Env = append(ChildEnvironment(os.Environ()), l.env...)
	if err := l.children.Start(cmd); err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Name, err)
	}
	return cmd, nil
}

// DaemonName is the subcommand of a role.
func DaemonName(role string) string {
	switch role {
	case Quorum:
		return "quorumd"
	case Broker:
		return "brokerd"
	}
	return role
}

// ChildEnvironment removes configuration variables. A KAFKA_NODE_ID in the user's shell would otherwise override every
// node's file.
func ChildEnvironment(environ []string) []string {
	var kept []string
	for _, variable := range environ {
		if !strings.HasPrefix(variable, "SKIFF_") && !strings.HasPrefix(variable, "KAFKA_") {
			kept = append(kept, variable)
		}
	}
	return kept
}

func openLog(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && info.Size() > logBytesMax {
		if err := os.Rename(path, path+".1"); err != nil {
			return nil, fmt.Errorf("rotate the log: %w", err)
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	return f, nil
}

// exitCode returns the exit code in the result of Wait, or -1 if a signal killed the process.
func exitCode(err error) int {
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return -1
}

// Starter starts processes that do not outlive this one.
//
// On Linux the kernel kills a child when its parent thread exits (Pdeathsig). The Go runtime can terminate threads, so
// a Starter starts all children from one locked thread. On other systems children survive a crash of this process.
// Children have their own process groups, so Ctrl-C reaches only this process, which can then stop them in order.
type Starter struct {
	requests chan startRequest
	ended    chan struct{}
}

type startRequest struct {
	cmd    *exec.Cmd
	result chan error
}

// NewStarter returns a Starter. Call Close after all children have exited.
func NewStarter() *Starter {
	s := &Starter{requests: make(chan startRequest), ended: make(chan struct{})}
	go s.run()
	return s
}

func (s *Starter) run() {
	runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
	defer close(s.ended)
	for r := range s.requests {
		r.result <- r.cmd.Start()
	}
}

// Start starts the command as exec.Cmd.Start does. It sets cmd.SysProcAttr.
func (s *Starter) Start(cmd *exec.Cmd) error {
	cmd.SysProcAttr = attributes()
	result := make(chan error, 1)
	s.requests <- startRequest{cmd: cmd, result: result}
	return <-result
}

// Close terminates the thread. On Linux this kills all children that are still running.
func (s *Starter) Close() {
	close(s.requests)
	<-s.ended
}
