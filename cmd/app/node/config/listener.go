package config

import (
	"fmt"
	"net"
	"strconv"
	"strings"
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
