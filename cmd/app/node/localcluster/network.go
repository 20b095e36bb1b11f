package localcluster

import (
	"sync"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster/netns"
	"github.com/skiffmq/skiff/internal/exit"
)

// network tracks which nodes are isolated. It is nil for a cluster without network namespaces.
type network struct {
	namespaces netns.Network
	// mu guards unplugged and serializes changes to links.
	mu        sync.Mutex
	unplugged map[string]bool
}

// createNetwork creates the network namespaces, if the cluster uses them, and assigns an address to each node.
func (o Options) createNetwork(state State, exists bool) (State, *network, error) {
	if state.Network == nil && !(o.Namespaces && !exists) {
		return state, nil, nil
	}
	if err := netns.Possible(); err != nil {
		return State{}, nil, exit.Failed("start a new cluster without --network-namespaces", "%v", err)
	}
	var wires netns.Network
	var err error
	if state.Network == nil {
		wires, err = netns.Create(o.Data, netNodes(state.Nodes))
	} else {
		wires = netns.At(*state.Network, netNodes(state.Nodes))
		err = wires.Recreate(o.Data)
	}
	if err != nil {
		return State{}, nil, exit.Failed("", "%v", err)
	}
	number := wires.Number()
	state.Network = &number
	for i := range state.Nodes {
		state.Nodes[i].Host = wires.Address(state.Nodes[i].ID)
	}
	return state, &network{namespaces: wires, unplugged: map[string]bool{}}, nil
}

func netNodes(list []Spec) []netns.Node {
	nodes := make([]netns.Node, 0, len(list))
	for _, s := range list {
		nodes = append(nodes, netns.Node{Name: s.Name, ID: s.ID})
	}
	return nodes
}

// Wires returns the cluster's network. ok is false if the cluster does not use network namespaces.
func (s State) Wires() (wires netns.Network, ok bool) {
	if s.Network == nil {
		return netns.Network{}, false
	}
	return netns.At(*s.Network, netNodes(s.Nodes)), true
}

func (w *network) remove() error {
	if w == nil {
		return nil
	}
	return w.namespaces.Remove()
}

// isolate takes the network link of a node down.
func (w *network) isolate(name string) error {
	return w.change(name, true, func() error { return w.namespaces.Unplug(name) })
}

// heal removes all network faults of a node.
func (w *network) heal(name string) error {
	return w.change(name, false, func() error { return w.namespaces.Heal(name) })
}

func (w *network) change(name string, unplugged bool, how func() error) error {
	if w == nil {
		return exit.Failed("start a new cluster with skiff up --network-namespaces",
			"the nodes of this cluster share one network")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := how(); err != nil {
		return exit.Failed("", "%v", err)
	}
	w.unplugged[name] = unplugged
	return nil
}

// isolated reports whether the network link of a node is down.
func (w *network) isolated(name string) bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unplugged[name]
}
