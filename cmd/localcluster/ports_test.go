package localcluster

import (
	"context"
	"os/exec"
	"sync"
	"testing"
)

// A child process holds a copy of every open socket between fork and exec. Parallel tests start processes all the time.
func TestPickedPortsAreFreeWhileProcessesStart(t *testing.T) {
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
		if err := checkPorts(nodes); err != nil {
			t.Fatal(err)
		}
	}
}
