package doctor

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/principal"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// certificateProblem returns a problem if this command rejects the certificate of the listener that it would use.
func (b *probedBroker) certificateProblem() *Finding {
	if len(b.probes) > 0 && !slices.ContainsFunc(b.probes, func(p listenerProbe) bool { return p.own }) {
		return nil // the credentials are for no listener of this broker
	}
	return certificateProblem("this command", b.name(), client.DialFailureOf(b.dialError), fmt.Sprint(b.dialError))
}

// firstExpiry returns the listener whose certificate expires first, or "".
func (b *probedBroker) firstExpiry() (listener string, expires time.Time) {
	add := func(name string, at time.Time) {
		if at.UnixMilli() > 0 && (listener == "" || at.Before(expires)) {
			listener, expires = name, at
		}
	}
	for _, c := range b.current().GetCertificates() {
		add(c.GetListener(), time.UnixMilli(c.GetExpiresMs()))
	}
	for _, p := range b.probes {
		add(p.Name, p.expires)
	}
	return listener, expires
}

// expiredCertificate needs no connection. Open connections hide the expiry until a client or a follower reconnects.
func (b *probedBroker) expiredCertificate(now time.Time) *Finding {
	listener, expires := b.firstExpiry()
	if listener == "" || expires.After(now) {
		return nil
	}
	return expiredProblem(b.name(), listener, expires)
}

func expiredProblem(holder, listener string, expires time.Time) *Finding {
	p := finding.New(finding.Certificate,
		next("check the clocks; then run `skiff pki renew` and install the new files for %s", holder),
		"the certificate of %s on listener %s expired at %s", holder, listener, expires.UTC().Format(time.RFC3339))
	p.Level = finding.LevelFailure
	return p
}

// unusableCertificate returns a problem if its certificate keeps a broker from the quorum, so that it cannot report the
// cause.
func (s *brokerSurvey) unusableCertificate(b *probedBroker) *Finding {
	if !b.Fenced && !b.silent && b.localFix.Fix == "" || b.HeldFenced() {
		return nil
	}
	if name := s.deniedName(b); name != "" {
		return finding.New(finding.Certificate,
			next("`skiff pki denied` shows why; give the broker a certificate that is not denied, or run `skiff pki allow %s`; if it is gone for good, run `skiff broker unregister %d`", name, b.ID),
			"the certificate of %s is denied as %s", b.name(), name)
	}
	return b.stoppedWithBadCertificate(s.now)
}

// deniedName returns the name under which the metadata denies the broker's certificate, or "".
func (s *brokerSurvey) deniedName(b *probedBroker) string {
	name := principal.Node{Cluster: s.cluster, Role: principal.Broker, ID: b.ID}.String()
	if d, denied := s.image.Denial(name); denied && d.SuccessorKey == "" {
		return name
	}
	list := access.DenyList(s.image)
	for _, p := range b.probes {
		if name, denied := list.Covers(p.holder); denied {
			return name
		}
	}
	return ""
}

// stoppedWithBadCertificate returns a problem if the last report of a stopped broker has an invalid certificate. It may
// not start again with that one.
func (b *probedBroker) stoppedWithBadCertificate(now time.Time) *Finding {
	if client.DialFailureOf(b.dialError) != quorumv1.DialFailure_DIAL_FAILURE_REFUSED || b.health.GetExitError() != "" {
		return nil
	}
	for _, c := range b.health.GetCertificates() {
		trouble := c.GetReloadError()
		if expires := time.UnixMilli(c.GetExpiresMs()); trouble == "" && c.GetExpiresMs() > 0 && expires.Before(now) {
			trouble = "the certificate expired at " + expires.UTC().Format(time.RFC3339)
		}
		if trouble != "" {
			return finding.New(finding.Certificate,
				next("install a valid certificate of the cluster's CA, then %s", b.startFix()),
				"%s is down, and last reported invalid certificate files for listener %s: %s", b.name(), c.GetListener(), trouble)
		}
	}
	return nil
}

