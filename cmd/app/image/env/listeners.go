package env

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

// addressScheme matches the start of CONTROLLER://host:port, which Kafka accepts for an address.
var addressScheme = regexp.MustCompile(`\w+://`)

// resolveAddresses completes the listeners and determines the voters.
func (l *loader) resolveAddresses() (err error) {
	for _, key := range []string{"controller.quorum.voters", "controller.quorum.bootstrap.servers"} {
		if l.value(key) != "" {
			l.set(key, addressScheme.ReplaceAllString(l.value(key), ""))
		}
	}
	if l.result.Voters, err = config.ParsePeers(l.value("controller.quorum.voters")); err != nil {
		return l.invalid("controller.quorum.voters", err.Error(), "write id@host:port,...")
	}
	if len(l.result.Voters) > 1 && l.roles&config.RoleQuorum != 0 {
		// As in Kafka, a static voter that lost its volume comes back without an operator.
		l.setDefault("controller.quorum.auto.join.enable", "true")
	}
	if names := l.value("controller.listener.names"); names != "" {
		l.set("controller.listener.names", strings.ToUpper(names))
	}
	listeners, err := config.ParseListeners(l.value("listeners"))
	if err != nil {
		return l.invalid("listeners", err.Error(), "write NAME://host:port")
	}
	if len(listeners) == 0 && l.roles&config.RoleBroker != 0 {
		if listeners, err = l.defaultBrokerListeners(); err != nil {
			return err
		}
	}
	if l.roles&config.RoleQuorum != 0 {
		if listeners, err = l.addQuorumListener(listeners); err != nil {
			return err
		}
	}
	for i, listener := range listeners {
		if listener.IsWildcard() {
			listeners[i].Host = "" // 0.0.0.0 cannot be advertised; an empty host advertises the host name
		}
	}
	l.setListeners("listeners", listeners)
	l.separateAdminPorts()
	l.checkOwnVoter(listeners)
	return nil
}

// checkOwnVoter warns if this container does not serve the address that the voters list for it. A new quorum then waits
// for ever, because it needs all voters.
// It is no error, because a port mapping or another container of the pod can serve the address.
func (l *loader) checkOwnVoter(listeners []config.Listener) {
	id, err := strconv.ParseInt(l.value("node.id"), 10, 32)
	address, listed := l.result.Voters[int32(id)]
	if err != nil || !listed || config.IsLoopback(address) {
		return
	}
	const effect = "controller.quorum.voters lists this node at %s, but %s; a new quorum starts only when all voters respond"
	at := slices.IndexFunc(listeners, func(each config.Listener) bool { return each.Name == l.quorumListener() })
	switch {
	case at < 0:
	case l.roles&config.RoleQuorum == 0:
		l.warn(fmt.Sprintf(effect, address, "process.roles does not have controller"))
	case !strings.HasSuffix(address, fmt.Sprint(":", listeners[at].Port)):
		l.warn(fmt.Sprintf(effect, address, "listeners has "+listeners[at].String()))
	}
}

// separateAdminPorts gives each node its own loopback address for the admin ports, if it finds another container's
// quorum node on loopback.
// Such containers share a network, as with network_mode: host, so the default addresses would collide.
func (l *loader) separateAdminPorts() {
	id, err := strconv.ParseUint(l.value("node.id"), 10, 16)
	_, given := l.settings["admin.listeners"]
	alone := l.roles&config.RoleQuorum != 0 && len(l.result.Voters) == 1
	if err != nil || given || alone ||
		!slices.ContainsFunc(slices.Collect(maps.Values(l.result.Voters)), config.IsLoopback) {
		return
	}
	host := net.IPv4(127, 1, byte(id>>8), byte(id)).String()
	l.set("admin.listeners",
		map[config.Role]string{config.RoleQuorum: host + ":9644", config.RoleBroker: host +
			":9645", config.RoleBoth: host + ":9644," + host + ":9645"}[l.roles])
}

// listeners returns the value of listeners or advertised.listeners.
// It is empty if the value is invalid, which loadRoles reports.
func (l *loader) listeners(key string) []config.Listener {
	list, _ := config.ParseListeners(l.value(key))
	return list
}

