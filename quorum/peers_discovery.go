package quorum

import (
	"bytes"
	"context"
	"net"
	"slices"
)

const (
	// roundsMax limits the rounds of discoverPeers.
	roundsMax = 3
	// addressesMax limits how many addresses discoverPeers tries.
	addressesMax = 64
)

// discoverPeers calls Status at every known address of the other members, and then at the addresses in the responses.
// It updates the address book. It returns one response per member, and the errors of the failed calls.
func (r *registrar) discoverPeers() (found []peerStatus, failures []error) {
	others := r.raft.otherServers()
	var next []string
	for _, p := range others {
		next = append(next, r.peers.book.Lookup(p)...)
	}
	next = append(append(next, r.cfg.Bootstrap...), r.peers.advertised()) // a clone advertises the original node's address
	var asked []string
	for range roundsMax {
		var round []string
		for _, address := range next {
			if address != "" && !slices.Contains(asked, address) && len(asked) < addressesMax {
				asked, round = append(asked, address), append(round, address)
			}
		}
		next = nil
		answers, errs := r.peers.fetchStatuses(r.ctx, round)
		failures = append(failures, errs...)
		for _, a := range answers {
			r.sawStatus(a)
			peer := a.peer()
			if !r.inSameQuorum(a) || slices.ContainsFunc(found, func(f peerStatus) bool { return f.peer() == peer }) {
				continue
			}
			found = append(found, a)
			if slices.Contains(others, peer) {
				r.peers.book.Seen(peer, a.address)
			}
			next = append(next, a.status.GetActiveController())
			for _, v := range a.status.GetVoters() {
				if !bytes.Equal(v.GetDirectoryId(), r.self.Directory.Bytes()) { // this node's old address may be silent
					next = append(next, v.GetAddress())
				}
			}
		}
	}
	return found, failures
}

// inSameQuorum reports whether a response comes from another process of this cluster and lineage. The local
// configuration cannot decide that, because members may have changed while this node was down.
func (r *registrar) inSameQuorum(a peerStatus) bool {
	return a.status.GetPlan().GetClusterId() == r.plan.ClusterID &&
		bytes.Equal(a.status.GetLineage().GetUuid(), r.plan.LineageID().UUID.Bytes()) &&
		!bytes.Equal(a.status.GetIncarnationId(), r.incarnation.Bytes())
}

// localHost returns the local IP address of a connection to remote, or "" if it cannot connect.
func (r *registrar) localHost(remote string) string {
	ctx, cancel := context.WithTimeout(r.ctx, statusTimeout)
	defer cancel()
	conn, err := r.raft.layer.Connect(ctx, remote)
	if err != nil {
		return ""
	}
	defer conn.Close()
	host, _, err := net.SplitHostPort(conn.LocalAddr().String())
	if err != nil {
		return ""
	}
	return host
}
