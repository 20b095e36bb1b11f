package fsm

import (
	"net/netip"
	"slices"
	"strings"
)

// SharedAddress returns an address that two processes both advertise. Host names are not resolved.
//
// A loopback address counts only if one of the processes has no other kind. For example, brokers in containers often
// advertise localhost:9092 for local tools, in addition to an address of their own.
func SharedAddress(a, b []Listener) (address string, shared bool) {
	for _, x := range a {
		same := func(y Listener) bool { return x.Port == y.Port && canonicalHost(x.Host) == canonicalHost(y.Host) }
		if !slices.ContainsFunc(b, same) {
			continue
		}
		if isRoutable(x) || !slices.ContainsFunc(a, isRoutable) || !slices.ContainsFunc(b, isRoutable) {
			return x.Address(), true
		}
	}
	return "", false
}

// AddressRival returns another unfenced broker that advertises one of b's addresses, or nil.
func (img *Image) AddressRival(b *Broker) (rival *Broker, address string) {
	for other := range img.Brokers() {
		if other.ID == b.ID || other.Fenced {
			continue
		}
		if address, shared := SharedAddress(b.Listeners, other.Listeners); shared {
			return other, address
		}
	}
	return nil, ""
}

func isRoutable(l Listener) bool {
	ip, err := netip.ParseAddr(canonicalHost(l.Host))
	return err != nil || !ip.IsLoopback()
}

// canonicalHost maps the different spellings of a host to one.
func canonicalHost(host string) string {
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if host == "localhost" {
		return "127.0.0.1"
	}
	if !strings.Contains(host, ":") {
		return host
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.Unmap().String()
	}
	return host
}
