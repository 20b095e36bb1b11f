package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Listener is a named address in Kafka's format, NAME://host:port.
type Listener struct {
	// Name of the listener, in upper case: PLAINTEXT, CONTROLLER, INTERNAL, ….
	Name string
	// Host to bind or to advertise; empty means every interface.
	Host string
	// Port 0 lets the system choose a port. In an advertised listener, 0 stands for the port that was bound.
	Port uint16
	// Protocol is the security protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
	Protocol string
	// Guessed is set if no host was configured, and Host is this machine's name instead.
	Guessed bool
}

// ProtocolIDs has the ids of Kafka's SecurityProtocol enum.
var ProtocolIDs = map[string]int32{"PLAINTEXT": 0, "SSL": 1, "SASL_PLAINTEXT": 2, "SASL_SSL": 3}

// Address returns host:port.
func (l Listener) Address() string {
	return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
}

// String returns NAME://host:port.
func (l Listener) String() string { return l.Name + "://" + l.Address() }

// ProtocolID returns Kafka's id of the security protocol.
func (l Listener) ProtocolID() int32 { return ProtocolIDs[l.Protocol] }

// IsWildcard reports whether the listener binds every interface.
func (l Listener) IsWildcard() bool {
	ip := net.ParseIP(l.Host)
	return l.Host == "" || ip != nil && ip.IsUnspecified()
}

// ParseListeners parses a comma-separated list of NAME://host:port with unique names. It leaves Protocol empty, because
// that comes from listener.security.protocol.map.
func ParseListeners(s string) ([]Listener, error) {
	var list []Listener
	for _, item := range SplitList(s) {
		l, err := ParseListener(item)
		if err != nil {
			return nil, err
		}
		for _, other := range list {
			if other.Name == l.Name {
				return nil, fmt.Errorf("listener %s is given twice", l.Name)
			}
		}
		list = append(list, l)
	}
	return list, nil
}

// ParseListener parses NAME://host:port.
func ParseListener(item string) (Listener, error) {
	name, address, found := strings.Cut(item, "://")
	if !found || name == "" {
		return Listener{}, fmt.Errorf("listener %q is not NAME://host:port", item)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return Listener{}, fmt.Errorf("listener %q: %w", item, err)
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return Listener{}, fmt.Errorf("listener %q: port %q is not a number from 0 to 65535", item, port)
	}
	return Listener{Name: strings.ToUpper(name), Host: host, Port: uint16(n)}, nil
}

// ParseProtocols reads listener.security.protocol.map.
func ParseProtocols(s string) (map[string]string, error) {
	protocols := make(map[string]string)
	for _, item := range SplitList(s) {
		name, protocol, found := strings.Cut(item, ":")
		name, protocol = strings.ToUpper(strings.TrimSpace(name)), strings.ToUpper(strings.TrimSpace(protocol))
		if _, known := ProtocolIDs[protocol]; !found || name == "" || !known {
			return nil, fmt.Errorf("%q is not NAME:PROTOCOL", item)
		}
		protocols[name] = protocol
	}
	return protocols, nil
}

// ListenerSecurity holds the TLS and SASL settings of a broker's listener.
type ListenerSecurity struct {
	// TLS and SASL are nil unless the listener's protocol has them.
	TLS  *tlsfiles.Config
	SASL *sasl.Config
	// SessionMax is connections.max.reauth.ms for each mechanism.
	SessionMax map[string]time.Duration
	// FailureDelay delays the response to a failed login.
	FailureDelay time.Duration
	// SASLBytesMax caps the requests before and during a login.
	SASLBytesMax int32
	// Exposed is set if the listener has no TLS and other hosts can reach it.
	Exposed bool
}

// requiresCertificate reports whether every client must present a certificate.
func (s ListenerSecurity) requiresCertificate() bool {
	return s.TLS != nil && s.TLS.ClientAuth == tls.RequireAndVerifyClientCert
}

// interBroker returns the name of the listener for replication.
func (v *Values) interBroker(listeners []Listener) (string, error) {
	const nameKey, protocolKey = "inter.broker.listener.name", "security.inter.broker.protocol"
	name, protocol := strings.ToUpper(v.text(nameKey)), strings.ToUpper(v.text(protocolKey))
	wanted := cmp.Or(name, protocol, "PLAINTEXT") // Kafka's rule
	i := slices.IndexFunc(listeners, func(l Listener) bool { return l.Name == wanted })
	switch {
	case name != "" && i < 0:
		return "", v.problem(nameKey, "use a name that appears in listeners", "no such listener")
	case i < 0, name == "" && wanted == "PLAINTEXT" && listeners[0].Protocol == wanted:
		i = 0
	}
	if l := listeners[i]; protocol != "" && l.Protocol != protocol {
		return "", v.problem(protocolKey, "remove the key, and set "+nameKey+" to a listener that uses "+protocol,
			"brokers would replicate over listener %s, which uses %s", l.Name, l.Protocol)
	}
	return listeners[i].Name, nil
}

