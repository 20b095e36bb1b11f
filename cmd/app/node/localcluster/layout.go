package localcluster

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/freeport"
)

// Roles of a node.
const (
	Quorum = "quorum"
	Broker = "broker"
)

// loopback is the address of nodes without a network namespace. A local cluster is not reachable from other machines.
const loopback = "127.0.0.1"

// Size limits and numbering of a local cluster.
const (
	controllersMax = 7
	brokersMax     = 100
	portStep       = 100 // between nodes of one role
	firstVoter     = 101 // above all broker ids
	adminQuorum    = 9644 - 9092
	adminBroker    = 9645 - 9092
)

// Spec describes one node in up.json.
type Spec struct {
	// Name is c1, c2, … for quorum nodes and b1, b2, … for brokers.
	Name string `json:"name"`
	// Role is quorum or broker.
	Role string `json:"role"`
	// ID is the node id.
	ID int32 `json:"id"`
	// Rack of a broker, empty for none.
	Rack string `json:"rack,omitempty"`
	// Host is the node's address in its network namespace, or empty for loopback.
	Host string `json:"host,omitempty"`
	// Port is the Raft port of a quorum node, or the Kafka port of a broker.
	Port int `json:"port"`
	// TLSPort is the second Kafka port of a broker in a secure cluster, or 0.
	TLSPort int `json:"tls_port,omitempty"`
	// AdminPort of the admin HTTP server.
	AdminPort int `json:"admin_port"`
}

// Address returns the node's host:port. Brokers on loopback use the name localhost, as in Kafka's quick start, because
// many scripts and client test suites expect that name in the metadata.
func (s Spec) Address() string {
	if s.Role == Broker && s.Host == "" {
		return "localhost:" + strconv.Itoa(s.Port)
	}
	return net.JoinHostPort(s.host(), strconv.Itoa(s.Port))
}

// Admin is host:port of its admin server.
func (s Spec) Admin() string { return net.JoinHostPort(s.host(), strconv.Itoa(s.AdminPort)) }

func (s Spec) host() string {
	if s.Host == "" {
		return loopback
	}
	return s.Host
}

// layout builds the paths of the files in DATA.
type layout struct{ dir string }

func (l layout) state() string           { return filepath.Join(l.dir, "up.json") }
func (l layout) lock() string            { return filepath.Join(l.dir, "up.lock") }
func (l layout) data(name string) string { return filepath.Join(l.dir, name) }
func (l layout) conf(name string) string { return filepath.Join(l.dir, "conf", name+".properties") }
func (l layout) log(name string) string  { return filepath.Join(l.dir, "logs", name+".log") }
func (l layout) directories() []string {
	return []string{filepath.Join(l.dir, "conf"), filepath.Join(l.dir, "logs")}
}
func (l layout) socket() (string, error) { return socketPath(l.dir) }
func (l layout) makeDirectories() error {
	for _, dir := range l.directories() {
		if err := disk.MkdirAll(dir); err != nil {
			return exit.Failed("choose a writable directory with --data", "%v", err)
		}
	}
	return nil
}

// specs returns the nodes of a new cluster. With base 9092, brokers listen on 9092, 9192, … and quorum nodes on 9093,
// 9193, ….
func specs(controllers, brokers, base int, racks []string) []Spec {
	var list []Spec
	for i := range controllers {
		list = append(list, Spec{
			Name: fmt.Sprintf("c%d", i+1), Role: Quorum, ID: int32(firstVoter + i),
			Port: base + 1 + portStep*i, AdminPort: base + adminQuorum + portStep*i,
		})
	}
	return append(list, brokerSpecs(0, brokers, base, racks)...)
}

// brokerSpecs returns the brokers with indexes in [first, last). Racks are assigned round-robin by index, so brokers
// that are added later continue the rotation.
func brokerSpecs(first, last, base int, racks []string) []Spec {
	var list []Spec
	for i := first; i < last; i++ {
		s := Spec{
			Name: fmt.Sprintf("b%d", i+1), Role: Broker, ID: int32(i + 1),
			Port: base + portStep*i, AdminPort: base + adminBroker + portStep*i,
		}
		if len(racks) > 0 {
			s.Rack = racks[i%len(racks)]
		}
		list = append(list, s)
	}
	return list
}