// listenerProblem returns a problem if clients cannot use a listener of a running broker.
//
// A failed probe alone does not prove that, because administrators often cannot reach the clients' network or do not
// trust its CA. It counts if the same listener works on other brokers, or if the command was given its address.
func (s *brokerSurvey) listenerProblem(b *probedBroker) *Finding {
	if !b.Active() {
		return nil
	}
	for _, p := range b.probes {
		if p.dropped() && b.connectionRefusal() != nil {
			continue // the broker reports the cause
		}
		if errors.Is(p.err, errOtherBroker) && (s.worksElsewhere(p.Name) || s.isClientListener(p.Name)) {
			return finding.New(finding.Address,
				next("check its advertised.listeners, and where DNS or a proxy sends that address; each broker needs its own"),
				"%s advertises %s for listener %s, but %v", b.name(), p.Address(), p.Name, p.err)
		}
		if p.smallOnly {
			return finding.New(finding.Address,
				next("check the MTU, the packet loss and the bandwidth between this machine and %s", p.Address()),
				"listener %s of %s responds to a small request, but not to one of %d bytes: %v",
				p.Name, b.name(), probeBytes, p.err)
		}
		if p.err == nil || !s.worksElsewhere(p.Name) && (p.rejectsClient() || !s.isClientListener(p.Name)) {
			continue
		}
		return cmp.Or(certificateProblem("this command",
			b.name(), client.DialFailureOf(p.err), fmt.Sprintf("listener %s at %s: %v", p.Name, p.Address(), p.err)),
			finding.New(finding.Address, next("check %s, and advertised.listeners of %s",
				networkChecks(p.Address(), client.DialFailureOf(p.err), p.connected), b.name()),
				"%s runs, but clients on this machine cannot reach its listener %s at %s: %v",
				b.name(), p.Name, p.Address(), p.err))
	}
	return nil
}

// mixedProtocols returns a problem if a listener of a broker has another security protocol than on most brokers. A
// client uses one protocol for all of them.
// The listener may be in the middle of a rolling change, but clients fail then too.
func (s *brokerSurvey) mixedProtocols(b *probedBroker) *Finding {
	for _, l := range b.Listeners {
		with := map[int32][]int32{}
		for _, other := range s.brokers {
			i := slices.IndexFunc(other.Listeners, func(o fsm.Listener) bool { return o.Name == l.Name })
			if i >= 0 && other.Active() {
				with[other.Listeners[i].SecurityProtocol] = append(with[other.Listeners[i].SecurityProtocol], other.ID)
			}
		}
		for _, protocol := range slices.Sorted(maps.Keys(with)) {
			if b.Active() && protocol != l.SecurityProtocol && len(with[protocol]) >= len(with[l.SecurityProtocol]) {
				return finding.New(finding.Address, next("give that listener one protocol in listener.security.protocol.map of all brokers, and restart those that you change"),
					"listener %s uses %s on %s, but %s on the brokers %s",
					l.Name, protocolNames[l.SecurityProtocol], b.name(), protocolNames[protocol], inspect.IDs(with[protocol]))
			}
		}
	}
	return nil
}

// networkChecks lists only what can explain a failed connection. For example, DNS cannot if the address has no name.
func networkChecks(address string, failure quorumv1.DialFailure, connected bool) string {
	checks := "the firewall, the route and the bandwidth to " + address
	switch {
	case failure == quorumv1.DialFailure_DIAL_FAILURE_TLS_UNSUPPORTED:
		return "the security protocol, ssl.enabled.protocols and ssl.cipher.suites of " + address
	case certificateProblem("", "", failure, "") != nil:
		return "the host names and the dates in the certificate of " + address + ", and that the truststore has its CA"
	case connected:
		return "the load of that broker, and the bandwidth, the MTU, the packet loss and any firewall or proxy on the way to " + address
	case failure == quorumv1.DialFailure_DIAL_FAILURE_REFUSED:
		checks = "the listening address and the firewall of " + address
	}
	if _, err := netip.ParseAddrPort(address); err != nil {
		return "DNS, " + checks
	}
	return checks
}

// worksElsewhere reports whether this machine can use a listener on some brokers. A single broker on this machine does
// not count: that connection passes no firewall.
func (s *brokerSurvey) worksElsewhere(listener string) bool {
	local := ""
	for _, b := range s.brokers {
		for _, p := range b.probes {
			if p.Name != listener || p.err != nil {
				continue
			}
			if !p.local || local != "" && local != p.Address() {
				return true
			}
			local = p.Address()
		}
	}
	return false
}

// isClientListener reports whether the command was given an address of a listener, or would use it after a bootstrap
// through another address.
func (s *brokerSurvey) isClientListener(listener string) bool {
	return len(s.clientAddresses) > 0 && slices.ContainsFunc(s.brokers, func(b *probedBroker) bool {
		return slices.ContainsFunc(b.probes, func(p listenerProbe) bool {
			return p.Name == listener && (p.own || slices.Contains(s.clientAddresses, p.Address()))
		})
	})
}

// NodeNames returns the node names in a quorum node's certificate. status may be nil.
func NodeNames(status *quorumv1.StatusResponse) []principal.Node {
	certificate, err := x509.ParseCertificate(status.GetTls().GetCertificate())
	if err != nil {
		return nil
	}
	nodes, _ := principal.NodesOf(certificate) // the handshake has checked the names
	return nodes
}
