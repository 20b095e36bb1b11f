package config

import (
	"context"
	"fmt"
	"net"
	"slices"
)

// LookupFunc resolves a host name, like [net.Resolver.LookupHost].
type LookupFunc func(ctx context.Context, host string) ([]string, error)

// CheckAddresses returns a warning for each advertised address that clients or other brokers probably cannot use.
// None of them is an error, because other machines may use different DNS records or a proxy.
func (b *Broker) CheckAddresses(ctx context.Context, lookup LookupFunc) []string {
	var warnings []string
	for i, l := range b.Advertised {
		var peers []string
		if l.Name == b.InterBroker {
			peers = b.BootstrapServers
		}
		warnings = append(warnings, lookup.checkAdvertised(ctx, b.Listeners[i], l, peers)...)
	}
	return warnings
}

// CheckAddresses returns a warning if other nodes probably cannot use the advertised address.
func (q *Quorum) CheckAddresses(ctx context.Context, lookup LookupFunc) []string {
	if q.Advertised.Guessed {
		return nil // a quorum node replaces a guessed name that does not work
	}
	return lookup.checkAdvertised(ctx, q.Listener, q.Advertised, q.BootstrapServers)
}

// checkAdvertised checks one listener. The peers show whether the cluster spans several machines.
func (lookup LookupFunc) checkAdvertised(ctx context.Context, bound, advertised Listener, peers []string) []string {
	warn := func(problem string) []string {
		return []string{fmt.Sprintf("advertised listener %s %s", advertised, problem)}
	}
	local, err := lookup.isLoopback(ctx, advertised.Address())
	switch {
	case err != nil:
		return warn(fmt.Sprintf(
			"does not resolve on this machine (%v); set advertised.listeners to a name that clients can resolve", err))
	case !local && IsLoopback(bound.Address()):
		return warn(fmt.Sprintf("is unreachable, because the process listens only on %s; set listeners=%s://:%d",
			bound.Address(), bound.Name, bound.Port))
	case !IsLoopback(advertised.Address()):
		// Debian maps the machine's own name to 127.0.1.1, so only a literal loopback address counts below.
		return nil
	}
	for _, peer := range peers {
		local, err := lookup.isLoopback(ctx, peer)
		if err != nil || !local { // a name may resolve only where the node will run
			return warn(fmt.Sprintf("works only on this machine, but the quorum is at %s; set listeners and advertised.listeners to an address that other machines can reach", peer))
		}
	}
	return nil
}

// isLoopback reports whether host:port resolves to a loopback address.
func (lookup LookupFunc) isLoopback(ctx context.Context, address string) (bool, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil || IsLoopback(address) {
		return err == nil, err
	}
	ips, err := lookup(ctx, host)
	return slices.ContainsFunc(ips, func(ip string) bool { return net.ParseIP(ip).IsLoopback() }), err
}
