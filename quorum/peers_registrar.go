package quorum

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

const (
	// registerInterval is the time between checks of the local image.
	registerInterval = time.Second
	// registerRetryMax caps the exponential backoff after a failure.
	registerRetryMax = 5 * time.Second
	// registerTimeout limits one request, including the receiver's check of the address.
	registerTimeout = 5 * time.Second
	// registerWarnAfter is how long attempts may fail before a warning is logged.
	registerWarnAfter = 30 * time.Second
	// leaderlessAfter is how long a node waits for a leader before it announces its address to all peers. If the
	// address has changed, candidates cannot reach the node otherwise.
	leaderlessAfter = 2 * time.Second
)

type registrarConfig struct {
	*local
	raft    *raftNode
	machine *stateMachine
	peers   *peers
	loop    *active.Loop
	// sawStatus receives every Status response, including those from other clusters and lineages.
	sawStatus func(peerStatus)
}

// registrar keeps this node's address and supported features up to date in the metadata, like Kafka's controller
// registration (KIP-919). An address is recorded only after another node has connected to it.
type registrar struct {
	registrarConfig
	// wake is set when the leader changes.
	wake signal
	// failure is nil unless the last attempt failed.
	failure atomic.Pointer[registrationFailure]

	// The following are owned by run.

	// candidate selects the address to try. It advances when a peer cannot reach one.
	candidate int
	// recordedAt is the registration's metadata offset, or -1. The local image may lag behind it.
	recordedAt int64
	// heard is the time of the last contact with a leader.
	heard time.Time
	// warned is true if the current failure has been logged as a warning.
	warned bool
	// exclusionLog rate-limits the log lines about an unverified exclusion.
	exclusionLog loglimit.Limiter
}

// registrationFailure holds the latest error and the time of the first one.
type registrationFailure struct {
	since time.Time
	err   error
}

func newRegistrar(c registrarConfig) *registrar {
	return &registrar{registrarConfig: c, wake: make(signal, 1), recordedAt: -1, heard: time.Now()}
}

// run keeps the node registered until the member stops.
func (r *registrar) run() {
	pause := registerInterval
	for r.wait(pause) {
		registered, leaderless := r.isRegistered(), r.isLeaderless()
		if registered {
			r.resolved()
		}
		if registered && !leaderless {
			pause = registerInterval
			continue
		}
		if leaderless && r.peers.hints.Load() == nil {
			r.peers.readHints()
		}
		started := time.Now()
		var excluded *exit.Error
		switch err := r.attempt(); {
		case err == nil:
			r.resolved()
			pause = registerInterval
		case errors.As(err, &excluded) && r.isLeaderless(): // a node that hears from a leader is a member
			r.fail(excluded)
			return
		default:
			if !registered {
				r.failed(err)
			}
			pause = min(2*max(pause, registerInterval), registerRetryMax)
			if _, known := r.raft.leader(); leaderless || !known {
				// An election may depend on this node's address. A silent host may have used up the interval already.
				pause = registerInterval - time.Since(started)
			}
		}
	}
}

// wait waits for d or for a new leader. It returns false if the member stops.
func (r *registrar) wait(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-r.wake:
		return true
	case <-r.ctx.Done():
		return false
	}
}

// isRegistered reports whether this process is registered. It is also true while the image lags behind recordedAt, so
// that a slow node does not register twice, and for a node that is leaving the quorum.
func (r *registrar) isRegistered() bool {
	img := r.machine.image.Load()
	if img.NextOffset() <= r.recordedAt || isLeaving(img, r.self) {
		return true
	}
	c, ok := img.Controller(r.self.NodeID)
	if !ok {
		return false
	}
	record := c.Record()
	return c.DirectoryID == r.self.Directory && slices.Equal(record.GetIncarnationId(), r.incarnation.Bytes())
}

// isLeaderless reports whether there has been no leader for leaderlessAfter.
func (r *registrar) isLeaderless() bool {
	if age := r.raft.leaderContactAge(); age >= 0 && age < leaderlessAfter {
		if _, known := r.raft.leader(); known {
			r.heard = time.Now()
		}
	}
	return time.Since(r.heard) >= leaderlessAfter
}

