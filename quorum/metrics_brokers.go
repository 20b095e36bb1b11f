package quorum

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// brokerMetrics exports the counts of broker probes and fencings. Every label value is present from the start.
type brokerMetrics struct {
	node                                      *Node
	probes, fencings, herd, unclean           *prometheus.Desc
	moves, planned, bytes, problems, removing *prometheus.Desc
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
		moves:    prometheus.NewDesc("skiff_balancer_moves_started_total", "Moves that the balancer started while this node was the active controller.", nil, nil),
		planned:  prometheus.NewDesc("skiff_balancer_planned_moves", "Moves in the balancer's latest plan that have not started. 0 unless the controller is active.", nil, nil),
		bytes:    prometheus.NewDesc("skiff_balancer_planned_bytes", "Bytes that the balancer's planned moves would copy. 0 unless the controller is active.", nil, nil),
		problems: prometheus.NewDesc("skiff_balancer_problems", "Removals, repairs and full directories that the balancer cannot resolve. 0 unless the controller is active.", nil, nil),
		removing: prometheus.NewDesc("skiff_balancer_removing_brokers", "Brokers that are being removed. 0 unless the controller is active.", nil, nil),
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
	out <- b.moves
	out <- b.planned
	out <- b.bytes
	out <- b.problems
	out <- b.removing
}

// Collect implements prometheus.Collector.
func (b *brokerMetrics) Collect(out chan<- prometheus.Metric) {
	var status active.Status
	if m := b.node.member.Load(); m != nil {
		status = m.loop.Status()
	}
	counts, balance := status.Counts, status.Balance
	out <- prometheus.MustNewConstMetric(b.moves, prometheus.CounterValue, float64(counts.BalanceMoves))
	out <- prometheus.MustNewConstMetric(b.planned, prometheus.GaugeValue, float64(balance.Moves))
	out <- prometheus.MustNewConstMetric(b.bytes, prometheus.GaugeValue, float64(balance.Bytes))
	out <- prometheus.MustNewConstMetric(b.problems, prometheus.GaugeValue, float64(balance.Problems))
	out <- prometheus.MustNewConstMetric(b.removing, prometheus.GaugeValue, float64(balance.Removing))
	for r, n := range counts.Probes {
		out <- prometheus.MustNewConstMetric(b.probes, prometheus.CounterValue, float64(n), controller.ProbeResult(r).String())
	}
	for r, n := range counts.Fencings {
		out <- prometheus.MustNewConstMetric(b.fencings, prometheus.CounterValue, float64(n), active.Fencing(r).String())
	}
	out <- prometheus.MustNewConstMetric(b.unclean, prometheus.CounterValue, float64(counts.UncleanElections))
	out <- prometheus.MustNewConstMetric(b.herd, prometheus.CounterValue, float64(counts.MassDisconnects))
}
