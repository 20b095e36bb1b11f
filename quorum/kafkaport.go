package quorum

import (
	"context"
	"net"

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
		Controllers: []string{m.peers.advertised()}, ClusterID: m.local.plan.ClusterID, Dial: m.local.cfg.Dial, TLS: m.local.cfg.TLS,
	})
	if err != nil {
		m.local.logger.Error("cannot serve Kafka's quorum tool", "error", err, "fix", "correct advertised.listeners")
		return
	}
	defer peers.Close()
	server := &kafkaport.Server{
		Quorum: localQuorum{peers, m.machine.image.Load, m.voters}, Image: m.machine.image.Load,
		Status: m.node.statusProto, Authorize: m.node.authorizer.Authorize,
		Log: loglimit.New(m.local.logger.Named("kafka"), loglimit.DefaultInterval), Panics: m.local.cfg.Panics,
	}
	m.node.mux.HandleKafka(func(conn net.Conn) { server.Serve(m.local.ctx, conn) })
	<-m.local.ctx.Done()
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
