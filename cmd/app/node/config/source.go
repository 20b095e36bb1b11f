package config

import (
	"fmt"
	"net"
	"strings"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
)

// LoadSource reads how to reach the cluster that a mirror copies. The file has Kafka's client keys: bootstrap.servers,
// and those of [LoadClient].
func LoadSource(path string) (s source.Settings, _ error) {
	values, err := ReadProperties(path)
	if err != nil {
		return s, err
	}
	for address := range strings.SplitSeq(values["bootstrap.servers"], ",") {
		if _, rest, found := strings.Cut(address, "://"); found { // Java ignores a listener's name
			address = rest
		}
		address = strings.TrimSpace(address)
		if _, _, err := net.SplitHostPort(address); err != nil {
			return s, fmt.Errorf("%s: bootstrap.servers has %q, want a list of host:port", path, address)
		}
		s.Bootstrap = append(s.Bootstrap, address)
	}
	client, err := ClientOf(path, values, nil)
	if err != nil {
		return s, fmt.Errorf("%s: %w", path, err)
	}
	s.TLS, s.SASL = client.BrokerTLS, client.SASL
	return s, nil
}
