package localcluster

import (
	"context"
	"errors"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

// A child process holds a copy of every open socket between fork and exec. Parallel tests start processes all the time.
func TestPickedPortsAreFreeWhileProcessesStart(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: starts processes")
	}
	ctx, stop := context.WithCancel(t.Context())
	var starters sync.WaitGroup
	defer starters.Wait()
	defer stop()
	for range 2 {
		starters.Go(func() {
			for ctx.Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	nodes := make([]Spec, 3)
	if err := freePorts(nodes); err != nil {
		t.Fatal(err)
	}
	for range 500 {
		if err := checkPorts(nodes, false); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPortConflictOfAnExistingClusterNeedsAnotherDirectory(t *testing.T) {
	listener, err := net.Listen("tcp", loopback+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	for _, exists := range []bool{false, true} {
		stop, ok := errors.AsType[*exit.Error](checkPorts([]Spec{{Port: port, AdminPort: port}}, exists))
		if !ok || strings.Contains(stop.Fix, "--data") != exists {
			t.Errorf("exists=%t: %#v", exists, stop)
		}
	}
}
