package quorum

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// brokerMetrics exports the counts of broker probes and fencings. Every label value is present from the start.
type brokerMetrics struct {
	node                            *Node
	probes, fencings, herd, unclean *prometheus.Desc
}

func newBrokerMetrics(n *Node) *brokerMetrics {
	return &brokerMetrics{
		node: n,
		probes: prometheus.NewDesc("skiff_broker_probes_total",
			"Probes of brokers' listeners, by result.", []string{"result"}, nil),
		fencings: prometheus.NewDesc("skiff_broker_fencings_total",
			"Brokers fenced by this node as the active controller, by reason.", []string{"reason"}, nil),
		unclean: prometheus.NewDesc("kafka_controller_controllerstats_uncleanleaderelections_total",
			"Unclean leader elections that this node decided as the active controller. Each may have lost acknowledged records.", nil, nil),
		herd: prometheus.NewDesc("skiff_broker_closings_in_herd_total",
			"Broker sessions that closed in a mass disconnect; fast fencing is skipped for these.", nil, nil),
	}
}

// Describe implements prometheus.Collector.
func (b *brokerMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- b.probes
	out <- b.fencings
	out <- b.herd
	out <- b.unclean
}

// Collect implements prometheus.Collector.
func (b *brokerMetrics) Collect(out chan<- prometheus.Metric) {
	var counts active.Counts
	if m := b.node.member.Load(); m != nil {
		counts = m.loop.Status().Counts
	}
	for r, n := range counts.Probes {
		out <- prometheus.MustNewConstMetric(b.probes, prometheus.CounterValue, float64(n), controller.ProbeResult(r).String())
	}
	for r, n := range counts.Fencings {
		out <- prometheus.MustNewConstMetric(b.fencings, prometheus.CounterValue, float64(n), active.Fencing(r).String())
	}
	out <- prometheus.MustNewConstMetric(b.unclean, prometheus.CounterValue, float64(counts.UncleanElections))
	out <- prometheus.MustNewConstMetric(b.herd, prometheus.CounterValue, float64(counts.MassDisconnects))
}