func (l *loader) setListeners(key string, list []config.Listener) {
	var texts []string
	for _, listener := range list {
		texts = append(texts, listener.String())
	}
	if l.set(key, strings.Join(texts, ",")); texts == nil {
		delete(l.settings, key)
	}
}

// readQuorumListener returns the name of the quorum's listener.
func (l *loader) quorumListener() string {
	return append(config.SplitList(l.value("controller.listener.names")), "CONTROLLER")[0]
}

// protocol returns the security protocol of a listener. Without an entry in the map, that is its name.
func (l *loader) protocol(listener string) string {
	protocols, _ := config.ParseProtocols(l.value("listener.security.protocol.map")) // loadRoles reports an invalid map
	return cmp.Or(protocols[listener], listener)
}

// defaultBrokerListeners returns PLAINTEXT for clients on the host and INTERNAL for other containers. If
// advertised.listeners uses other names, or the variables were written for Apache's or Confluent's image, it binds the
// advertised ports as those do.
func (l *loader) defaultBrokerListeners() ([]config.Listener, error) {
	// Several brokers cannot share localhost:9092, so the brokers of a larger cluster advertise their host names. So do
	// Bitnami's image, and Debezium's, which gets only the voters.
	named := slices.ContainsFunc(slices.Collect(maps.Values(l.result.Voters)), func(address string) bool { return !config.IsLoopback(address) })
	if _, bitnami := l.environ.lookup("ALLOW_PLAINTEXT_LISTENER"); l.roles == config.RoleBoth && !named && !bitnami &&
		len(l.result.Voters) <= 1 && len(config.SplitList(l.value("controller.quorum.bootstrap.servers"))) <= 1 {
		l.setDefault("advertised.listeners", "PLAINTEXT://localhost:9092")
	}
	advertised, err := config.ParseListeners(l.value("advertised.listeners"))
	if err != nil {
		return nil, l.invalid("advertised.listeners", err.Error(), "write NAME://host:port")
	}
	// Kafka requires one of these two keys. With both roles it also requires listeners.
	forKafka := l.value("zookeeper.connect") != "" ||
		l.roles == config.RoleBroker && l.value("controller.listener.names") != ""
	if forKafka && l.settings["advertised.listeners"].Source.Name == "KAFKA_ADVERTISED_LISTENERS" {
		return onAllInterfaces(advertised), nil
	}
	if slices.ContainsFunc(advertised, func(a config.Listener) bool { return a.Name != "PLAINTEXT" && a.Name != "INTERNAL" }) {
		return onAllInterfaces(advertised), nil
	}
	// An added plaintext listener would bypass the protection of the other one.
	if len(advertised) == 1 && advertised[0].Name == "INTERNAL" &&
		!slices.Contains([]string{"INTERNAL", "PLAINTEXT"}, l.protocol("INTERNAL")) &&
		l.protocol("PLAINTEXT") == "PLAINTEXT" {
		return onAllInterfaces(advertised), nil
	}
	if protocols, err := config.ParseProtocols(l.value("listener.security.protocol.map")); err == nil &&
		protocols["INTERNAL"] == "" && cmp.Or(protocols["PLAINTEXT"], "PLAINTEXT") != "PLAINTEXT" {
		return nil, l.invalid("listener.security.protocol.map",
			"the default listener INTERNAL would have no protection", "set listeners, or add INTERNAL to the map")
	}
	l.defaultToPlaintext("INTERNAL")
	internal, external := config.Listener{Name: "INTERNAL", Port: 19092}, config.Listener{Name: "PLAINTEXT", Port: 9092}
	// Other containers connect without a port mapping, so INTERNAL must bind the port that it advertises.
	if i := slices.IndexFunc(advertised, func(a config.Listener) bool { return a.Name == internal.Name }); i >= 0 {
		internal.Port = advertised[i].Port
	}
	if internal.Port == external.Port {
		return onAllInterfaces(advertised), nil
	}
	return []config.Listener{internal, external}, nil
}

