// Package netns runs the nodes of a local cluster in separate network namespaces, joined by a bridge, and injects network faults
// between them (docs/internals/design/tools.md#real-faults).
//
// A node has the address 10.213.N.ID, where N is the network number and ID is the node id. The host is 10.213.N.254. Faults also
// affect established connections:
//
//   - [Network.Unplug] takes a node's link down, which disconnects it from all other nodes and from the host.
//   - [Network.Drop] silently drops all packets from one node to another, TCP acknowledgements included. The opposite direction
//     still works. It does so with a static ARP entry for an unused MAC address.
//   - [Network.Heal] and [Network.Pass] remove these faults.
//
// The package needs Linux, root and the ip command; [Possible] checks for them. Namespaces outlive the process that created them.
// Call [Network.Remove] when done. After a crash, [Network.Recreate] removes the leftovers.
package netns