// acceptsFollowers reports whether other brokers may replicate over a listener.
func (b *Broker) acceptsFollowers(l Listener) bool {
	return l.Name == b.InterBroker || slices.Contains(b.FollowerListeners, l.Name)
}

// readSecurity reads the TLS and SASL settings of all listeners.
func (b *Broker) readSecurity(v *Values) error {
	for _, l := range b.Listeners {
		s, err := v.listenerSecurity(l)
		if err != nil {
			return err
		}
		if l.Name == b.InterBroker && s.TLS != nil {
			s.TLS.BetweenNodes = true
		}
		if l.Name == b.InterBroker && s.SASL != nil {
			if b.InterBrokerSASL, err = v.interBrokerLogin(l.Name, s.SASL); err != nil {
				return err
			}
		}
		if b.acceptsFollowers(l) && v.word("node.identity") == "certificate" &&
			(s.TLS == nil || s.TLS.ClientAuth == tls.NoClientCert) {
			return v.problem("node.identity", "give the listener TLS, and set "+ScopedKey(l.Name, "ssl.client.auth")+"=required",
				"brokers replicate over listener %s, which does not ask for certificates", l.Name)
		}
		b.Security = append(b.Security, s)
	}
	usesTLS := b.ControllerTLS != nil ||
		slices.ContainsFunc(b.Security, func(s ListenerSecurity) bool { return s.TLS != nil })
	if !usesTLS && v.word("ssl.client.auth") != "none" && v.word(UnenforcedKey) != "accept" {
		return v.problem("ssl.client.auth",
			"remove the key, or map a listener to SSL in listener.security.protocol.map", "no listener has TLS")
	}
	return v.checkAuthenticationScopes(b.Listeners)
}

func (v *Values) listenerSecurity(l Listener) (s ListenerSecurity, err error) {
	usesTLS, usesSASL := strings.HasSuffix(l.Protocol, "SSL"), strings.HasPrefix(l.Protocol, "SASL")
	s.Exposed = !usesTLS && !IsLoopback(l.Address())
	clientAuth := v.forListener(l.Name, "ssl.client.auth")
	ownClientAuth := strings.HasPrefix(clientAuth, ListenerPrefix)
	if usesTLS {
		settings, err := v.tls(l.Name)
		if err != nil {
			return s, err
		}
		if usesSASL && !ownClientAuth { // KIP-684
			settings.ClientAuth = tls.NoClientCert
		}
		s.TLS = &settings
	} else if ownClientAuth && v.word(clientAuth) != "none" {
		return s, v.problem(clientAuth, "remove the key, or map the listener to SSL in listener.security.protocol.map",
			"listener %s has no TLS", l.Name)
	}
	if usesSASL {
		err = v.readSASL(l.Name, &s)
	}
	return s, err
}

// ScopedKey returns Kafka's spelling of a key with a listener prefix.
func ScopedKey(scope, key string) string { return ListenerPrefix + strings.ToLower(scope) + "." + key }

// SecurityWarnings describes what the listeners leave unprotected against other hosts.
func (b *Broker) SecurityWarnings() (warnings []string) {
	var open, unauthorized []string
	for i, l := range b.Listeners {
		s := b.Security[i]
		if s.SASL != nil && s.SASL.OAuth.KeysURL != nil && s.SASL.OAuth.KeysURL.Scheme == "http" {
			warnings = append(warnings, fmt.Sprintf("listener %s fetches its OAUTHBEARER keys without TLS: an attacker on the network can log in as any user; use an https URL", l.Name))
		}
		switch {
		case IsLoopback(l.Address()):
			continue
		case s.SASL == nil && !s.requiresCertificate():
			open = append(open, l.Name)
		case !b.Access.Enabled:
			unauthorized = append(unauthorized, l.Name)
		}
		if s.Exposed && s.SASL != nil {
			visible := "records"
			if slices.Contains(s.SASL.Mechanisms, sasl.Plain) || slices.Contains(s.SASL.Mechanisms, sasl.OAuthBearer) {
				visible = "passwords, tokens and records"
			}
			warnings = append(warnings,
				fmt.Sprintf("listener %s has no TLS: %s are readable on the network; use SASL_SSL", l.Name, visible))
		}
	}
	risk := "can read, write and delete all data"
	if b.Access.Enabled {
		risk = "has the rights of User:ANONYMOUS"
	}
	if open != nil {
		warnings = append(warnings,
			fmt.Sprintf("clients of listener %s are not authenticated: every host that reaches it %s; see docs/operate/security.md",
				strings.Join(open, ", "), risk))
	}
	if unauthorized != nil {
		warnings = append(warnings, fmt.Sprintf("every user of listener %s may do everything; set authorizer.class.name=%s to check ACLs",
			strings.Join(unauthorized, ", "), standardAuthorizer))
	}
	return warnings
}
