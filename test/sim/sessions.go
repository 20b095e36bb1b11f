package main

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// keepalive is the ping interval of sessions. Two missed pings close a session, as in gRPC.
const keepalive = 5 * time.Second

// heartbeatTimeout bounds the wait for one heartbeat's decision, as in quorum/rpc.
const heartbeatTimeout = 10 * time.Second

// link is a broker's session stream to a node.
type link struct {
	b    *broker
	n    *node
	life uint64 // of the node
	said rpc.BrokerSession
	// ended is set once the node has seen the stream close. mute counts missed pings.
	ended bool
	mute  int
}

// beat is a heartbeat that has to be decided.
type beat struct {
	link   *link
	req    *controllerv1.SessionRequest
	answer func(*controllerv1.SessionResponse)
}

// linkTo returns the broker's session with n, and opens one if needed.
func (b *broker) linkTo(n *node) *link {
	if l := b.talk.link; l != nil && l.n == n && l.life == n.life {
		return l
	}
	b.hangUp()
	b.talk.link = &link{b: b, n: n, life: n.life}
	return b.talk.link
}

// hangUp closes the session, as a process exit does.
func (b *broker) hangUp() {
	l := b.talk.link
	if l == nil {
		return
	}
	b.talk.link = nil
	b.s.net.send(&b.proc, &l.n.proc, func() { l.n.ends(l, true) })
}

// ends handles a closed session. If the broker closed it without a final heartbeat, the broker may be dead.
func (n *node) ends(l *link, byPeer bool) {
	if l.ended || l.life != n.life {
		return
	}
	l.ended = true
	n.links = without(n.links, l)
	if broker, epoch, gone := n.desk.End(&l.said, n.img, byPeer); gone {
		n.closed(broker, epoch)
	}
}

// closed notifies the Core that a broker's last session has closed.
func (n *node) closed(broker int32, epoch int64) {
	n.step(active.Disconnects{Disconnects: []active.Disconnect{{BrokerID: broker, BrokerEpoch: epoch, At: n.s.agenda.time()}}})
}

// pingSessions closes the sessions of unreachable brokers.
func (n *node) pingSessions() {
	for _, l := range append([]*link(nil), n.links...) {
		l.mute++
		if l.b.up && l.b.talk.link == l && n.s.net.reaches(&n.proc, &l.b.proc) {
			l.mute = 0
		}
		if l.mute > 1 {
			n.ends(l, true)
		}
	}
	n.s.agenda.after(keepalive, &n.proc, n.pingSessions)
}

// heartbeat handles a heartbeat as quorum/rpc does. It records the arrival, and responds from the image if nothing
// changes. Otherwise the Core decides. A nil response means that this node is not the active controller.
func (n *node) heartbeat(l *link, req *controllerv1.SessionRequest, answer func(*controllerv1.SessionResponse)) {
	if l.ended || l.life != n.life || !n.open() {
		n.ends(l, false)
		answer(nil)
		return
	}
	if !has(n.links, l) {
		n.links = append(n.links, l)
	}
	call := &beat{link: l, req: req, answer: answer}
	h := n.desk.Accept(&l.said, n.img, req, call)
	if h.RenewsSession {
		n.heard[req.GetBrokerId()] = n.s.agenda.now
		n.contacts = append(n.contacts, active.Contact{
			BrokerID: req.GetBrokerId(), BrokerEpoch: req.GetBrokerEpoch(),
			MetadataOffset: req.GetMetadataOffset(), At: n.s.agenda.time(),
			Timeout: n.s.opt.Session,
		})
	}
	if req.GetGoodbye() {
		n.s.check.saidGoodbye(n, req.GetBrokerId(), req.GetBrokerEpoch())
	}
	switch h.Action {
	case rpc.Respond:
		answer(h.Response)
	case rpc.Decide:
		n.decide(call)
	case rpc.Wait:
	case rpc.Reject:
		n.ends(l, false)
		answer(nil)
	}
}

// decide submits a heartbeat to the Core, and then the broker's final heartbeat if that arrived meanwhile.
func (n *node) decide(call *beat) {
	op := active.NewOp(interruptible(n.s, n.s.plant.heartbeat), call.req,
		&metadatav1.Cause{RequestKind: "BrokerHeartbeat"}, fsm.UUID{}).AllowStale()
	n.submit(op, heartbeatTimeout, func(out active.Outcome) {
		id := call.req.GetBrokerId()
		resp, _ := out.Reply.(*controllerv1.SessionResponse)
		v := rpc.NewHeartbeatResult(n.img, call.req, resp, out.Err)
		if v.NotActive {
			n.ends(call.link, false)
		}
		if v.Gone {
			n.closed(id, call.req.GetBrokerEpoch())
		}
		call.answer(v.Response)
		if next, ok := n.desk.Decided(id); ok {
			n.decide(next)
		}
	})
}

func has[T comparable](list []T, x T) bool {
	for _, y := range list {
		if x == y {
			return true
		}
	}
	return false
}