// attempt sends the registration to the peers, leader first. Followers cannot record it, but they learn the address,
// which they may need to elect a leader. If this node leads, it records the address itself once a peer has verified it.
func (r *registrar) attempt() error {
	if len(r.raft.otherServers()) == 0 {
		alone := r.peers.advertised()
		r.peers.address.Store(&alone)
		return r.recordOwn()
	}
	found, failures := r.discoverPeers()
	if len(found) == 0 {
		return fmt.Errorf("no other quorum node is reachable: %w", errors.Join(failures...))
	}
	slices.SortStableFunc(found, func(a, b peerStatus) int { return b.leads() - a.leads() })
	local := ""
	if r.cfg.Advertised.HostGuessed && r.candidate > 0 {
		local = r.localHost(found[0].address)
	}
	all := r.peers.candidates(local)
	err := r.propose(found, all[r.candidate%len(all)])
	if errors.Is(err, errNoLeader) && r.raft.State() == raft.Leader {
		return r.recordOwn()
	}
	return err
}

// recordOwn registers through the local controller.
func (r *registrar) recordOwn() error {
	ctx, cancel := context.WithTimeout(r.ctx, registerTimeout)
	defer cancel()
	cause := &metadatav1.Cause{Principal: "controller", RequestKind: "RegisterController"}
	_, offset, err := active.DoAllowStale(ctx, r.loop, controller.RegisterController,
		r.peers.own(), cause, fsm.RandomUUID(rand.Reader))
	if err == nil {
		r.recordedAt = offset
	}
	return err
}

// propose sends the registration to each node in turn until one records it.
func (r *registrar) propose(found []peerStatus, address string) error {
	r.peers.tried.Store(&address)
	var failures []error
	for _, f := range found {
		offset, err := r.requestRegistration(f.address, r.peers.recordFor(address))
		if excluded := r.exclusionIn(err); excluded != nil {
			if err = r.authenticateExclusion(f, found); err == nil {
				return excluded
			}
			failures = append(failures, fmt.Errorf("%s: unverified exclusion: %w", f.address, err))
			continue
		}
		switch refusalCode(err) {
		case controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER: // the peer verified the address but is not the controller
			r.peers.address.Store(&address)
			continue
		case controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION: // the peer cannot reach the address
			r.candidate++
			return err
		}
		if err == nil {
			r.peers.address.Store(&address)
			r.recordedAt = offset
			return nil
		}
		failures = append(failures, fmt.Errorf("%s: %s", f.address, status.Convert(err).Message()))
	}
	if r.peers.address.Load() != nil {
		return errNoLeader
	}
	return errors.Join(failures...)
}

// requestRegistration sends a registration to the node at address and returns its metadata offset.
func (r *registrar) requestRegistration(address string, registration *metadatav1.ControllerRegistered) (int64, error) {
	conn, err := r.peers.dialQuorum(address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(r.ctx, registerTimeout)
	defer cancel()
	resp, err := quorumv1.NewQuorumServiceClient(conn).RegisterController(ctx,
		&quorumv1.RegisterControllerRequest{Registration: registration})
	return resp.GetMetadataOffset(), err
}

// failed records a failed attempt. It warns once, when the failure becomes persistent.
func (r *registrar) failed(err error) {
	was := r.failure.Load()
	now := &registrationFailure{since: time.Now(), err: err}
	if was != nil {
		now.since = was.since
	}
	r.failure.Store(now)
	if !now.persistent() || r.warned {
		r.logger.Debug("registration failed", "error", err)
		return
	}
	r.warned = true
	r.logger.Warn("this node cannot register with the active controller",
		"address", r.peers.advertised(), "since", now.since.UTC().Format(time.RFC3339),
		"error", err)
}

func (r *registrar) resolved() {
	r.failure.Store(nil)
	if r.warned {
		r.warned = false
		r.logger.Info("registered with the active controller", "address", r.peers.advertised())
	}
}

// persistent reports whether the failure has lasted long enough for a warning. Short failures are normal during
// elections.
func (t *registrationFailure) persistent() bool { return time.Since(t.since) >= registerWarnAfter }

// reason describes a persistent failure, or returns "".
func (r *registrar) reason() string {
	t := r.failure.Load()
	if t == nil || !t.persistent() {
		return ""
	}
	return fmt.Sprintf("cannot register address %s with the active controller: %v", r.peers.advertised(), t.err)
}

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
