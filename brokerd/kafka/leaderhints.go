package kafka

import (
	"cmp"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/fsm"
)

// leaderHints collects the current leaders for one response, which saves a misdirected client a Metadata request
// (KIP-951).
type leaderHints struct {
	server   *Server
	listener string
	// img is read on first use, because the leader may have changed while the request waited.
	img *fsm.Image
	// nodes lists the hinted leaders, sorted by id.
	nodes []leaderNode
}

// leaderNode is the endpoint of a hinted leader.
type leaderNode struct {
	id   int32
	host string
	port int32
	rack *string
}

func (s *Server) leaderHints(listener string) *leaderHints {
	return &leaderHints{server: s, listener: listener}
}

// of returns the leader and leader epoch to send with an error code, or -1 and -1 for no hint. It never points to this
// broker, because the client would retry in a tight loop.
func (h *leaderHints) of(id fsm.PartitionID, code int16) (leader, leaderEpoch int32) {
	return h.after(math.MaxInt32, id, code)
}

// after is like of, but it does point to this broker if that leads in a later epoch than failedIn. The end of a
// reassignment raises the leader epoch, which fails the appends that wait for followers. Without a hint, franz-go then
// waits up to 5 s for new metadata.
func (h *leaderHints) after(failedIn int32, id fsm.PartitionID, code int16) (leader, leaderEpoch int32) {
	if code != kerr.NotLeaderForPartition.Code && code != kerr.FencedLeaderEpoch.Code || !h.server.isOpen() {
		return -1, -1
	}
	if h.img == nil {
		h.img = h.server.config.Image()
	}
	t, ok := h.img.Topic(id.Topic)
	if !ok {
		return -1, -1
	}
	p, ok := t.Partition(id.Partition)
	if !ok || p.Leader == h.server.config.NodeID && p.LeaderEpoch <= failedIn || !h.name(p.Leader) {
		return -1, -1
	}
	return p.Leader, p.LeaderEpoch
}

// name adds a broker to nodes. It returns false if the broker has no address on the client's listener.
func (h *leaderHints) name(id int32) bool {
	i, named := slices.BinarySearchFunc(h.nodes, id, func(n leaderNode, id int32) int { return cmp.Compare(n.id, id) })
	if named {
		return true
	}
	b, ok := h.img.Broker(id)
	if !ok {
		return false
	}
	l, ok := b.Listener(h.listener)
	if !ok {
		return false
	}
	h.nodes = slices.Insert(h.nodes, i, leaderNode{id: id, host: l.Host, port: int32(l.Port), rack: rackOf(b)})
	return true
}
