package env

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// bitnamiFile returns the path of a file in one of Bitnami's configuration directories, or "" if it is in neither.
func (l *loader) bitnamiFile(name string) string {
	for _, dir := range []string{"/bitnami/kafka/config", "/opt/bitnami/kafka/config"} {
		if pathExists(l.root, dir, name) {
			return filepath.Join(l.root, dir, name)
		}
	}
	return ""
}

// resolveCertificates translates Bitnami's certificate directory and its KAFKA_TLS_* variables.
func (l *loader) resolveCertificates() error {
	listeners := append(l.listeners("listeners"), config.Listener{Name: l.quorumListener()})
	listeners = slices.DeleteFunc(listeners, func(each config.Listener) bool { return !strings.HasSuffix(l.protocol(each.Name), "SSL") })
	if len(listeners) == 0 && !strings.EqualFold(l.value("tls.client.auth"), "required") {
		return nil
	}
	rename := func(from, to string) {
		if s, ok := l.settings[from]; ok && l.take(from) != "" && l.value(to) == "" {
			l.put(config.Setting{Key: to, Value: s.Value, Source: s.Source})
		}
	}
	rename("tls.client.auth", "ssl.client.auth")
	for _, listener := range listeners {
		rename(config.FoldKey("tls."+listener.Name+".client.auth"),
			config.FoldKey(config.ScopedKey(listener.Name, "ssl.client.auth")))
	}
	for name := range l.settings {
		if scriptKeys.MatchString(name) && strings.HasSuffix(name, ".client.auth") &&
			!strings.EqualFold(l.value(name), "none") {
			return l.invalid(name, "no listener with TLS has this name",
				"write KAFKA_TLS_LISTENER_CLIENT_AUTH with a name from listeners, or remove the variable")
		}
	}
	// fill sets a key unless the same store is configured in another form.
	fill := func(key, value string) {
		if value != "" && !slices.ContainsFunc(tlsfiles.Alternatives(key), func(other string) bool { return l.value(other) != "" }) {
			l.setDefault(key, value)
		}
	}
	extension := strings.ToLower(cmp.Or(l.take("tls.type"), "jks"))
	keystore := l.bitnamiFile("certs/kafka.keystore." + extension)
	fill("ssl.truststore.location",
		cmp.Or(l.take("tls.truststore.file"), l.bitnamiFile("certs/kafka.truststore."+extension)))
	password := l.take("certificate.password")
	fill("ssl.key.password", password)
	if extension == "pem" {
		fill("tls.cert.file", keystore)
		fill("tls.key.file", l.bitnamiFile("certs/kafka.keystore.key"))
	} else {
		fill("ssl.keystore.location", keystore)
		fill("ssl.keystore.password", password)
		fill("ssl.truststore.password", password)
	}
	if keystore != "" {
		l.setDefault("ssl.client.auth", "required") // Bitnami's default
	}
	return nil
}

// resolveQuorumPort handles a protection that the quorum port cannot give. If only this container uses the port,
// loopback protects it instead.
func (l *loader) resolveQuorumPort() error {
	const mapKey = "listener.security.protocol.map"
	name := l.quorumListener()
	alone := l.roles == config.RoleBoth && len(l.result.Voters) == 1 && l.value("controller.tls") == ""
	var reason string
	switch protocol := l.protocol(name); {
	case strings.HasPrefix(protocol, "SASL_") && !alone:
		return l.invalid(mapKey, "the quorum port does not support SASL, and other containers must reach it", fmt.Sprintf(
			"on all nodes, write %[1]s:SSL and use the certificates of `skiff pki create`, or write %[1]s:PLAINTEXT on a network that you trust", name))
	case strings.HasPrefix(protocol, "SASL_"):
		reason = "it does not support SASL"
	case protocol == "SSL" && alone && l.value("ssl.keystore.location") != "" && l.value("node.identity") == "":
		reason = l.certificateProblem()
	}
	if reason == "" {
		return nil
	}
	listeners := l.listeners("listeners")
	own := &listeners[slices.IndexFunc(listeners, func(each config.Listener) bool { return each.Name == name })]
	own.Host = "127.0.0.1"
	l.setListeners("listeners", listeners)
	if advertised := l.listeners("advertised.listeners"); advertised != nil {
		l.setListeners("advertised.listeners", slices.DeleteFunc(advertised, func(each config.Listener) bool { return each.Name == name }))
	}
	for id := range l.result.Voters {
		l.result.Voters[id] = own.Address()
		l.set("controller.quorum.voters", strconv.Itoa(int(id))+"@"+own.Address())
	}
	l.set("controller.quorum.bootstrap.servers", own.Address())
	l.set(mapKey, l.value(mapKey)+","+name+":PLAINTEXT") // the last entry wins
	maps.DeleteFunc(l.settings, func(key string, _ config.Setting) bool { return l.scopeOf(key) == name })
	l.warn(fmt.Sprintf("the quorum port listens only on %s and without authentication, because %s; other containers cannot join this cluster", own.Address(), reason))
	return nil
}

// scopeOf returns the listener that a key applies to, or "".
// The longest name counts, because CONTROLLER is a prefix of CONTROLLER_2.
func (l *loader) scopeOf(key string) (scope string) {
	for _, listener := range l.listeners("listeners") {
		if strings.HasPrefix(key, config.FoldKey(config.ScopedKey(listener.Name, ""))) && len(listener.Name) > len(scope) {
			scope = listener.Name
		}
	}
	return scope
}

// certificateProblem returns why the quorum would refuse the keystore of this node, or "". Kafka accepts every
// certificate of a trusted CA, but Skiff requires a node's name or a super user.
// Other errors are left to the start of the node.
func (l *loader) certificateProblem() string {
	in := l.input(config.RoleQuorum)
	in.Flags = slices.DeleteFunc(in.Flags, func(s config.Setting) bool { _, known := config.LookupKey(s.Key); return !known })
	q, err := config.LoadQuorum(in)
	if err != nil {
		return ""
	}
	q.ControllerTLS.BetweenNodes = false
	store, err := tlsfiles.Open(*q.ControllerTLS, nil)
	if err == nil && store.CheckSelf(principal.Controller, q.NodeID) != nil {
		return "the certificate names neither this node nor a super user"
	}
	return ""
}
