package quorum

import (
	"net"
	"strconv"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// advertised returns the verified address, or else the first candidate.
func (p *peers) advertised() string {
	if address := p.address.Load(); address != nil {
		return *address
	}
	return p.candidates("")[0]
}

// proposed returns the address that this node is registering or has registered.
func (p *peers) proposed() string {
	if address := p.tried.Load(); address != nil {
		return *address
	}
	return p.advertised()
}

// candidates returns the addresses to try. A configured address is the only candidate. A guessed host name, such as a
// container's, may not resolve elsewhere. In that case the order is: the address given to init, the guessed name, the
// local IP address.
func (p *peers) candidates(local string) []string {
	e := p.cfg.Advertised
	port := e.Port
	if port == 0 {
		_, port = splitAddress(p.bound.String())
	}
	at := func(host string) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }
	configured := at(e.Host)
	if !e.HostGuessed {
		return []string{configured}
	}
	var all []string
	if address := p.plan.AddressOf(p.self); address != "" {
		if _, planned := splitAddress(address); planned == port {
			all = append(all, address)
		}
	}
	all = append(all, configured)
	if local != "" {
		all = append(all, at(local))
	}
	return all
}

// own returns the registration to write when this node becomes the controller. It is nil until a peer has verified the
// address.
func (p *peers) own() *metadatav1.ControllerRegistered {
	if address := p.address.Load(); address != nil {
		return p.recordFor(*address)
	}
	return nil
}

// recordFor returns this node's registration record for an address.
func (p *peers) recordFor(address string) *metadatav1.ControllerRegistered {
	return &metadatav1.ControllerRegistered{
		NodeId:        p.self.NodeID,
		DirectoryId:   p.self.Directory.Bytes(),
		IncarnationId: p.incarnation.Bytes(),
		Listeners:     []*metadatav1.Listener{p.cfg.Advertised.listener(address)},
		Features:      fsm.FeaturesProto(fsm.Supported()),
	}
}