// onAllInterfaces clears the host of each listener.
func onAllInterfaces(listeners []config.Listener) []config.Listener {
	for i := range listeners {
		listeners[i].Host = ""
	}
	return listeners
}

// defaultToPlaintext adds a listener to the user's protocol map. The user's own entry comes later and wins.
func (l *loader) defaultToPlaintext(name string) {
	if protocols := l.value("listener.security.protocol.map"); protocols != "" {
		l.set("listener.security.protocol.map", name+":PLAINTEXT,"+protocols)
	}
}

// addQuorumListener adds the quorum's listener if it is missing.
// A node that has no peers configured becomes the only voter.
func (l *loader) addQuorumListener(listeners []config.Listener) ([]config.Listener, error) {
	id, err := strconv.ParseInt(l.value("node.id"), 10, 32)
	if err != nil {
		return nil, l.invalid("node.id", "want a number", "correct node.id")
	}
	voters, servers := l.result.Voters, config.SplitList(l.value("controller.quorum.bootstrap.servers"))
	if len(voters) == 0 && len(servers) == 1 && l.isOwnAddress(servers[0]) {
		voters[int32(id)] = servers[0]
	}
	address, isVoter := voters[int32(id)]
	if len(voters) > 0 && !isVoter {
		return nil, l.invalid("controller.quorum.voters",
			fmt.Sprintf("node %d has the controller role but is not listed", id),
			"correct node.id, or set process.roles=broker")
	}
	standalone := len(voters) == 0 && len(servers) == 0

	l.setDefault("controller.listener.names", "CONTROLLER")
	name := l.quorumListener()
	if _, hasProtocol := config.ProtocolIDs[l.protocol(name)]; !hasProtocol {
		l.defaultToPlaintext(name)
	}
	at := slices.IndexFunc(listeners, func(listener config.Listener) bool { return listener.Name == name })
	if at < 0 {
		added, err := config.ParseListener(name + "://" + cmp.Or(address, ":9093"))
		if err != nil {
			return nil, l.invalid("controller.listener.names", err.Error(), "add the controller's listener to listeners")
		}
		added.Host = ""
		if standalone && l.roles == config.RoleBoth {
			// The port has no authentication, and only this container needs it.
			added.Host, added.Port = "127.0.0.1", unusedPort(listeners, added.Port)
		}
		at, listeners = len(listeners), append(listeners, added)
	}
	if standalone {
		voters[int32(id)] = localAddress(listeners[at])
		l.set("controller.quorum.bootstrap.servers", voters[int32(id)])
		l.setDefault("group.initial.rebalance.delay.ms", "0")
	}
	return listeners, nil
}

// isOwnAddress reports whether address is on loopback, has this container's host name with or without a domain, or has
// the short name that it advertises or binds outside Kubernetes. It does not use DNS: the name of a Service can resolve
// to each of several nodes in turn, and each of them would then create its own cluster.
func (l *loader) isOwnAddress(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false // loadRoles reports the invalid address
	}
	_, inPod := l.environ.lookup("KUBERNETES_SERVICE_HOST")
	advertises := slices.ContainsFunc(append(l.listeners("advertised.listeners"), l.listeners("listeners")...),
		func(a config.Listener) bool { return a.Host == host })
	if config.IsLoopback(address) || advertises && !inPod && !strings.Contains(host, ".") {
		return true
	}
	name, err := os.ReadFile(filepath.Join(l.root, "proc/sys/kernel/hostname"))
	if err != nil {
		l.warn(fmt.Sprintf("could not read the host name: %v", err))
		return false
	}
	return strings.HasPrefix(host+".", strings.TrimSpace(string(name))+".")
}

// unusedPort returns the first port, starting at port, that no listener has.
func unusedPort(listeners []config.Listener, port uint16) uint16 {
	for slices.ContainsFunc(listeners, func(l config.Listener) bool { return l.Port == port }) {
		port++
	}
	return port
}

// localAddress returns the address at which this container reaches its own listener.
func localAddress(l config.Listener) string {
	if l.IsWildcard() {
		return net.JoinHostPort("127.0.0.1", strconv.Itoa(int(l.Port)))
	}
	return l.Address()
}
