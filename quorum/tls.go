package quorum

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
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
			Name: "skiff_unverified_peers", Help: "TLS connections that controller.tls=accept allows and controller.tls=required would reject.",
		}, func() float64 { _, unverified := n.mux.InsecurePeers(); return float64(unverified) }),
	}
}
