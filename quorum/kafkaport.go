package quorum

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/kafkaport"
)

// serveKafka serves Kafka's quorum tool until the member stops.
func (m *member) serveKafka() {
	// The client connects on first use. It learns the other addresses from the image.
	peers, err := client.New(client.Config{
		Controllers: []string{m.peers.advertised()}, ClusterID: m.local.plan.ClusterID,
		Dial: m.local.cfg.Dial, TLS: m.local.cfg.TLS,
	})
	if err != nil {
		m.local.logger.Error("cannot serve Kafka's quorum tool", "error", err, "fix", "correct advertised.listeners")
		return
	}
	defer peers.Close()
	server := &kafkaport.Server{
		Quorum: localQuorum{peers, m.machine.image.Load, m.voters}, Image: m.machine.image.Load,
		Status: m.node.statusProto, Authorize: m.node.authorizer.Authorize, Misdirected: m.misdirected.record,
		Log: loglimit.New(m.local.logger.Named("kafka"), loglimit.DefaultInterval), Panics: m.local.cfg.Panics,
	}
	m.node.mux.HandleKafka(func(conn net.Conn) { server.Serve(m.local.ctx, conn) })
	<-m.local.ctx.Done()
}

// misdirectedFor is how long the status shows a client that took this node for a broker. Such a client retries sooner.
const misdirectedFor = time.Minute

// misdirectedClients remembers the latest Kafka client that took this node for a broker.
type misdirectedClients struct {
	latest atomic.Pointer[misdirectedClient]
}

type misdirectedClient struct {
	address string
	at      time.Time
}

func (c *misdirectedClients) record(from net.Addr) {
	c.latest.Store(&misdirectedClient{from.String(), time.Now()})
}

// recent returns the address of that client, or "" if there was none within misdirectedFor.
func (c *misdirectedClients) recent() string {
	if latest := c.latest.Load(); latest != nil && time.Since(latest.at) < misdirectedFor {
		return latest.address
	}
	return ""
}

// localQuorum starts a change on this node, and follows it through the client. The leader may change in between, for
// example if the change removes this node.
type localQuorum struct {
	*client.Client
	image  func() *fsm.Image
	voters *voters
}

// ChangeQuorum does not forward the request, because with TLS only a broker may act for another user.
func (q localQuorum) ChangeQuorum(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error) {
	q.LearnControllers(q.image())
	return q.voters.changeQuorum(ctx, req)
}
