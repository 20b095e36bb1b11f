package localcluster

import (
	"os/exec"
	"runtime"
)

// Starter starts processes that do not outlive this one.
//
// On Linux the kernel kills a child when its parent thread exits (Pdeathsig). The Go runtime can terminate threads, so a Starter
// starts all children from one locked thread. On other systems children survive a crash of this process.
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
