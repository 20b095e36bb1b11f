package quorum

import (
	"context"
	"crypto/x509"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// describeTLS adds the state of the quorum port's TLS to a Status response.
func (n *Node) describeTLS(out *quorumv1.StatusResponse) {
	if n.cfg.TLS == nil {
		return
	}
	status := n.cfg.TLS.Status()
	plaintext, unverified := n.mux.InsecurePeers()
	out.CertificateExpiresMs = status.Expires.UnixMilli()
	out.Tls = &quorumv1.TLSStatus{
		Required: !n.cfg.TLS.Optional(), PlaintextPeers: int32(plaintext), UnverifiedPeers: int32(unverified),
		SignedBy: status.SignedBy, ReloadError: status.ReloadError,
	}
	if own := n.cfg.TLS.Certificate(); own != nil {
		out.Tls.Certificate = own.Raw
	}
	for _, ca := range status.TrustedCAs {
		out.Tls.TrustedCas = append(out.Tls.TrustedCas, ca.Fingerprint)
	}
}

// tlsMetrics returns the metrics of the certificate, and the gauges that show when controller.tls=required is safe.
func (n *Node) tlsMetrics() []prometheus.Collector {
	return []prometheus.Collector{
		tlsfiles.NewSet(n.cfg.TLS),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "skiff_plaintext_peers", Help: "Open connections to the quorum port that do not use TLS.",
		}, func() float64 { plaintext, _ := n.mux.InsecurePeers(); return float64(plaintext) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "skiff_unverified_peers",
			Help: "TLS connections that controller.tls=accept allows and controller.tls=required would reject.",
		}, func() float64 { _, unverified := n.mux.InsecurePeers(); return float64(unverified) }),
	}
}

// applyDenials makes the node's ports refuse the certificates that an image denies. It does not block. The denials stay
// in force while a recovery has stopped the member.
func (n *Node) applyDenials(img *fsm.Image) {
	list := access.DenyList(img)
	tlsfiles.NewSet(n.cfg.TLS, n.cfg.AdminTLS).Deny(list)
	n.positions.dropDenied(list)
}

// certificates describes the quorum port's TLS for the controller.
func (n *Node) certificates() controller.Certificates {
	c := controller.Certificates{Used: n.cfg.TLS != nil}
	if !c.Used {
		return c
	}
	if cluster := n.cfg.TLS.NodePolicy().Cluster; cluster != "" {
		c.BrokerName = func(id int32) string {
			return principal.Node{Cluster: cluster, Role: principal.Broker, ID: id}.String()
		}
	}
	return c
}

// adviseDenial logs the command that denies the certificate of a member that has left. The quorum cannot deny it by
// itself: after Kafka's RemoveRaftVoter or an automatic join, a node often returns with the same certificate and an
// empty disk.
func (v *voters) adviseDenial(id int32) {
	if v.cfg.TLS == nil {
		return
	}
	_, replaced := v.state().Target(id)
	v.logger.Warn("the certificate of a former quorum node works until it is denied", "node", id,
		"fix", "if `skiff pki denied` does not list it and no process needs it, run `"+
			access.DenyCommand(v.cfg.TLS.NodePolicy().Cluster, id, replaced)+"`")
}

// checkLockout implements [rpc.Deps.CheckLockout]. A member that does not respond may be denied, for example because
// its machine was stolen.
func (m *member) checkLockout(ctx context.Context, list principal.DenyList) error {
	if m.local.cfg.TLS == nil {
		return nil
	}
	var addresses []string
	for _, peer := range m.raft.otherServers() {
		addresses = append(addresses, m.peers.publicAddress(peer))
	}
	running, _ := m.peers.fetchStatuses(ctx, addresses)
	for _, node := range append(running, peerStatus{status: m.node.statusProto()}) {
		certificate, err := x509.ParseCertificate(node.status.GetTls().GetCertificate())
		if err != nil {
			continue // a node without TLS
		}
		holder, err := m.local.cfg.TLS.Holder(certificate)
		if name, denied := list.Covers(holder); err == nil && denied {
			return fmt.Errorf("%s covers the certificate of quorum node %d, which is running; first give the node a new certificate, stop it, or run `skiff quorum remove %[2]d`",
				name, node.status.GetNodeId())
		}
	}
	return nil
}
