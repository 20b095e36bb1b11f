package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// Timeouts of the harness. They are generous, because a loaded machine is slow.
const (
	readyTimeout = 2 * time.Minute
	stopTimeout  = 90 * time.Second
	verbTimeout  = 60 * time.Second
	pollInterval = 20 * time.Millisecond
)

// Options of a cluster.
type Options struct {
	// Controllers and Brokers are the node counts; 0 means 3. For no brokers, set NoBrokers.
	Controllers, Brokers int
	// NoBrokers starts a quorum alone.
	NoBrokers bool
	// Racks are assigned to the brokers round-robin. It may be empty.
	Racks []string
	// Set holds key=value lines that are added to every node's configuration.
	Set []string
	// Namespaces gives every node its own network namespace, so that tests can partition the network. See
	// NeedNamespaces.
	Namespaces bool
	// Secure turns on TLS, SASL and the authorizer, as `skiff up --secure` does.
	Secure bool
	// Console starts the console, as `skiff up` does by default. See Cluster.Console.
	Console bool
	// Flags are further arguments of `skiff up`.
	Flags []string
	// Dir of the cluster's data; empty for a new one.
	Dir string
	// Binary overrides the skiff binary, for example with NextBinary.
	Binary string
}

// Cluster is one `skiff up`.
type Cluster struct {
	t       testing.TB
	options Options
	dir     string
	binary  string
	ready   localcluster.Ready
	client  *localcluster.Client
	admin   config.Client // zero unless the cluster is secure
	up      *Process      // the latest `skiff up`
	log     string        // path of its output
	stopped bool          // after Stop or CrashAll
}

// Start starts a cluster and waits until every node is ready.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	SkipIfShort(t)
	c := &Cluster{t: t, options: o, dir: o.Dir, binary: o.Binary, log: filepath.Join(t.TempDir(), "up.log"), stopped: true}
	if c.binary == "" {
		c.binary = Binary(t)
	}
	if c.dir == "" {
		c.dir = NewDir(t)
	}
	var err error
	if c.client, err = localcluster.NewClient(c.dir); err != nil {
		t.Fatal(err)
	}
	if o.Namespaces {
		startJanitor(t, c.dir)
	}
	t.Cleanup(c.close)
	c.Start()
	if o.Secure {
		c.loadCredentials()
	}
	return c
}

// NewDir makes a directory that is kept when the test fails.
func NewDir(t testing.TB) string {
	t.Helper()
	name := strings.NewReplacer("/", "-", " ", "-").Replace(t.Name())
	dir, err := os.MkdirTemp("", "skiff-"+name+"-") //nolint:usetesting // t.TempDir would delete the logs of a failed test
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := findViolations(dir); err != nil {
			t.Error(err)
		}
		if t.Failed() || os.Getenv("SKIFF_KEEP") == "1" {
			t.Logf("kept: %s", dir)
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("remove %s: %v", dir, err)
		}
	})
	return dir
}

// Start restarts a stopped cluster with the same data and ports, and waits until every node is ready.
func (c *Cluster) Start() {
	c.t.Helper()
	file := filepath.Join(c.dir, "ready.json")
	if err := os.RemoveAll(file); err != nil { // a killed `skiff up` leaves its file behind
		c.t.Fatal(err)
	}
	up, err := Spawn(exec.Command(c.binary, c.arguments(file)...), c.log)
	if err != nil {
		c.t.Fatal(err)
	}
	c.up, c.stopped = up, false
	c.awaitReady(file)
}

func (c *Cluster) arguments(readyFile string) []string {
	args := []string{"up", "--data", c.dir, "--ready-file", readyFile, "--wait", readyTimeout.String()}
	if _, err := localcluster.ReadState(c.dir); err != nil {
		args = append(args, "--port", "0", "--controllers", count(c.options.Controllers), "--brokers", c.brokers())
	}
	if len(c.options.Racks) > 0 {
		args = append(args, "--racks", strings.Join(c.options.Racks, ","))
	}
	if c.options.Secure {
		args = append(args, "--secure")
	}
	if !c.options.Console {
		args = append(args, "--no-console")
	}
	if c.options.Namespaces {
		args = append(args, "--network-namespaces")
	}
	for _, line := range c.options.Set {
		args = append(args, "--set", line)
	}
	return append(args, c.options.Flags...)
}

func (c *Cluster) brokers() string {
	if c.options.NoBrokers {
		return "0"
	}
	return count(c.options.Brokers)
}

// count formats a number of nodes as a flag value.
func count(n int) string {
	if n == 0 {
		n = 3
	}
	return fmt.Sprint(n)
}

func (c *Cluster) awaitReady(file string) {
	c.t.Helper()
	Eventually(c.t, readyTimeout+stopTimeout, "the cluster is ready", func() error {
		if !c.up.Running() {
			c.t.Fatalf("skiff up exited with code %d:\n%s", c.up.Wait(c.t), c.Output())
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		return json.Unmarshal(data, &c.ready)
	})
}

// Stop stops the cluster cleanly and waits for every process.
func (c *Cluster) Stop() {
	c.t.Helper()
	if c.stopped {
		return
	}
	c.stopped = true
	_ = c.up.Signal(syscall.SIGTERM) // if it has exited, the exit code tells why
	select {
	case <-c.up.Exited():
	case <-time.After(stopTimeout):
		c.t.Errorf("skiff up did not stop within %v; killing it", stopTimeout)
		c.up.Kill()
	}
	if code := c.up.Wait(c.t); code != 0 {
		c.t.Errorf("skiff up exited with code %d:\n%s", code, c.Output())
	}
}

// CrashAll kills `skiff up`. On Linux that also kills all nodes at once.
func (c *Cluster) CrashAll() {
	c.t.Helper()
	pids := []int{}
	for _, n := range c.Nodes() {
		if n.PID != 0 {
			pids = append(pids, n.PID)
		}
	}
	c.up.Kill()
	c.stopped = true
	Eventually(c.t, stopTimeout, "every process is gone", func() error {
		for _, pid := range pids {
			if syscall.Kill(pid, 0) == nil {
				return fmt.Errorf("pid %d lives", pid)
			}
		}
		return nil
	})
}

// close stops any remaining processes when the test ends.
func (c *Cluster) close() {
	if c.stopped {
		return
	}
	if c.t.Failed() {
		c.up.Kill()
		if err := removeNetwork(c.dir); err != nil {
			c.t.Log(err)
		}
		c.t.Logf("output of skiff up:\n%s", c.Output())
		return
	}
	c.Stop()
}

// Output returns what `skiff up` has printed.
func (c *Cluster) Output() string { return c.up.Output() }

// Dir is the cluster's directory.
func (c *Cluster) Dir() string { return c.dir }

// BootstrapServers are host:port of the brokers.
func (c *Cluster) BootstrapServers() []string { return slices.Clone(c.ready.BootstrapServers) }

// Controllers are host:port of the quorum nodes.
func (c *Cluster) Controllers() []string { return slices.Clone(c.ready.Controllers) }

// Console is the URL of the console, without a trailing slash. It is empty without Options.Console.
func (c *Cluster) Console() string { return c.ready.Console }

// Skiff runs the tool on this cluster and returns its standard output.
func (c *Cluster) Skiff(args ...string) (string, error) { return c.SkiffWithInput("", args...) }

// SkiffWithInput is like Skiff, with the given standard input.
func (c *Cluster) SkiffWithInput(stdin string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), verbTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Env = append(os.Environ(), "SKIFF_DATA="+c.dir)
	var stdout, stderr bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("skiff %s: %w: %s",
			strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return stdout.String(), nil
}
