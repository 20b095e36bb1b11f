// Package netns runs the nodes of a local cluster in separate network namespaces, joined by a bridge, and injects
// network faults between them (docs/internals/design/tools.md#real-faults).
//
// A node has the address 10.213.N.ID, where N is the network number and ID is the node id. The host is 10.213.N.254.
// Faults also affect established connections:
//
//   - [Network.Unplug] takes a node's link down, which disconnects it from all other nodes and from the host.
//   - [Network.Drop] silently drops all packets from one node to another, TCP acknowledgements included. The opposite direction
//     still works. It does so with a static ARP entry for an unused MAC address.
//   - [Network.Heal] and [Network.Pass] remove these faults.
//
// The package needs Linux, root and the ip command; [Possible] checks for them. Namespaces outlive the process that
// created them. Call [Network.Remove] when done. After a crash, [Network.Recreate] removes the leftovers.
package netns

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
)

// Limits of a network.
const (
	// numbers is how many networks one machine can have.
	numbers = 256
	// IDMax is the greatest node id that has an address.
	IDMax = 253
	// hostID is the last byte of the host's address.
	hostID = 254
)

// Node is a member of a network.
type Node struct {
	// Name of the node, at most 6 letters and digits: it becomes part of the names of its interface and namespace.
	Name string
	// ID is the last part of its address, from 1 to IDMax.
	ID int32
}

// Network is the bridge and the namespaces of one cluster. Its state is in the kernel, so several goroutines or
// processes can use it.
type Network struct {
	number int
	nodes  []Node
}

// At returns a handle for the network with the given number. It does not create the network.
func At(number int, nodes []Node) Network { return Network{number: number, nodes: slices.Clone(nodes)} }

// Possible returns an error if this process cannot create network namespaces.
func Possible() error {
	switch {
	case runtime.GOOS != "linux":
		return fmt.Errorf("network namespaces need Linux, this is %s", runtime.GOOS)
	case os.Geteuid() != 0:
		return errors.New("network namespaces need root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		return errors.New("network namespaces need the ip command (iproute2), which is not on PATH")
	}
	name := fmt.Sprintf("skiff-probe-%d", rand.Uint64())
	if err := ip("netns add "+name, "netns delete "+name); err != nil {
		return fmt.Errorf("network namespaces are not permitted here: %w", err)
	}
	return nil
}

// Create creates a network with an unused number. It stores owner as the alias of the bridge.
func Create(owner string, nodes []Node) (Network, error) {
	first := rand.IntN(numbers)
	for i := range numbers {
		n := At((first+i)%numbers, nodes)
		if exists("/sys/class/net/" + n.bridge()) {
			continue
		}
		err := n.build(owner)
		if errors.Is(err, errTaken) {
			continue // another process created it first
		}
		return n, err
	}
	return Network{}, fmt.Errorf("all %d network numbers are in use", numbers)
}

// Recreate creates the network again, after removing leftovers of the same owner. It fails if another owner uses the
// number.
func (n Network) Recreate(owner string) error {
	if err := n.RemoveLeftovers(owner); err != nil {
		return err
	}
	return n.build(owner)
}

// RemoveLeftovers removes the network if it exists. It fails if another owner uses the number.
func (n Network) RemoveLeftovers(owner string) error {
	before, taken, err := n.owner()
	switch {
	case err != nil || !taken:
		return err
	case before != owner:
		return fmt.Errorf("network %d belongs to %s", n.number, before)
	}
	return n.Remove()
}

// Number returns the network number, which is the third byte of its addresses.
func (n Network) Number() int { return n.number }

// Address returns the IP address of a node.
func (n Network) Address(id int32) string { return fmt.Sprintf("10.213.%d.%d", n.number, id) }

// Command wraps a command line so that it runs in a node's namespace. The wrapper uses exec, so the process id stays
// the same.
func (n Network) Command(node string, line ...string) []string {
	return append([]string{"ip", "netns", "exec", n.namespace(node)}, line...)
}

func (n Network) bridge() string               { return fmt.Sprintf("skiff%d", n.number) }
func (n Network) namespace(node string) string { return fmt.Sprintf("skiff%d-%s", n.number, node) }
func (n Network) link(node string) string      { return fmt.Sprintf("sk%d-%s", n.number, node) }
func (n Network) mac(id int32) string          { return fmt.Sprintf("02:53:4b:00:%02x:%02x", n.number, id) }

// errTaken is returned when another process has just created a network with the same number.
var errTaken = errors.New("the network number is in use")

// unusedMAC is a MAC address that no interface uses.
const unusedMAC = "02:53:4b:ff:ff:ff"

// owner returns the alias of the bridge, if the bridge exists.
func (n Network) owner() (alias string, exists bool, err error) {
	data, err := os.ReadFile("/sys/class/net/" + n.bridge() + "/ifalias")
	if errors.Is(err, os.ErrNotExist) {
		return "", false, nil
	}
	return strings.TrimSpace(string(data)), err == nil, err
}

// build creates the bridge, the namespaces and the links. It removes them again on failure.
func (n Network) build(owner string) error {
	if err := ip("link add " + n.bridge() + " type bridge"); err != nil && exists("/sys/class/net/"+n.bridge()) {
		return fmt.Errorf("create network %d: %w: %w", n.number, errTaken, err)
	} else if err != nil {
		return fmt.Errorf("create network %d: %w", n.number, err)
	}
	err := command("ip", "link", "set", n.bridge(), "alias", owner)
	if err == nil {
		err = ip("addr add "+n.Address(hostID)+"/24 dev "+n.bridge(), "link set "+n.bridge()+" up")
	}
	for _, node := range n.nodes {
		if err == nil {
			err = n.attach(node)
		}
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create network %d: %w", n.number, err), n.Remove())
	}
	return nil
}

// attach creates the namespace of a node and connects it to the bridge with a veth pair.
func (n Network) attach(node Node) error {
	if node.ID < 1 || node.ID > IDMax {
		return fmt.Errorf("node %s has id %d, want 1 to %d", node.Name, node.ID, IDMax)
	}
	space, cable := n.namespace(node.Name), n.link(node.Name)
	return ip(
		"netns add "+space,
		"link add "+cable+" type veth peer name eth0 netns "+space,
		"link set "+cable+" master "+n.bridge()+" up",
		"-n "+space+" link set lo up",
		"-n "+space+" link set eth0 address "+n.mac(node.ID)+" up",
		"-n "+space+" addr add "+n.Address(node.ID)+"/24 dev eth0",
	)
}

// Remove deletes the network. Processes in its namespaces keep running without connectivity.
func (n Network) Remove() error {
	var errs []error
	for _, node := range n.nodes {
		if exists("/run/netns/" + n.namespace(node.Name)) {
			errs = append(errs, ip("netns delete "+n.namespace(node.Name)))
		}
	}
	for _, node := range n.nodes {
		cable := "/sys/class/net/" + n.link(node.Name)
		if !exists(cable) {
			continue // deleted together with its namespace
		}
		if err := ip("link delete " + n.link(node.Name)); err != nil && exists(cable) {
			errs = append(errs, err)
		}
	}
	if exists("/sys/class/net/" + n.bridge()) {
		errs = append(errs, ip("link delete "+n.bridge()))
	}
	return errors.Join(errs...)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// ip runs ip with each line of arguments until one fails.
func ip(lines ...string) error {
	for _, line := range lines {
		if err := command("ip", strings.Fields(line)...); err != nil {
			return err
		}
	}
	return nil
}

// command runs a command. On failure the error includes its output.
func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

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
