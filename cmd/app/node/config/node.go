package config

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Node holds the settings that quorumd and brokerd share.
type Node struct {
	NodeID int32
	// BootstrapServers are the addresses of quorum nodes.
	BootstrapServers []string
	// AdminListeners are the addresses of the admin HTTP server. An empty list disables it.
	AdminListeners []string
	AdminAccess    AdminAccess
	// SessionTimeout is how long a broker may miss heartbeats before it is fenced.
	SessionTimeout time.Duration
	Topic          TopicDefaults
	// GroupDefaults holds the defaults and the bounds of group configs that are set.
	GroupDefaults topicconfig.Static
	Logging       Logging
	// Access configures authorization.
	Access access.Settings
	// SuperUsers are principals of the form Type:Name.
	SuperUsers []string
	// ControllerTLS is for the quorum port. It is nil if controller.tls is off.
	ControllerTLS *tlsfiles.Config
	// PlaintextByDefault is set if no key says whether the quorum port uses TLS.
	PlaintextByDefault bool
	// RefusalStay keeps the process up after an error with [exit.CodeRefused].
	RefusalStay bool
	// Warnings should be logged once at startup.
	Warnings []string
	// Values are all keys with their sources.
	Values *Values
}

// TopicDefaults apply to new topics that do not override them. On a broker, a field is 0 unless its key is set, and the
// quorum's value then applies.
type TopicDefaults struct {
	NumPartitions     int32
	ReplicationFactor int32
}

// Logging configures the log of the process.
type Logging struct {
	// JSON selects JSON lines instead of text.
	JSON bool
	// Level is the minimum level: trace, debug, info, warn or error.
	Level string
}

// Logger returns a logger that writes to w, with RFC 3339 timestamps in UTC.
func (l Logging) Logger(w io.Writer, name string) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Name:       name,
		Level:      hclog.LevelFromString(l.Level),
		Output:     w,
		JSONFormat: l.JSON,
		TimeFormat: "2006-01-02T15:04:05.000Z",
		TimeFn:     func() time.Time { return time.Now().UTC() },
	})
}

// node reads the settings that both roles share.
func (v *Values) node() (Node, error) {
	c := Node{
		BootstrapServers: v.list("controller.quorum.bootstrap.servers"),
		AdminListeners:   v.list("admin.listeners"),
		SessionTimeout:   v.millis("broker.session.timeout.ms"),
		Topic:            v.topicDefaults(),
		Logging:          Logging{JSON: v.word("log.format") == "json", Level: v.word("log.level")},
		SuperUsers:       v.superUsers(),
		RefusalStay:      v.flag("refusal.stay"),
		Warnings:         slices.Concat(v.warnings, v.checkScopes()),
		Values:           v,
	}
	if !v.given("node.id") {
		return c, exit.Usage("set node.id (or --node-id)", "configuration: node.id is missing")
	}
	c.NodeID = v.int32("node.id")
	if err := v.checkRoles(); err != nil {
		return c, err
	}
	if err := c.readControllerTLS(v); err != nil {
		return c, err
	}
	if err := v.readAdminAccess(&c); err != nil {
		return c, err
	}
	c.Warnings = append(c.Warnings, v.checkMinISR("default.replication.factor")...)
	if v.role == RoleBroker && v.given("offsets.topic.replication.factor") {
		c.Warnings = append(c.Warnings, v.checkMinISR("offsets.topic.replication.factor")...)
	}
	groups, err := readGroupDefaults(v)
	if err != nil {
		return c, err
	}
	c.GroupDefaults = groups
	settings, warnings, err := v.authorizer(c.SuperUsers)
	c.Access, c.Warnings = settings, append(c.Warnings, warnings...)
	return c, err
}

// checkMinISR returns a warning if min.insync.replicas is above a replication factor. The effective minimum is capped
// at the number of replicas, so such topics are less durable than intended and tolerate no failure.
func (v *Values) checkMinISR(factorKey string) []string {
	minISR, factor := v.int32("min.insync.replicas"), v.int32(factorKey)
	if minISR <= factor {
		return nil
	}
	return []string{fmt.Sprintf("min.insync.replicas=%d is larger than %s=%d: acks=all stores fewer copies than configured, and fails as soon as one replica is down; raise %s", minISR, factorKey, factor, factorKey)}
}

// checkRoles rejects a file that is meant for the other role, or for Kafka's combined mode.
func (v *Values) checkRoles() error {
	if !v.given("process.roles") {
		return nil
	}
	roles := v.list("process.roles")
	if len(roles) == 1 && roles[0] == v.role.KafkaRole() {
		return nil
	}
	if len(roles) > 1 {
		return v.problem("process.roles", fmt.Sprintf("run two processes: this one with --set process.roles=%s, and skiff %s for the other role, each with its own --node-id and --data-dir", v.role.KafkaRole(), v.role.other()),
			"a process can have only one role")
	}
	return v.problem("process.roles", "start the other binary with this file, or correct process.roles",
		"%s requires %q", v.role, v.role.KafkaRole())
}

