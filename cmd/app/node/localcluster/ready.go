package localcluster

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// Ready is the content of the ready file: the addresses of a running cluster.
type Ready struct {
	// BootstrapServers are host:port of the brokers.
	BootstrapServers []string `json:"bootstrap_servers"`
	// TLSServers are host:port of the brokers' listeners for client certificates, if the cluster is secure.
	TLSServers []string `json:"tls_servers,omitempty"`
	// Controllers are host:port of the quorum nodes.
	Controllers []string `json:"controllers"`
	// Console is the URL of the console, if it runs.
	Console string `json:"console,omitempty"`
	// Data is the cluster's directory.
	Data string `json:"data"`
	// PID of `skiff up`.
	PID int `json:"pid"`
	// Nodes of the cluster.
	Nodes []Node `json:"nodes"`
}

// Node is one node as the ready file and `skiff node list` show it.
type Node struct {
	// Name is c1, c2, … for quorum nodes and b1, b2, … for brokers.
	Name string `json:"name"`
	// Role is quorum or broker.
	Role string `json:"role"`
	// ID is the node id.
	ID int32 `json:"id"`
	// Rack of a broker, empty for none.
	Rack string `json:"rack,omitempty"`

	View

	// Isolated is true while the node's network link is down.
	Isolated bool `json:"isolated,omitempty"`
	// Addresses are host:port of its listeners.
	Addresses []string `json:"addresses"`
	// Admin is host:port of its admin server.
	Admin string `json:"admin"`
	// Data is its directory.
	Data string `json:"data"`
	// Log is the file with its output.
	Log string `json:"log"`
}

func (c *cluster) describe(n *node) Node {
	return Node{
		Name: n.spec.Name, Role: n.spec.Role, ID: n.spec.ID, Rack: n.spec.Rack, View: *n.view.Load(),
		Isolated: c.network.isolated(n.spec.Name), Addresses: n.spec.listeners(),
		Admin: n.spec.Admin(), Data: c.where.data(n.spec.Name), Log: c.where.log(n.spec.Name),
	}
}

func (c *cluster) list() []Node {
	nodes := make([]Node, 0, len(c.nodes))
	for _, n := range c.nodes {
		nodes = append(nodes, c.describe(n))
	}
	return nodes
}

// announce writes the ready file and prints the table.
func (c *cluster) announce() error {
	nodes := c.list()
	brokers := slices.DeleteFunc(ofRole(c.state.Nodes, Broker), func(s Spec) bool { return c.isRemoved(c.byName[s.Name]) })
	if c.options.ReadyFile != "" {
		ready := Ready{
			BootstrapServers: addresses(brokers), Controllers: addresses(ofRole(c.state.Nodes, Quorum)),
			TLSServers: c.state.TLSAddresses(), Console: c.console, Data: c.where.dir, PID: os.Getpid(), Nodes: nodes,
		}
		data, err := json.MarshalIndent(ready, "", "  ")
		if err != nil {
			return exit.Failed("", "%s: %v", c.options.ReadyFile, err)
		}
		if err := writeFile(c.options.ReadyFile, append(data, '\n')); err != nil {
			return err
		}
	}
	if err := output.Print(c.options.Stdout, output.Table, nil, Table(nodes)); err != nil {
		return err
	}
	if len(brokers) > 0 {
		if c.state.Secure {
			Secrets(c.where.dir).printUsage(c.options.Stdout, brokers[0])
		}
		fmt.Fprintf(c.options.Stdout, "\nready: bootstrap server %s, data %s, Ctrl-C stops the cluster\n",
			brokers[0].Address(), c.where.dir)
	}
	c.printConsole()
	return nil
}

// rackColumn is the position of the rack column, which is shown only if a broker has a rack.
const rackColumn = 3

// Table formats nodes for the terminal.
func Table(nodes []Node) output.Rows {
	table := output.Rows{Head: []string{"name", "role", "id", "state", "pid", "address", "admin", "restarts", "last exit"}, Below: []string{"last exit"}}
	racks := slices.ContainsFunc(nodes, func(n Node) bool { return n.Rack != "" })
	if racks {
		table.Head = slices.Insert(table.Head, rackColumn, "rack")
	}
	for _, n := range nodes {
		state := n.State
		if n.Isolated {
			state += ", isolated"
		}
		row := []any{n.Name, n.Role, n.ID, state, n.PID, n.Addresses[0], n.Admin, n.Restarts, n.LastExit}
		if racks {
			row = slices.Insert(row, rackColumn, any(n.Rack))
		}
		table.Add(row...)
	}
	return table
}
