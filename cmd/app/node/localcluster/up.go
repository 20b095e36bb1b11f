package localcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// Unset marks a numeric option that the user did not set.
const Unset = -1

// initTimeout bounds the initialisation of a new quorum on this machine.
const initTimeout = 60 * time.Second

// Options configure [Run].
type Options struct {
	// Data is the cluster's directory.
	Data string
	// Controllers and Brokers are the node counts. Unset means 3 for a new cluster and no change for an existing one.
	Controllers, Brokers int
	// Port is the base port, or 0 to pick free ports. Unset means 9092 for a new cluster.
	Port int
	// Racks are assigned to the brokers round-robin. If empty, an existing cluster keeps its racks.
	Racks []string
	// Namespaces gives each node of a new cluster a network namespace of its own, so that it can be cut off.
	Namespaces bool
	// Secure gives a new cluster certificates, SASL listeners and an authorizer. Init must then create the super user's
	// password; see [Secrets].
	Secure bool
	// ReadyFile is written when every node is ready; empty for none.
	ReadyFile string
	// Set holds key=value lines that are added to every node's configuration.
	Set []string
	// Wait is the longest time for every node to become ready.
	Wait time.Duration
	// Executable is the binary that the nodes run.
	Executable string
	// Env holds additional environment variables of the nodes.
	Env []string
	// OnReady, if not nil, is called once when all nodes are ready.
	OnReady func([]Node)
	// Init initialises a quorum of the given nodes. It must be idempotent.
	Init func(ctx context.Context, voters []Spec) error
	// Setup, if not nil, runs when all nodes are ready, before the ready file appears. An error stops the cluster.
	Setup func(ctx context.Context) error
	// Console starts the console when all nodes are ready.
	Console bool
	// ConsolePort is the console's port. 0 means 9600, shifted like the other ports, or a free one if that is taken.
	ConsolePort int
	// Stdout receives the table of nodes, and Stderr receives events.
	Stdout, Stderr io.Writer
}

// Run runs a cluster until ctx is canceled, then stops it gracefully. Canceling abort as well kills the remaining
// nodes. If a node fails to start, Run stops the others and returns the error.
func Run(ctx, abort context.Context, o Options) (err error) {
	where, lock, err := o.open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, disk.Unlock(lock)) }()
	state, wires, err := o.prepare(where)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, wires.remove()) }()
	listener, err := o.listenConsole(state)
	if err != nil {
		return err
	}
	if listener != nil {
		defer listener.Close()
	}
	c := newCluster(abort, o, where, state, wires)
	defer func() {
		stopErr := c.stop()
		if err == nil {
			err = stopErr
		}
	}()
	control, err := c.listen()
	if err != nil {
		return err
	}
	defer control.close()
	if err = c.start(ctx); err == nil && o.Setup != nil {
		err = o.Setup(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			return nil // interrupted during startup
		}
		return err
	}
	if listener != nil {
		defer c.startConsole(ctx, listener)()
	}
	if err := c.announce(); err != nil {
		return err
	}
	if o.OnReady != nil {
		o.OnReady(c.list())
	}
	<-ctx.Done()
	return nil
}

// open creates and locks the cluster's directory.
func (o *Options) open() (layout, *os.File, error) {
	if o.ReadyFile != "" {
		var err error
		if o.ReadyFile, err = output.Target(o.ReadyFile); err != nil {
			return layout{}, nil, err
		}
	}
	dir, err := filepath.Abs(o.Data)
	if err != nil {
		return layout{}, nil, exit.Failed("", "%v", err)
	}
	if err := config.RefuseKafkaDirectory(dir, "--data"); err != nil {
		return layout{}, nil, err
	}
	o.Data = dir
	where := layout{dir: dir}
	if err := where.makeDirectories(); err != nil {
		return layout{}, nil, err
	}
	lock, err := acquireLock(where.lock())
	return where, lock, err
}

// prepare plans the nodes, creates their network and writes their configuration. It starts no process.
func (o Options) prepare(where layout) (state State, wires *network, err error) {
	if o.ReadyFile != "" {
		if err := disk.RemoveIfExists(o.ReadyFile); err != nil {
			return State{}, nil, exit.Failed("choose another --ready-file", "%v", err)
		}
	}
	for _, line := range o.Set {
		if key, _, ok := strings.Cut(line, "="); !ok || strings.TrimSpace(key) == "" {
			return State{}, nil, exit.Usage("write --set key=value", "--set %q is not key=value", line)
		}
		if strings.HasPrefix(line, "admin.tls") || strings.HasPrefix(line, "admin.token") {
			return State{}, nil, exit.Usage("remove the setting", "admin.tls and admin.token are not supported in a local cluster, whose admin ports are not reachable from other machines")
		}
	}
	old, exists, err := readState(where.state())
	if err != nil {
		return State{}, nil, err
	}
	if state, err = o.plan(old, exists); err != nil {
		return State{}, nil, err
	}
	if state, wires, err = o.createNetwork(state, exists); err != nil {
		return State{}, nil, err
	}
	if err = o.configure(where, state, exists); err != nil {
		err = errors.Join(err, wires.remove())
	}
	return state, wires, err
}

