package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// carriedMost is how long the prober may have been failing when the next step starts. Otherwise a diagnosis could be
// due for a fault that has only just begun.
const carriedMost = 3 * time.Second

// nemesis injects the faults of a schedule; the name comes from Jepsen. After each step all nodes run again.
type nemesis struct {
	system   *system
	work     *workload
	examiner *examiner
	log      func(format string, args ...any)
	// transactions is nil without Options.Transactions.
	transactions *transactional

	// mu guards what follows.
	mu     sync.Mutex
	counts map[string]int
	// slowest is the longest recovery, from the end of a step's faults until every partition accepted records.
	slowest time.Duration
}

func newNemesis(s *system, w *workload, e *examiner, log func(string, ...any)) *nemesis {
	return &nemesis{system: s, work: w, examiner: e, log: log, counts: map[string]int{}}
}

// count notes that something was done.
func (n *nemesis) count(what string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.counts[what]++
}

// run executes steps until the time is over, then waits for a healthy cluster. It returns an error if the cluster
// stalls or a fault cannot be injected.
func (n *nemesis) run(ctx context.Context, schedule *Schedule, until time.Time, stepsMax int) (steps int, err error) {
	for time.Now().Before(until) && (stepsMax == 0 || steps < stepsMax) && ctx.Err() == nil {
		step := schedule.Next()
		n.log("%v", step)
		if err := n.carryOut(ctx, step); err != nil {
			return steps, fmt.Errorf("%v: %w", step, err)
		}
		steps++
	}
	return steps, n.settle(ctx)
}

// settle waits until the ISRs are full, the prober succeeds and doctor exits with 0.
func (n *nemesis) settle(ctx context.Context) error {
	if err := n.system.awaitFullISR(ctx); err != nil {
		return err
	}
	return n.examiner.awaitHealthy(ctx)
}