// ofRole picks the nodes of a role.
func ofRole(list []Spec, role string) []Spec {
	var picked []Spec
	for _, s := range list {
		if s.Role == role {
			picked = append(picked, s)
		}
	}
	return picked
}

func addresses(list []Spec) []string {
	all := make([]string, 0, len(list))
	for _, s := range list {
		all = append(all, s.Address())
	}
	return all
}

// properties returns the configuration file of a node. All keys except admin.listeners are Kafka's.
func (l layout) properties(s Spec, all []Spec, extra []string) string {
	brokers := len(ofRole(all, Broker))
	replicas := min(3, max(1, brokers))
	inSync := 1
	if brokers >= 3 {
		inSync = 2
	}
	role, listener := "controller", "CONTROLLER://"+s.Address()
	if s.Role == Broker {
		role, listener = "broker", "PLAINTEXT://"+s.Address()
	}
	if s.TLSPort != 0 {
		listener = fmt.Sprintf("SASL_SSL://%s,INTERNAL://%s", s.Address(), s.TLSAddress())
	}
	lines := []string{
		"# Written by skiff up at each start; changes here are lost. Use skiff up --set key=value.",
		fmt.Sprintf("node.id=%d", s.ID),
		"process.roles=" + role,
		"listeners=" + listener,
		"controller.quorum.bootstrap.servers=" + strings.Join(addresses(ofRole(all, Quorum)), ","),
		"log.dirs=" + escapeProperty(l.data(s.Name)),
		"admin.listeners=" + s.Admin(),
		fmt.Sprintf("default.replication.factor=%d", replicas),
		fmt.Sprintf("min.insync.replicas=%d", inSync),
	}
	if s.Role == Quorum && s.Host != "" { // in a network namespace, which no other machine can reach
		lines = append(lines, "listener.security.protocol.map=CONTROLLER:PLAINTEXT")
	}
	if s.Rack != "" {
		lines = append(lines, "broker.rack="+escapeProperty(s.Rack))
	}
	lines = slices.Concat(lines, extra)
	return strings.Join(lines, "\n") + "\n"
}

// escapeProperty escapes a value for a .properties file.
func escapeProperty(value string) string {
	return strings.ReplaceAll(value, `\`, `\\`)
}

// ports returns the fields that hold the node's ports.
func ports(s *Spec) []*int {
	if s.TLSPort == 0 {
		return []*int{&s.Port, &s.AdminPort}
	}
	return []*int{&s.Port, &s.TLSPort, &s.AdminPort}
}

// freePorts assigns unused ports to every node.
func freePorts(list []Spec) (err error) {
	for i := range list {
		for _, port := range ports(&list[i]) {
			if *port, err = freeport.Pick(); err != nil {
				return exit.Failed("choose the first port with --port", "%v", err)
			}
		}
	}
	return nil
}

// checkPorts finds port conflicts before any node starts.
// An existing cluster refuses another --port, so its advice differs.
func checkPorts(list []Spec, exists bool) error {
	otherPorts := "choose other ports with --port (0 picks free ones)"
	if exists {
		otherPorts = "create another cluster with `skiff up --data NEW_DIRECTORY --port 0`; an existing cluster cannot change its ports"
	}
	var taken []string
	for _, s := range list {
		if s.Host != "" {
			continue // no conflicts in a private namespace
		}
		for _, port := range ports(&s) {
			freeport.Reserve(*port) // for a cluster that restarts; a new one has its reservations already
			name := fmt.Sprintf("%s:%d (%s)", loopback, *port, s.Name)
			switch err := freeport.Check(*port); {
			case errors.Is(err, syscall.EADDRINUSE):
				taken = append(taken, name)
			case err != nil:
				return exit.Failed(otherPorts, "%s: %v", name, err)
			}
		}
	}
	if taken == nil {
		return nil
	}
	return exit.Failed("stop the process that uses them, or "+otherPorts, "ports in use: %s; nothing was started",
		strings.Join(taken, ", "))
}