// configure writes the configuration of every node and the state.
func (o Options) configure(where layout, state State, exists bool) error {
	if err := checkPorts(state.Nodes, exists); err != nil {
		return err
	}
	if state.Secure {
		if err := Secrets(where.dir).prepare(state.Nodes); err != nil {
			return err
		}
	}
	for _, s := range state.Nodes {
		extra := o.Set
		if state.Secure {
			extra = append(Secrets(where.dir).properties(s), o.Set...)
		}
		if err := writeFile(where.conf(s.Name), []byte(where.properties(s, state.Nodes, extra))); err != nil {
			return err
		}
	}
	return state.write(where.state())
}

// cluster holds the nodes of one call to Run.
type cluster struct {
	options Options
	where   layout
	state   State
	launch  *launcher
	network *network // nil without namespaces
	console string   // its URL, or empty
	nodes   []*node
	byName  map[string]*node
	quit    chan struct{}
	running sync.WaitGroup
	stderr  sync.Mutex // guards options.Stderr
	// removed holds the quorum nodes that are no longer members. It is nil until that is known. Only start uses it.
	removed map[*node]bool
}

func newCluster(abort context.Context, o Options, where layout, state State, wires *network) *cluster {
	c := &cluster{
		options: o, where: where, state: state, network: wires, byName: make(map[string]*node), quit: make(chan struct{}),
		launch: &launcher{executable: o.Executable, env: o.Env, children: NewStarter(), network: wires},
	}
	for _, s := range state.Nodes {
		n := &node{spec: s, where: where, launch: c.launch, report: c.report, probe: probePID, abort: abort, commands: make(chan command), state: Stopped}
		n.view.Store(&View{State: Stopped})
		c.nodes, c.byName[s.Name] = append(c.nodes, n), n
		c.running.Go(func() { n.run(c.quit) })
	}
	return c
}

// report prints an event to Stderr.
func (c *cluster) report(format string, args ...any) {
	c.stderr.Lock()
	defer c.stderr.Unlock()
	fmt.Fprintf(c.options.Stderr, "skiff up: "+format+"\n", args...)
}

// ofRole picks the nodes of a role.
func (c *cluster) ofRole(role string) []*node {
	var picked []*node
	for _, n := range c.nodes {
		if n.spec.Role == role {
			picked = append(picked, n)
		}
	}
	return picked
}

// start starts the quorum, initialises it if it is new, starts the brokers and waits until all nodes are ready.
func (c *cluster) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.options.Wait)
	defer cancel()
	if err := each(c.ofRole(Quorum), func(n *node) error { return n.do(ctx, Restart, false) }); err != nil {
		return err
	}
	if !c.state.Initialised {
		c.removed = map[*node]bool{}
		if err := c.initialise(ctx); err != nil {
			return err
		}
	}
	if err := each(c.ofRole(Broker), func(n *node) error { return n.do(ctx, Restart, false) }); err != nil {
		return err
	}
	return c.awaitReady(ctx)
}

// initialise initialises the quorum. It fails early if a quorum node exits.
func (c *cluster) initialise(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, initTimeout)
	defer cancel()
	// Init would wait for the nodes too, but it polls less often.
	if err := c.await(ctx, c.ofRole(Quorum), func(*node, *daemon.Status) string { return "" }); err != nil {
		return err
	}
	watched, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() { stop(c.firstDown(watched)) }()
	if err := c.options.Init(watched, ofRole(c.state.Nodes, Quorum)); err != nil {
		if down := context.Cause(watched); down != nil && ctx.Err() == nil {
			return down
		}
		return err
	}
	c.state.Initialised = true
	return c.state.write(c.where.state())
}