// carryOut carries out one step and waits until the cluster works again.
func (n *nemesis) carryOut(ctx context.Context, step Step) error {
	if step.Long { // doctor must name this fault, and not an earlier one
		if err := n.settle(ctx); err != nil {
			return err
		}
	}
	errs := make([]error, len(step.Faults))
	var all sync.WaitGroup
	for i, f := range step.Faults {
		all.Go(func() { errs[i] = n.apply(ctx, f) })
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	began := time.Now()
	if err := n.work.awaitProgress(ctx); err != nil {
		return err
	}
	if n.transactions != nil {
		if err := n.transactions.AwaitProgress(ctx); err != nil {
			return err
		}
	}
	n.mu.Lock()
	n.slowest = max(n.slowest, time.Since(began))
	n.mu.Unlock()
	if err := await(ctx, "a controller is active", func(context.Context) error { _, err := n.system.active(); return err }); err != nil {
		return err
	}
	if step.AwaitFullISRs || n.examiner.prober.state().failedFor() > carriedMost {
		if err := n.settle(ctx); err != nil {
			return err
		}
	}
	rest(ctx, step.Rest)
	return nil
}

// restore starts all nodes after a step has failed.
func (n *nemesis) restore(ctx context.Context) error {
	nodes, err := n.system.control.List(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, node := range nodes {
		switch node.State {
		case localcluster.Running:
		case localcluster.Paused:
			errs = append(errs, n.system.do(ctx, node.Name, localcluster.Resume))
		default:
			errs = append(errs, n.system.do(ctx, node.Name, localcluster.Restart))
		}
		if n.system.wired {
			errs = append(errs, n.system.do(ctx, node.Name, localcluster.Heal))
		}
	}
	return errors.Join(errs...)
}

// apply does one fault and undoes it.
func (n *nemesis) apply(ctx context.Context, f Fault) error {
	name, err := n.system.pick(ctx, f)
	if err != nil {
		return err
	}
	if n.transactions != nil {
		if err := n.countRoles(ctx, name, f); err != nil {
			return err
		}
	}
	n.examiner.expect(fmt.Sprintf("%s %s", f.Kind, name), n.sites(name, f)...)
	began, what := time.Now(), fmt.Sprintf("%s, %s", f.Kind, f.Role)
	switch f.Kind {
	case Kill:
		err = n.downAndUp(ctx, name, localcluster.Kill, f.For)
	case Stop:
		err = n.downAndUp(ctx, name, localcluster.Stop, f.For)
	case Pause:
		err = n.pause(ctx, name, f.For)
	case KillAtSyscall:
		var killed bool
		if killed, err = n.killAtSyscall(ctx, name, f); !killed {
			what = "system calls not reached"
		}
	case Strand:
		err = n.strand(ctx, name, f)
	case Starve:
		err = n.starve(ctx, name, f)
	case FillDisk:
		err = n.fillDisk(ctx, name, f)
	case PowerCut:
		err = n.cutPower(ctx, []string{name}, f)
	case Blackout:
		err = n.cutPower(ctx, n.blackedOut(name, f), f)
	case Isolate, Blackhole, CutLink:
		err = n.cut(ctx, name, f)
	}
	if err != nil {
		return fmt.Errorf("%v (%s): %w", f, name, err)
	}
	n.count(what)
	n.log("    %s: %s, ready again after %v", f.Kind, name, time.Since(began).Round(10*time.Millisecond))
	return nil
}

// sites returns what a fault at a node hits.
func (n *nemesis) sites(name string, f Fault) (sites []site) {
	names := []string{name}
	if f.Kind == CutLink {
		return []site{n.system.site(name, n.ends(name, f)[0])}
	}
	if f.Kind == Blackout {
		names = n.blackedOut(name, f)
	}
	for _, name := range names {
		sites = append(sites, n.system.site(name))
	}
	return sites
}

// downAndUp stops a node and restarts it after a delay.
func (n *nemesis) downAndUp(ctx context.Context, name, verb string, down time.Duration) error {
	if err := n.system.do(ctx, name, verb); err != nil {
		return err
	}
	rest(ctx, down)
	return n.restart(ctx, name)
}

func (n *nemesis) restart(ctx context.Context, name string) error {
	if err := n.system.do(ctx, name, localcluster.Restart); err != nil {
		return err
	}
	return n.system.awaitReady(ctx, name)
}

// pause freezes a node for a while.
func (n *nemesis) pause(ctx context.Context, name string, frozen time.Duration) error {
	if err := n.system.do(ctx, name, localcluster.Pause); err != nil {
		return err
	}
	rest(ctx, frozen)
	if err := n.system.do(ctx, name, localcluster.Resume); err != nil {
		return err
	}
	return n.system.awaitReady(ctx, name)
}

// killAtSyscall kills a node at a system call and restarts it after a delay. It reports whether the node reached that
// call.
func (n *nemesis) killAtSyscall(ctx context.Context, name string, f Fault) (killed bool, err error) {
	killed, err = n.system.killAtSyscall(ctx, name, f)
	if err != nil {
		return killed, err
	}
	if !killed {
		n.log("    %s did not reach call number %d of %s within %v", name, f.Nth, f.Calls, syscallPatience)
		return false, n.system.awaitReady(ctx, name)
	}
	rest(ctx, f.For)
	return true, n.restart(ctx, name)
}

// strand pauses the followers and kills the leader. Records that it acknowledged meanwhile would be lost.
func (n *nemesis) strand(ctx context.Context, leader string, f Fault) error {
	followers, err := n.followers(ctx, leader, f.Partition)
	if err != nil {
		return err
	}
	for _, name := range followers {
		n.examiner.expect("pause "+name, n.system.site(name))
		if err := n.system.do(ctx, name, localcluster.Pause); err != nil {
			return err
		}
	}
	rest(ctx, f.For)
	err = n.system.do(ctx, leader, localcluster.Kill)
	for _, name := range followers {
		err = errors.Join(err, n.system.do(ctx, name, localcluster.Resume))
	}
	if err != nil {
		return err
	}
	for _, name := range followers {
		if err := n.system.awaitReady(ctx, name); err != nil {
			return err
		}
	}
	return n.restart(ctx, leader)
}

// followers are the brokers with the other replicas of a partition.
func (n *nemesis) followers(ctx context.Context, leader string, partition int32) ([]string, error) {
	partitions, err := n.system.partitions(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, p := range partitions {
		for _, node := range n.system.ofRole(localcluster.Broker) {
			if p.Partition == partition && node.Name != leader && slices.Contains(p.Replicas, node.ID) {
				names = append(names, node.Name)
			}
		}
	}
	return names, nil
}

// fillDisk fills a node's disk for a while. A broker must keep running, and resume by itself. A quorum node may exit,
// so it is restarted.
func (n *nemesis) fillDisk(ctx context.Context, name string, f Fault) error {
	before, err := n.system.node(ctx, name)
	if err != nil {
		return err
	}
	disk := n.system.disks[name]
	if err = disk.Fill(); err == nil {
		rest(ctx, f.For)
	}
	if err := errors.Join(err, disk.Free()); err != nil {
		return err
	}
	if f.Role == localcluster.Quorum {
		return n.restart(ctx, name)
	}
	err = errors.Join(n.system.awaitReady(ctx, name), n.work.awaitProgress(ctx), n.system.awaitFullISR(ctx))
	after, nodeErr := n.system.node(ctx, name)
	if nodeErr == nil && after.PID != before.PID {
		return fmt.Errorf("the broker has exited (%s), want it to keep running", after.LastExit)
	}
	return errors.Join(err, nodeErr)
}
