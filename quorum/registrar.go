package quorum

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/status"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/identity"
)

// Pace of the registration.
const (
	// registerInterval is the pause between two looks at the image, which cost nothing.
	registerInterval = time.Second
	// registerRetryMax bounds the pause after a failed attempt, which doubles from registerLook.
	registerRetryMax = 5 * time.Second
	// registerTimeout bounds one request. The node that is asked dials back within it.
	registerTimeout = 5 * time.Second
	// registerWarnAfter is how long attempts may fail before the operator hears of it.
	registerWarnAfter = 30 * time.Second
	// leaderlessAfter is how long a node hears no leader before it tells the others where it is reached: its address may
	// have changed, and then no candidate reaches it.
	leaderlessAfter = 2 * time.Second
)

// registrar keeps this node's registration in the metadata up to date: where it is reached and what it supports. Only the
// node itself knows its listeners and features, so each asks the active controller to record them. No address is recorded
// that another node has not reached.
type registrar struct {
	m *member
	// wake ends the pause: another node leads, or this one.
	wake signal
	// address of this node that another node has reached; nil before. Until then it is the first of the candidates.
	address atomic.Pointer[string]
	// tried is the address that the node asks to register; nil before the first attempt. Others ask for it, so that no stranger
	// can register an address for this node.
	tried atomic.Pointer[string]
	// failure is why the registration fails, nil while it does not.
	failure atomic.Pointer[registrationFailure]

	// The following are owned by run.

	// candidate counts the addresses that no other node could reach.
	candidate int
	// recordedAt is the metadata offset of the registration, -1 before: the image may not have got there yet.
	recordedAt int64
	// heard is when a leader was heard last.
	heard time.Time
}

// registrationFailure is why attempts fail, and since when.
type registrationFailure struct {
	since time.Time
	err   error
}

func newRegistrar(m *member) *registrar {
	return &registrar{m: m, wake: make(signal, 1), recordedAt: -1, heard: time.Now()}
}

// recordFor is what the metadata should say about this node if it is reached at an address.
func (r *registrar) recordFor(address string) *metadatav1.ControllerRegistered {
	m := r.m
	return &metadatav1.ControllerRegistered{
		NodeId:        m.self.NodeID,
		DirectoryId:   m.self.Directory.Bytes(),
		IncarnationId: m.node.incarnation.Bytes(),
		Listeners:     []*metadatav1.Listener{m.cfg.Advertised.listener(address)},
		Features:      fsm.FeaturesProto(fsm.Supported()),
	}
}

// own is what this node records about itself with its claim; nil while no other node has reached it.
func (r *registrar) own() *metadatav1.ControllerRegistered {
	if address := r.address.Load(); address != nil {
		return r.recordFor(*address)
	}
	return nil
}

// advertised is host:port of this node as the others reach it.
func (r *registrar) advertised() string {
	if address := r.address.Load(); address != nil {
		return *address
	}
	return r.candidates("")[0]
}

// proposed is the address that this node asks to register, or has registered.
func (r *registrar) proposed() string {
	if address := r.tried.Load(); address != nil {
		return *address
	}
	return r.advertised()
}

// candidates are the addresses at which the others may reach this node. One that the operator configured is the only one.
// If the host is a guess, others may not resolve it: the name of a container, for example. Then the address that init was
// given comes first, as the others have used it, and the one from which this node reaches another one last.
func (r *registrar) candidates(local string) []string {
	e := r.m.cfg.Advertised
	port := e.Port
	if port == 0 {
		_, port = splitAddress(r.m.node.mux.Addr().String())
	}
	at := func(host string) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }
	configured := at(e.Host)
	if !e.HostGuessed {
		return []string{configured}
	}
	var all []string
	if v, ok := r.m.plan.Voter(r.m.self.NodeID); ok && v.Peer() == r.m.self {
		if _, planned := splitAddress(v.Address); planned == port {
			all = append(all, v.Address)
		}
	}
	all = append(all, configured)
	if local != "" {
		all = append(all, at(local))
	}
	return all
}

// run looks after the registration until the member stops.
func (r *registrar) run() {
	pause := registerInterval
	for r.sleep(pause) {
		registered, leaderless := r.isRegistered(), r.isLeaderless()
		if registered {
			r.resolved()
		}
		if registered && !leaderless {
			pause = registerInterval
			continue
		}
		if leaderless && r.m.hints.Load() == nil {
			r.m.readHints()
		}
		switch err := r.attempt(); {
		case err == nil:
			r.resolved()
			pause = registerInterval
		default:
			if !registered {
				r.failed(err)
			}
			pause = min(2*pause, registerRetryMax)
		}
	}
}