// firstDown waits until a node has failed permanently and returns the reason. It returns nil if ctx is canceled first.
func (c *cluster) firstDown(ctx context.Context) error {
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for {
		if err := c.down(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// down returns an error if a node that the cluster needs has exited and will not be restarted.
func (c *cluster) down() error {
	for _, n := range c.nodes {
		v := n.view.Load()
		if v.State != Failed && v.State != Refused || c.isRemoved(n) {
			continue
		}
		code := exit.CodeFailed
		if v.State == Refused {
			code = exit.CodeRefused
		}
		path := c.where.log(n.spec.Name)
		return &exit.Error{Code: code, Cause: fmt.Sprintf("%s did not start (%s): %s",
			n.spec.Name, v.LastExit, lastLogLine(path)), Fix: "read " + path}
	}
	return nil
}

// awaitReady waits until all nodes are ready and every broker's metadata lists all brokers.
func (c *cluster) awaitReady(ctx context.Context) error {
	newest := int64(0)
	check := func(_ *node, s *daemon.Status) string {
		newest = max(newest, s.MetadataOffset)
		if !s.Ready {
			return s.NotReadyReason
		}
		return ""
	}
	if err := c.await(ctx, c.nodes, check); err != nil {
		return err
	}
	// A broker can be ready before the others have applied its registration. A client that connects immediately would
	// then get an incomplete broker list.
	return c.await(ctx, c.ofRole(Broker), func(n *node, s *daemon.Status) string {
		if s.MetadataOffset < newest {
			return fmt.Sprintf("%s has applied metadata offset %d of %d", n.spec.Name, s.MetadataOffset, newest)
		}
		return ""
	})
}

// await polls the nodes until check returns an empty reason for each of them.
func (c *cluster) await(ctx context.Context, waiting []*node, check func(*node, *daemon.Status) string) error {
	start, reason := time.Now(), ""
	for {
		err := c.down()
		if c.findRemoved(ctx) { // after down: a removed node exits only when there is an active controller
			err = c.down()
		}
		if err != nil {
			return err
		}
		waiting = slices.DeleteFunc(slices.Clone(waiting), c.isRemoved)
		if waiting, reason = unready(ctx, waiting, reason, check); len(waiting) == 0 {
			return nil
		}
		if !sleep.For(ctx, pollDelay(start)) {
			fix := "read " + c.where.log(waiting[0].spec.Name) +
				"; to keep the nodes running for a repair, add --wait 1h, and run `skiff doctor` in another shell"
			return exit.Failed(fix, "%d of %d nodes are not ready after %v, %s among them: %s",
				len(waiting), len(c.nodes), c.options.Wait, waiting[0].spec.Name, reason)
		}
	}
}

// isRemoved reports whether a node has left the cluster for good. A broker finds that out when it registers, and exits.
func (c *cluster) isRemoved(n *node) bool {
	return c.removed[n] && (n.spec.Role == Quorum || n.view.Load().State == Refused)
}

// findRemoved asks the active controller which nodes were removed, for example by `skiff quorum remove`. They never
// become ready, so the start must not wait for them. It returns true once, when it has the answer.
func (c *cluster) findRemoved(ctx context.Context) bool {
	if c.removed != nil {
		return false
	}
	for _, asked := range c.ofRole(Quorum) {
		status, err := FetchStatus(ctx, asked.spec)
		if err != nil || status.QuorumStatus == nil || !status.Active || len(status.Members) == 0 {
			continue
		}
		c.removed = map[*node]bool{}
		for _, n := range c.ofRole(Broker) {
			c.removed[n] = slices.Contains(status.RemovedBrokers, n.spec.ID)
		}
		for _, n := range c.ofRole(Quorum) {
			if !slices.Contains(status.Members, n.spec.ID) {
				c.removed[n] = true
				c.report("%[1]s was removed from the quorum; to add it again, delete %[2]s, then run `skiff node restart %[1]s` and `skiff quorum add %[3]d@%[4]s`",
					n.spec.Name, c.where.data(n.spec.Name), n.spec.ID, n.spec.Address())
			}
		}
		return true
	}
	return false
}

// unready returns the nodes that are not ready, and the reason for the first one. If ctx expires, it keeps the reason
// from the previous poll.
func unready(ctx context.Context, nodes []*node, before string, check func(*node, *daemon.Status) string) (waiting []*node, reason string) {
	for i, n := range nodes {
		status, err := FetchStatus(ctx, n.spec)
		why := ""
		switch {
		case err != nil && ctx.Err() != nil:
			return append(waiting, nodes[i:]...), before
		case err != nil:
			why = err.Error()
		case status.PID != n.view.Load().PID:
			why = fmt.Sprintf("%s belongs to pid %d", n.spec.Admin(), status.PID)
		default:
			if why = check(n, status); why == "" {
				continue
			}
		}
		if waiting == nil {
			reason = why
		}
		waiting = append(waiting, n)
	}
	return waiting, reason
}

// stop stops all nodes and waits for them. Brokers stop first, because a controlled shutdown needs the quorum.
func (c *cluster) stop() error {
	if c.options.ReadyFile != "" {
		if err := disk.RemoveIfExists(c.options.ReadyFile); err != nil {
			c.report("%v", err)
		}
	}
	err := errors.Join(each(c.ofRole(Broker), c.stopOrKill), each(c.ofRole(Quorum), c.stopOrKill))
	close(c.quit)
	c.running.Wait()
	c.launch.children.Close()
	return err
}

// stopOrKill stops a node, and kills it if the grace period expires.
func (c *cluster) stopOrKill(n *node) error {
	err := n.do(context.Background(), Stop, false)
	if err == nil {
		return nil
	}
	c.report("%v; killing it", err)
	return n.do(context.Background(), Kill, true)
}

// each calls f for all nodes concurrently and joins the errors.
func each(nodes []*node, f func(*node) error) error {
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { errs[i] = f(n) })
	}
	all.Wait()
	return errors.Join(errs...)
}
