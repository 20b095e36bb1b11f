package netns

import (
	"errors"
	"fmt"
	"slices"
)

// Host stands for the machine itself, with its clients, as the receiver in Drop and Pass.
const Host = "the host"

// Unplug takes the link of a node down.
func (n Network) Unplug(node string) error { return ip("link set " + n.link(node) + " down") }

// Plug brings the link of a node up again.
func (n Network) Plug(node string) error { return ip("link set " + n.link(node) + " up") }

// Drop silently drops all packets from one node to another.
func (n Network) Drop(from, to string) error {
	address, err := n.addressOf(to)
	if err != nil {
		return err
	}
	return ip("-n " + n.namespace(from) + " neigh replace " + address + " lladdr " + unusedMAC + " dev eth0 nud permanent")
}

// Pass undoes Drop. It does nothing if packets are not being dropped.
func (n Network) Pass(from, to string) error {
	address, err := n.addressOf(to)
	if err != nil {
		return err
	}
	return ip("-n " + n.namespace(from) + " neigh flush to " + address + " dev eth0 nud all")
}

// Heal removes all faults of a node, in both directions.
func (n Network) Heal(node string) error {
	errs := []error{n.Plug(node), n.Pass(node, Host)}
	for _, other := range n.nodes {
		if other.Name != node {
			errs = append(errs, n.Pass(node, other.Name), n.Pass(other.Name, node))
		}
	}
	return errors.Join(errs...)
}

func (n Network) addressOf(node string) (string, error) {
	if node == Host {
		return n.Address(hostID), nil
	}
	i := slices.IndexFunc(n.nodes, func(m Node) bool { return m.Name == node })
	if i < 0 {
		return "", fmt.Errorf("unknown node %s", node)
	}
	return n.Address(n.nodes[i].ID), nil
}