// sleep pauses until the time is over or there is a new leader; false means that the member stops.
func (r *registrar) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-r.wake:
		return true
	case <-r.m.ctx.Done():
		return false
	}
}

// isRegistered reports whether the image has the registration, or has not reached the offset yet at which it is recorded: a node
// that lags does not ask again.
func (r *registrar) isRegistered() bool {
	img := r.m.machine.image.Load()
	if img.NextOffset() <= r.recordedAt {
		return true
	}
	c, ok := img.Controller(r.m.self.NodeID)
	if !ok {
		return false
	}
	record := c.Record()
	return c.DirectoryID == r.m.self.Directory && slices.Equal(record.GetIncarnationId(), r.m.node.incarnation.Bytes())
}

// isLeaderless reports whether no leader was heard for a while.
func (r *registrar) isLeaderless() bool {
	if age := r.m.leaderContactAge(); age >= 0 && age < leaderlessAfter {
		if _, known := r.m.leader(); known {
			r.heard = time.Now()
		}
	}
	return time.Since(r.heard) >= leaderlessAfter
}

// attempt asks for the registration: first the node that leads, wherever it is. If none leads, the others hear the address all
// the same, because they elect a leader only if they reach each other. If this node leads, it records the address that another
// one has reached.
func (r *registrar) attempt() error {
	if len(r.m.otherServers()) == 0 {
		alone := r.advertised()
		r.address.Store(&alone)
		return r.recordOwn()
	}
	found, failures := r.m.discoverPeers()
	if len(found) == 0 {
		return fmt.Errorf("no other quorum node answers: %w", errors.Join(failures...))
	}
	slices.SortStableFunc(found, func(a, b peerStatus) int { return b.leads() - a.leads() })
	local := ""
	if r.m.cfg.Advertised.HostGuessed && r.candidate > 0 {
		local = r.m.localHost(found[0].address)
	}
	all := r.candidates(local)
	err := r.propose(found, all[r.candidate%len(all)])
	if errors.Is(err, errNoLeader) && r.m.raft.State() == raft.Leader {
		return r.recordOwn()
	}
	return err
}

// recordOwn records this node's registration in its own claim.
func (r *registrar) recordOwn() error {
	ctx, cancel := context.WithTimeout(r.m.ctx, registerTimeout)
	defer cancel()
	cause := &metadatav1.Cause{Principal: "controller", RequestKind: "RegisterController"}
	_, offset, err := active.DoAllowStale(ctx, r.m.loop, controller.RegisterController, r.own(), cause, identity.NewUUID())
	if err == nil {
		r.recordedAt = offset
	}
	return err
}

// propose sends the registration at an address to each node in turn until one records it.
func (r *registrar) propose(found []peerStatus, address string) error {
	r.tried.Store(&address)
	var failures []error
	for _, f := range found {
		offset, err := r.m.requestRegistration(f.address, r.recordFor(address))
		switch refusalCode(err) {
		case controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER: // it reaches this node, and records nothing
			r.address.Store(&address)
			continue
		case controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION: // it does not reach this node
			r.candidate++
			return err
		}
		if err == nil {
			r.address.Store(&address)
			r.recordedAt = offset
			return nil
		}
		failures = append(failures, fmt.Errorf("%s: %s", f.address, status.Convert(err).Message()))
	}
	if r.address.Load() != nil {
		return errNoLeader
	}
	return errors.Join(failures...)
}

// failed notes a failed attempt, and warns once when attempts have failed for a while.
func (r *registrar) failed(err error) {
	was := r.failure.Load()
	now := &registrationFailure{since: time.Now(), err: err}
	if was != nil {
		now.since = was.since
	}
	r.failure.Store(now)
	if !now.persistent() || was != nil && was.persistent() {
		r.m.logger.Debug("registration failed", "error", err)
		return
	}
	r.m.logger.Warn("this node cannot register with the active controller", "address", r.advertised(), "since", now.since.UTC().Format(time.RFC3339),
		"error", err)
}

func (r *registrar) resolved() {
	if was := r.failure.Swap(nil); was != nil && was.persistent() {
		r.m.logger.Info("registered with the active controller", "address", r.advertised())
	}
}

// persistent reports whether the trouble is worth a warning: a quorum without a leader, or one that has just started, records
// nothing for a moment.
func (t *registrationFailure) persistent() bool { return time.Since(t.since) >= registerWarnAfter }

// reason why the node is not registered, empty if it is or has not tried for long.
func (r *registrar) reason() string {
	t := r.failure.Load()
	if t == nil || !t.persistent() {
		return ""
	}
	return fmt.Sprintf("not registered with the active controller at %s: %v", r.advertised(), t.err)
}
