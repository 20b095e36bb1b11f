package fsm

import (
	"fmt"
	"net/netip"
	"strings"
)

// The keys of quotas, as in Kafka's QuotaConfig.
const (
	// ProducerByteRate and ConsumerByteRate are bytes per second on each broker (KIP-13).
	ProducerByteRate = "producer_byte_rate"
	ConsumerByteRate = "consumer_byte_rate"
	// RequestPercentage is a share of one thread's time on each broker. 200 means two threads (KIP-124).
	RequestPercentage = "request_percentage"
	// ControllerMutationRate is partitions created or deleted per second (KIP-599).
	ControllerMutationRate = "controller_mutation_rate"
	// ConnectionCreationRate is new connections per second from one IP address to each broker (KIP-612).
	ConnectionCreationRate = "connection_creation_rate"
)

// ClientQuota returns the quota that applies to a client. Its Value is 0 if there is none.
//
// The result's Entity names the clients that share the quota, so it never has a default part. For example, a quota for
// the default user gives "user alice" for alice and "user bob" for bob.
//
// Precedence is as in Kafka's DefaultQuotaCallback: the named user, the default user, then no user. Within each: the
// named client id, the default client id, then no client id.
func (img *Image) ClientQuota(user, clientID, key string) Quota {
	if img.quotas.Len() == 0 {
		return Quota{}
	}
	for _, u := range matchingParts(user) {
		for _, c := range matchingParts(clientID) {
			if value, ok := img.Quota(QuotaEntity{User: u, ClientID: c}, key); ok {
				return Quota{Entity: QuotaEntity{User: u.resolve(user), ClientID: c.resolve(clientID)}, Key: key, Value: value}
			}
		}
	}
	return Quota{}
}

// matchingParts returns the parts that match a name, in order of precedence.
func matchingParts(name string) [3]QuotaPart {
	return [3]QuotaPart{{Given: true, Name: name}, {Given: true, Default: true}, {}}
}

// resolve replaces a default part with name.
func (p QuotaPart) resolve(name string) QuotaPart {
	if p.Default {
		return QuotaPart{Given: true, Name: name}
	}
	return p
}

// ConnectionQuota is like ClientQuota, for the connection_creation_rate of an IP address.
func (img *Image) ConnectionQuota(address netip.Addr) Quota {
	if img.quotas.Len() == 0 || !address.IsValid() {
		return Quota{}
	}
	names := QuotaAddressNames(address)
	own := QuotaPart{Given: true, Name: names[0]}
	for _, ip := range []QuotaPart{own, {Given: true, Name: names[len(names)-1]}, {Given: true, Default: true}} {
		if value, ok := img.Quota(QuotaEntity{IP: ip}, ConnectionCreationRate); ok {
			return Quota{Entity: QuotaEntity{IP: own}, Key: ConnectionCreationRate, Value: value}
		}
	}
	return Quota{}
}

// QuotaAddressNames returns the spellings under which ConnectionQuota finds an address. IPv6 has two: the short one of
// RFC 5952 ("::1"), and the one that Java prints ("0:0:0:0:0:0:0:1").
func QuotaAddressNames(address netip.Addr) []string {
	if address = address.Unmap().WithZone(""); !address.Is6() {
		return []string{address.String()}
	}
	bytes, groups := address.As16(), make([]string, 8)
	for i := range groups {
		groups[i] = fmt.Sprintf("%x", int(bytes[2*i])<<8|int(bytes[2*i+1]))
	}
	return []string{address.String(), strings.Join(groups, ":")}
}
