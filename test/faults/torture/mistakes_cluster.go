package torture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
)

// operatedDiskBytes is the size of each node's disk. It is small, so that it fills quickly.
const operatedDiskBytes = 192 << 20

// operatedCluster is three quorum nodes and three brokers, set up as an operator would: with configuration files, a
// service manager and `skiff quorum init`.
type operatedCluster struct {
	t               testing.TB
	dir, binary     string
	voters, brokers []*service
	// disks is nil if the test may not mount file systems.
	disks map[string]*harness.Disk
}

func startOperatedCluster(t testing.TB) *operatedCluster {
	t.Helper()
	c := &operatedCluster{t: t, dir: harness.NewDir(t), binary: harness.Binary(t)}
	if err := harness.DisksPossible(harness.Ext4); err != nil {
		t.Logf("disks cannot be filled: %v", err)
	} else {
		c.disks = harness.MountDisks(t, c.dir, harness.Ext4, operatedDiskBytes, nodeNames(3, 3)...)
	}
	for i := 1; i <= 3; i++ {
		c.voters = append(c.voters, c.newService(fmt.Sprintf("c%d", i), 100+i, false))
		c.brokers = append(c.brokers, c.newService(fmt.Sprintf("b%d", i), i, true))
	}
	for _, s := range c.all() {
		c.writeConfig(s)
		s.restart()
	}
	c.must(c.init(t.Context(), c.voters...))
	c.must(await(t.Context(), "the cluster starts", c.checkNodes))
	return c
}

// must fails the test if the script itself cannot continue.
func (c *operatedCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *operatedCluster) all() []*service { return slices.Concat(c.voters, c.brokers) }

func (c *operatedCluster) newService(name string, id int, broker bool) *service {
	base := filepath.Join(c.dir, name)
	s := &service{
		t: c.t, name: name, id: id, broker: broker, address: harness.FreeAddress(c.t), admin: harness.FreeAddress(c.t),
		binary: c.binary, config: base + ".properties", data: filepath.Join(base, "data"), log: base + ".log",
	}
	c.t.Cleanup(func() { s.stop(syscall.SIGKILL) })
	return s
}

func (c *operatedCluster) writeConfig(s *service) {
	role := "controller"
	if s.broker {
		role = "broker"
	}
	c.must(os.WriteFile(s.config, []byte(strings.Join([]string{
		fmt.Sprintf("node.id=%d", s.id),
		"process.roles=" + role,
		"listeners=" + s.listener(s.address),
		"admin.listeners=" + s.admin,
		"log.dirs=" + s.data,
		"controller.quorum.bootstrap.servers=" + strings.Join(serviceAddresses(c.voters), ","),
	}, "\n")), 0o600))
}

func serviceAddresses(services []*service) []string {
	var addresses []string
	for _, s := range services {
		addresses = append(addresses, s.address)
	}
	return addresses
}

// skiff runs an operator's command against the cluster.
func (c *operatedCluster) skiff(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Env = []string{"SKIFF_CONTROLLERS=" + strings.Join(serviceAddresses(c.voters), ",")}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("skiff %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

func (c *operatedCluster) init(ctx context.Context, voters ...*service) error {
	var list []string
	for _, s := range voters {
		list = append(list, fmt.Sprintf("%d@%s", s.id, s.address))
	}
	return c.skiff(ctx, "quorum", "init", "--new-cluster", "--voters", strings.Join(list, ","))
}

// leaderFirst returns the voters, starting with the active controller.
func (c *operatedCluster) leaderFirst() (voters []*service) {
	c.must(await(c.t.Context(), "a controller is active", func(ctx context.Context) error {
		for i, s := range c.voters {
			if status, _, err := s.status(ctx); err == nil && status.Active {
				voters = slices.Concat(c.voters[i:], c.voters[:i])
				return nil
			}
		}
		return errors.New("no node reports that it is active")
	}))
	return voters
}

// checkNodes returns nil if all nodes are ready and have the same metadata (I1).
func (c *operatedCluster) checkNodes(ctx context.Context) error {
	positions := map[string][]string{}
	for _, s := range c.all() {
		status, _, err := s.status(ctx)
		if err != nil {
			return err
		}
		if !status.Ready {
			return fmt.Errorf("%s is not ready: %s", s.name, status.NotReadyReason)
		}
		position := fmt.Sprint(status.MetadataOffset, "/", status.Digest)
		positions[position] = append(positions[position], s.name)
	}
	if len(positions) > 1 {
		return fmt.Errorf("the nodes have different metadata: %v", positions)
	}
	return nil
}

// checkHealthy returns nil if checkNodes does and every partition of the workload has a full ISR.
func (c *operatedCluster) checkHealthy(ctx context.Context) error {
	if err := c.checkNodes(ctx); err != nil {
		return err
	}
	view, err := measure.NewView(c.brokers[0].address)
	if err != nil {
		return err
	}
	defer view.Close()
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	topic, err := view.Topic(ctx, topicName)
	if err != nil {
		return err
	}
	for _, p := range topic.Partitions {
		if p.Leader < 0 || len(p.ISR) != len(p.Replicas) {
			return fmt.Errorf("%s-%d has leader %d and ISR %v", topicName, p.Partition, p.Leader, p.ISR)
		}
	}
	return nil
}
