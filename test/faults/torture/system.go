package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
)

// Timeouts after which the cluster counts as stalled. They allow for a loaded machine.
const (
	patience     = 2 * time.Minute
	askTimeout   = 3 * time.Second
	pollInterval = 50 * time.Millisecond
	// lull is the pause between two rounds of a background client.
	lull = 500 * time.Millisecond
)

// system is the cluster under test. It is safe for concurrent use.
type system struct {
	cluster *harness.Cluster
	control *localcluster.Client
	nodes   []localcluster.Node // names and addresses; the method node returns the current state
	views   map[string]*measure.View
	topic   string
	wires   netns.Network // if wired
	wired   bool          // nodes have namespaces of their own
	// disks has the nodes with a disk of their own.
	disks map[string]*harness.Disk
}

func newSystem(ctx context.Context, cluster *harness.Cluster, topic string, disks map[string]*harness.Disk) (*system, error) {
	s := &system{cluster: cluster, topic: topic, disks: disks, views: map[string]*measure.View{}}
	var err error
	if s.control, err = localcluster.NewClient(cluster.Dir()); err != nil {
		return nil, err
	}
	if s.nodes, err = s.control.List(ctx); err != nil {
		return nil, err
	}
	state, err := localcluster.ReadState(cluster.Dir())
	if err != nil {
		return nil, err
	}
	s.wires, s.wired = state.Wires()
	for _, n := range s.ofRole(localcluster.Broker) {
		if s.views[n.Name], err = measure.NewView(n.Addresses[0], s.cluster.KafkaOptions()...); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *system) close() {
	for _, v := range s.views {
		v.Close()
	}
}

// ofRole are the nodes of a role, in the order of their names.
func (s *system) ofRole(role string) []localcluster.Node {
	var nodes []localcluster.Node
	for _, n := range s.nodes {
		if n.Role == role {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// do sends a command to `skiff up`. Kills skip the pid check, because a paused process cannot respond to it.
func (s *system) do(ctx context.Context, name, verb string) error {
	_, err := s.control.Do(ctx, name, verb, verb == localcluster.Kill)
	return err
}

// node returns a node's current state from `skiff up`.
func (s *system) node(ctx context.Context, name string) (localcluster.Node, error) {
	nodes, err := s.control.List(ctx)
	if err != nil {
		return localcluster.Node{}, err
	}
	i := slices.IndexFunc(nodes, func(n localcluster.Node) bool { return n.Name == name })
	if i < 0 {
		return localcluster.Node{}, fmt.Errorf("no node is called %s", name)
	}
	return nodes[i], nil
}

// site returns the ids of one node, or of the two ends of a link.
func (s *system) site(names ...string) (ids site) {
	for _, n := range s.nodes {
		if slices.Contains(names, n.Name) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// pick returns the target node of a fault.
func (s *system) pick(ctx context.Context, f Fault) (string, error) {
	nodes := s.ofRole(f.Role)
	name := nodes[f.Pick%len(nodes)].Name
	if !f.Chosen {
		return name, nil
	}
	err := await(ctx, f.String()+": find the node", func(ctx context.Context) (err error) {
		if f.Role == localcluster.Quorum {
			name, err = s.active()
		} else {
			name, err = s.leader(ctx, f.Partition)
		}
		return err
	})
	return name, err
}

// active returns the quorum node that reports being the active controller.
func (s *system) active() (string, error) {
	for _, n := range s.ofRole(localcluster.Quorum) {
		if status, err := s.cluster.Status(n.Name); err == nil && status.QuorumStatus != nil && status.Active {
			return n.Name, nil
		}
	}
	return "", errors.New("no controller is active")
}

// leader returns the leader of a partition, according to the first broker that responds.
func (s *system) leader(ctx context.Context, partition int32) (string, error) {
	partitions, err := s.partitions(ctx)
	if err != nil {
		return "", err
	}
	for _, p := range partitions {
		if p.Partition != partition {
			continue
		}
		for _, n := range s.ofRole(localcluster.Broker) {
			if n.ID == p.Leader {
				return n.Name, nil
			}
		}
	}
	return "", fmt.Errorf("partition %d has no leader", partition)
}

// partitions returns the topic's metadata from the first broker that responds. It asks all at once, because one may be
// paused.
func (s *system) partitions(ctx context.Context) ([]kmsg.MetadataResponseTopicPartition, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answers := make(chan []kmsg.MetadataResponseTopicPartition, len(s.views))
	errs := make([]error, len(s.views))
	var asked sync.WaitGroup
	for i, n := range s.ofRole(localcluster.Broker) {
		asked.Go(func() {
			topic, err := s.views[n.Name].Topic(ctx, s.topic)
			if err != nil {
				errs[i] = fmt.Errorf("ask %s: %w", n.Name, err)
				return
			}
			answers <- topic.Partitions
		})
	}
	none := make(chan struct{})
	go func() { asked.Wait(); close(none) }()
	select {
	case partitions := <-answers:
		return partitions, nil
	case <-none:
		select {
		case partitions := <-answers:
			return partitions, nil
		default:
			return nil, errors.Join(errs...)
		}
	}
}

// awaitReady waits until the node's newest process reports that it is ready.
func (s *system) awaitReady(ctx context.Context, name string) error {
	return await(ctx, name+" is ready", func(ctx context.Context) error {
		node, err := s.node(ctx, name)
		if err != nil {
			return err
		}
		status, err := s.cluster.Status(name)
		switch {
		case err != nil:
			return fmt.Errorf("%w (%s, last exit %s)", err, node.State, node.LastExit)
		case status.PID != node.PID:
			return fmt.Errorf("pid %d answers, not %d", status.PID, node.PID)
		case !status.Ready:
			return errors.New(status.NotReadyReason)
		}
		return nil
	})
}

// awaitFullISR waits until all brokers report a leader and a full ISR for every partition.
func (s *system) awaitFullISR(ctx context.Context) error {
	return await(ctx, "every ISR is full", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		for _, n := range s.ofRole(localcluster.Broker) {
			topic, err := s.views[n.Name].Topic(ctx, s.topic)
			if err != nil {
				return fmt.Errorf("ask %s: %w", n.Name, err)
			}
			for _, p := range topic.Partitions {
				if p.Leader < 0 || len(p.ISR) != len(p.Replicas) {
					return fmt.Errorf("%s: partition %d: leader %d, ISR %v of %v, error code %d",
						n.Name, p.Partition, p.Leader, p.ISR, p.Replicas, p.ErrorCode)
				}
			}
		}
		return nil
	})
}

// await retries look until it returns nil. On a timeout it returns the last error.
func await(ctx context.Context, what string, look func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	began := time.Now()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		err := look(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: not within %v: %w", what, time.Since(began).Round(time.Second), err)
		case <-ticker.C:
		}
	}
}

// rest waits for a while, or until ctx ends.
func rest(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}