func (v *Values) topicDefaults() TopicDefaults {
	number := func(key string) int32 {
		if v.role == RoleBroker && !v.given(key) {
			return 0
		}
		return v.int32(key)
	}
	return TopicDefaults{NumPartitions: number("num.partitions"), ReplicationFactor: number("default.replication.factor")}
}

// directories returns log.dirs as absolute paths.
func (v *Values) directories() ([]string, error) {
	var dirs []string
	for _, dir := range v.list("log.dirs") {
		path, err := filepath.Abs(dir)
		if err != nil {
			return nil, v.problem("log.dirs", "give an absolute path", "%v", err)
		}
		if slices.Contains(dirs, path) {
			return nil, v.problem("log.dirs", "list each directory once", "%s is listed twice", path)
		}
		dirs = append(dirs, path)
	}
	return dirs, nil
}

// protocols sets the security protocol of each listener.
func (v *Values) protocols(key string, listeners []Listener) ([]Listener, error) {
	protocols, err := ParseProtocols(v.text("listener.security.protocol.map"))
	if err != nil {
		return nil, v.problem("listener.security.protocol.map", "write NAME:PROTOCOL", "%v", err)
	}
	for i, l := range listeners {
		protocol, mapped := protocols[l.Name]
		if _, isProtocol := ProtocolIDs[l.Name]; !mapped && isProtocol {
			protocol, mapped = l.Name, true
		}
		if !mapped && (len(protocols) == 0 || v.role == RoleQuorum) {
			protocol, mapped = "PLAINTEXT", true
		}
		if !mapped {
			return nil, v.problem(key, "add it to listener.security.protocol.map",
				"listener %s has no security protocol", l.Name)
		}
		listeners[i].Protocol = protocol
	}
	return listeners, nil
}

// listeners returns the addresses to listen on.
func (v *Values) listeners() ([]Listener, error) {
	list, err := ParseListeners(v.text("listeners"))
	if err != nil {
		return nil, v.problem("listeners", "write NAME://host:port", "%v", err)
	}
	return v.protocols("listeners", list)
}

// advertised returns the advertised address of each bound listener, in the same order.
func (v *Values) advertised(bound []Listener) ([]Listener, error) {
	var list []Listener
	key := "listeners"
	if v.given("advertised.listeners") {
		key = "advertised.listeners"
		var err error
		if list, err = ParseListeners(v.text(key)); err != nil {
			return nil, v.problem(key, "write NAME://host:port", "%v", err)
		}
	}
	// A file made for Kafka's combined mode advertises the other role's listener, too.
	all, err := ParseListeners(v.text("listeners"))
	if err != nil {
		return nil, v.problem("listeners", "write NAME://host:port", "%v", err)
	}
	for _, l := range list {
		if !slices.ContainsFunc(all, func(b Listener) bool { return b.Name == l.Name }) {
			return nil, v.problem(key, "add it to listeners, or remove it from advertised.listeners",
				"listener %s is not bound", l.Name)
		}
	}
	result := make([]Listener, len(bound))
	for i, b := range bound {
		result[i] = b
		if at := slices.IndexFunc(list, func(l Listener) bool { return l.Name == b.Name }); at >= 0 {
			result[i] = list[at]
		}
		host, err := v.advertisedHost(key, result[i])
		if err != nil {
			return nil, err
		}
		result[i].Guessed = result[i].Host == ""
		result[i].Host = host
	}
	return v.protocols(key, result)
}

// advertisedHost replaces an empty host with this machine's name. It rejects 0.0.0.0, which clients cannot connect to.
func (v *Values) advertisedHost(key string, l Listener) (string, error) {
	if !l.IsWildcard() {
		return l.Host, nil
	}
	if l.Host != "" {
		return "", v.problem(key, "set advertised.listeners to an address that clients can reach",
			"%s cannot be advertised", l.Host)
	}
	name, err := v.hostname()
	if err == nil && name == "" {
		err = errors.New("the host name is empty")
	}
	if err != nil {
		return "", v.problem(key, "set advertised.listeners",
			"no host is configured, and the host name is unavailable: %v", err)
	}
	return name, nil
}

// IsLoopback reports whether host:port is localhost or a loopback IP address.
func IsLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
}

// defaultHostname returns the name under which other machines reach this one. Kubernetes resolves only the full name
// of a pod, POD.SERVICE.NAMESPACE.svc.DOMAIN.
func defaultHostname() (string, error) {
	name, err := os.Hostname()
	if err != nil || os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return name, err
	}
	hosts, _ := os.ReadFile("/etc/hosts") // without the file the short name stays, and the process warns of it
	return podName(string(hosts), name), nil
}

// podName returns the full name from the line "ADDRESS FULL SHORT", which the kubelet writes for a pod with a
// subdomain. Without that line it returns short.
func podName(hosts, short string) string {
	for line := range strings.Lines(hosts) {
		if f := strings.Fields(line); len(f) > 2 && strings.HasPrefix(f[1], short+".") &&
			strings.Contains(f[1], ".svc.") && slices.Contains(f[2:], short) {
			return f[1]
		}
	}
	return short
}
