package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// mistake is one kind of operator mistake.
type mistake struct {
	name string
	// make makes the mistake and returns the function that corrects it. The correction touches only the nodes that the
	// mistake touched: every other node must recover by itself.
	make func(scene) (correct func())
	// votersOnly is set if the mistake cannot be made on a broker.
	votersOnly bool
	// blocksWrites is set if metadata writes may fail until the mistake is corrected.
	blocksWrites bool
}

// scene holds the nodes that a mistake affects. other is a second node with the same role.
type scene struct {
	*operatedCluster
	rand        *rand.Rand
	node, other *service
}

// catalog returns the mistakes that can be made on this machine.
func (c *operatedCluster) catalog() []mistake {
	list := []mistake{
		{name: "id of another node", make: func(s scene) func() { return s.runWith("--node-id", strconv.Itoa(s.other.id)) }},
		{name: "unknown id", make: func(s scene) func() { return s.runWith("--node-id", "77") }},
		{name: "wrong port", make: func(s scene) func() { return s.runWith("--listeners", s.node.listener(harness.FreeAddress(s.t))) }},
		{name: "advertises a dead address", make: func(s scene) func() { return s.advertise(harness.FreeAddress(s.t)) }},
		{name: "advertises another node", make: func(s scene) func() { return s.advertise(s.other.address) }},
		{name: "broker as quorum address", make: func(s scene) func() { return s.runWith("--controllers", s.brokers[0].address) }},
		{name: "file of another node", make: func(s scene) func() { return s.runWith("--config", s.other.config) }},
		{name: "second process with the same id", make: scene.startTwin},
		{name: "swapped ports", make: scene.swapPorts, blocksWrites: true},
		{name: "swapped disks", make: scene.swapDisks, blocksWrites: true},
		{name: "random order of start", make: scene.startInRandomOrder, blocksWrites: true},
		{name: "directory gone", make: scene.removeDirectory},
		{name: "suspended machine", make: scene.suspend},
		{name: "transfer to a dead node", make: scene.transferToDead, votersOnly: true},
		{name: "transfer to a suspended node", make: scene.transferToSuspended, votersOnly: true},
		{name: "second init", make: scene.initAgain, votersOnly: true},
		{name: "init of a node with an empty disk", make: scene.initEmptied, votersOnly: true, blocksWrites: true},
	}
	if c.disks != nil {
		list = append(list, mistake{name: "disk full", make: scene.fillDisk})
	}
	// The skew is below the topic's retention time, so that no record may be deleted.
	for _, skew := range []time.Duration{-25 * time.Hour, 25 * time.Hour} {
		binary := filepath.Join(c.dir, "skiff"+skew.String())
		if err := harness.CopyWithWrongClock(c.binary, binary, skew); err != nil {
			c.t.Logf("clocks cannot be set wrong: %v", err)
			break
		}
		list = append(list, mistake{name: "clock off by " + skew.String(), make: func(s scene) func() {
			return s.runWithClock(binary, skew)
		}})
	}
	return list
}

func (s scene) runWith(flags ...string) func() {
	s.node.restart(flags...)
	return func() { s.node.restart() }
}

func (s scene) advertise(address string) func() {
	return s.runWith("--advertised-listeners", s.node.listener(address))
}

// startTwin starts a copy of the node's configuration on "another machine": other ports and an empty disk.
func (s scene) startTwin() func() {
	twin := s.newService(s.node.name+"-twin", s.node.id, s.node.broker)
	s.writeConfig(twin)
	twin.restart()
	return func() {
		twin.stop(syscall.SIGTERM)
		s.must(os.RemoveAll(twin.data))
	}
}

func (s scene) swapPorts() func() {
	return s.swap(func(of *service) []string { return []string{"--listeners", of.listener(of.address)} })
}

func (s scene) swapDisks() func() {
	return s.swap(func(of *service) []string { return []string{"--data-dir", of.data} })
}

// swap runs each of the two nodes with the flags of the other one.
func (s scene) swap(flags func(of *service) []string) func() {
	s.other.stop(syscall.SIGTERM)
	s.node.restart(flags(s.other)...)
	s.other.restart(flags(s.node)...)
	return func() {
		s.other.stop(syscall.SIGTERM)
		s.node.restart()
		s.other.restart()
	}
}

// startInRandomOrder kills all nodes and starts some of them. The correction starts the rest.
func (s scene) startInRandomOrder() func() {
	all := s.all()
	s.rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	for _, n := range all {
		n.stop(syscall.SIGKILL)
	}
	early := 1 + s.rand.IntN(len(all)-1)
	for _, n := range all[:early] {
		n.restart()
	}
	return func() {
		for _, n := range all[early:] {
			n.restart()
		}
	}
}

// removeDirectory moves the data away under the running process, like an unmounted volume. The process exits and is
// restarted on an empty directory. The correction brings the volume back.
func (s scene) removeDirectory() func() {
	away := s.node.data + ".away"
	s.must(os.Rename(s.node.data, away))
	return func() {
		s.node.stop(syscall.SIGTERM)
		s.must(os.RemoveAll(s.node.data))
		s.must(os.Rename(away, s.node.data))
		s.node.restart()
	}
}

func (s scene) fillDisk() func() {
	disk := s.disks[s.node.name]
	s.must(disk.Fill())
	return func() { s.must(disk.Free()) }
}

// suspend pauses the process. It sees both of its clocks jump when it resumes.
func (s scene) suspend() func() {
	s.node.signal(syscall.SIGSTOP)
	return func() { s.node.signal(syscall.SIGCONT) }
}

func (s scene) transferToDead() func() {
	s.node.stop(syscall.SIGKILL)
	return func() {
		s.mustReject(s.transfer(s.t.Context()))
		s.mustReject(s.transfer(s.t.Context()))
		s.node.restart()
	}
}

func (s scene) transferToSuspended() func() {
	resume := s.suspend()
	return func() {
		s.mustReject(s.transfer(s.t.Context()))
		resume()
	}
}

func (s scene) transfer(ctx context.Context) error {
	return s.skiff(ctx, "quorum", "transfer", "--to", strconv.Itoa(s.node.id))
}

func (s scene) initAgain() func() {
	s.mustReject(s.init(s.t.Context(), s.node))
	return func() {}
}

// initEmptied stops the quorum and turns one voter into a cluster of its own. It is then the only quorum node that the
// brokers can reach, and they must wait for the others instead of exiting.
func (s scene) initEmptied() func() {
	for _, voter := range s.voters {
		voter.stop(syscall.SIGTERM)
	}
	restoreNode := s.removeDirectory()
	s.node.restart()
	s.must(s.init(s.t.Context(), s.node))
	return func() {
		for _, voter := range s.voters {
			if voter != s.node {
				voter.restart()
			}
		}
		restoreNode()
	}
}

func (s scene) mustReject(err error) {
	if err == nil {
		s.t.Fatal("a command that must be rejected succeeded")
	}
}

// runWithClock restarts the node with a wrong wall clock. A quorum node also becomes the active controller, so that its
// time gets into the metadata.
func (s scene) runWithClock(binary string, skew time.Duration) func() {
	s.node.restartBinary(binary)
	s.must(await(s.t.Context(), s.node.name+" runs with a wrong clock", func(ctx context.Context) error {
		status, clock, err := s.node.status(ctx)
		switch {
		case err != nil:
			return err
		case (time.Until(clock) - skew).Abs() > time.Minute:
			return fmt.Errorf("its clock shows %v", clock)
		case !s.node.broker && !status.Active:
			return s.transfer(ctx)
		}
		return nil
	}))
	return func() { s.node.restart() }
}
