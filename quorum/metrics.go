package quorum

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/membership"
)

var errNoLeader = errors.New("no leader is known")

// metrics holds the counters and histograms that are updated on events.
type metrics struct {
	appendSeconds prometheus.Histogram
	appendBytes   prometheus.Counter
	snapshots     *prometheus.CounterVec
	snapshotTook  prometheus.Histogram
	// withoutHistory counts snapshots taken while the history was failing.
	withoutHistory prometheus.Counter
}

// newMetrics registers all of the node's metrics.
func newMetrics(n *Node) (*metrics, error) {
	m := &metrics{
		appendSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "skiff_raft_append_seconds", Help: "Duration of an append to the raft store, including fsync.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}),
		appendBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "skiff_raft_append_bytes_total", Help: "Bytes appended to the raft store.",
		}),
		snapshots: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "skiff_raft_snapshots_total", Help: "Raft snapshot attempts, by outcome.",
		}, []string{"outcome"}),
		snapshotTook: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "skiff_raft_snapshot_seconds", Help: "Time taken to write a Raft snapshot.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 10),
		}),
		withoutHistory: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "skiff_history_snapshots_without_total",
			Help: "Snapshots that were taken although the history could not be written.",
		}),
	}
	handlerPanics := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "skiff_handler_panics_total",
		Help: "Requests whose handler panicked. This is a bug; the log has the stack trace.",
	}, func() float64 { return float64(n.cfg.Panics.Count()) })
	for _, c := range append(n.tlsMetrics(),
		m.appendSeconds, m.appendBytes, m.snapshots, m.snapshotTook,
		m.withoutHistory, handlerPanics, newGauges(n), newBrokerMetrics(n),
	) {
		if err := n.cfg.Registerer.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *metrics) appended(took time.Duration, bytes int) {
	m.appendSeconds.Observe(took.Seconds())
	m.appendBytes.Add(float64(bytes))
}

func (m *metrics) snapshotTaken(took time.Duration, err error) {
	outcome := "taken"
	if err != nil {
		outcome = "failed"
	}
	m.snapshots.WithLabelValues(outcome).Inc()
	m.snapshotTook.Observe(took.Seconds())
}

// gauges exports metrics that are computed from the node's status at each scrape. Metrics that Kafka also has use the
// JMX exporter's names, so existing dashboards work. Every series exists from the start.
type gauges struct {
	node *Node
	all  []gauge
}

type gauge struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(*Node, Status) float64
}

func newGauges(n *Node) *gauges {
	g := &gauges{node: n}
	const kafka = "kafka_controller_kafkacontroller_"
	g.add("skiff_ready", "1 when the node is ready to serve requests.", func(_ *Node, s Status) float64 { return boolValue(s.Ready) })
	g.add("skiff_raft_leader_known", "1 when this node knows the Raft leader.", func(_ *Node, s Status) float64 { return boolValue(s.LeaderID >= 0) })
	g.add("skiff_raft_leader", "1 when this node is Raft's leader.", func(_ *Node, s Status) float64 { return boolValue(s.LeaderID == s.NodeID) })
	g.add("skiff_raft_term", "Current Raft term.", func(_ *Node, s Status) float64 { return float64(s.Term) })
	g.add("skiff_raft_last_index", "Index of the last entry in the Raft log.", func(_ *Node, s Status) float64 { return float64(s.LastIndex) })
	g.add("skiff_raft_commit_index", "Index of the last committed Raft entry.", func(_ *Node, s Status) float64 { return float64(s.CommitIndex) })
	g.add("skiff_raft_applied_index", "Index of the last Raft entry passed to the state machine.",
		func(_ *Node, s Status) float64 { return float64(s.AppliedIndex) })
	g.add("skiff_raft_snapshot_index", "Raft index of the last snapshot.", func(_ *Node, s Status) float64 { return float64(s.SnapshotIndex) })
	g.add("skiff_raft_log_bytes_since_snapshot",
		"Bytes appended to the Raft log since the last snapshot.", func(n *Node, _ Status) float64 {
			return memberValue(n, func(m *member) float64 { return float64(m.snaps.bytes()) })
		})
	g.add("skiff_raft_leader_contact_seconds",
		"Seconds since the last message from the Raft leader; 0 on the leader, -1 if there was none.", contactSeconds)
	g.add("skiff_image_fault", "1 when this node failed to apply an entry or its metadata differs from the controller's.",
		func(_ *Node, s Status) float64 { return boolValue(s.Frozen != "") })
	g.add("skiff_lineage_unconfirmed", "1 after a restore, while changes are rejected until `skiff quorum confirm`.",
		imageValue(func(i *fsm.Image) float64 { return boolValue(!i.Confirmed()) }))
	g.add("skiff_partitions_awaiting", "Partitions that have no leader until their replicas report their logs.",
		imageValue(func(i *fsm.Image) float64 { return float64(i.NumAwaiting()) }))
	g.add("skiff_raft_store_stalled",
		"1 while a Raft store operation has been blocked for more than 2 seconds.", func(n *Node, _ Status) float64 {
			return memberValue(n, func(m *member) float64 { return boolValue(m.watchdog.stall.Load() != nil) })
		})
	g.add("skiff_disk_low",
		"1 while this node's disk is nearly full and the node avoids being the leader.", func(n *Node, _ Status) float64 {
			return memberValue(n, func(m *member) float64 { return boolValue(m.space.low.Load()) })
		})
	g.addArchive()
	g.addHistory()
	g.addMembership()
	g.count("skiff_entries_dropped_total",
		"Committed entries ignored as stale, for example those of a deposed controller.", func(n *Node, _ Status) float64 {
			return memberValue(n, func(m *member) float64 { return float64(m.machine.dropped.Load()) })
		})
	g.add("skiff_controller_epoch", "Controller epoch in this node's metadata.", imageValue(func(i *fsm.Image) float64 { return float64(i.ControllerEpoch()) }))
	g.add(kafka+"activecontrollercount", "1 on the active controller.", func(_ *Node, s Status) float64 { return boolValue(s.Active) })
	g.add(kafka+"lastappliedrecordoffset", "Offset of the last metadata record applied on this node.",
		imageValue(func(i *fsm.Image) float64 { return float64(i.AppliedOffset()) }))
	g.add(kafka+"globaltopiccount", "Number of topics in the cluster.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumTopics()) }))
	g.add(kafka+"globalpartitioncount", "Number of partitions in the cluster.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumPartitions()) }))
	g.add(kafka+"offlinepartitionscount", "Partitions without a leader.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumLeaderless()) }))
	g.add(kafka+"preferredreplicaimbalancecount", "Partitions not led by their first replica.",
		imageValue(func(i *fsm.Image) float64 { return float64(i.NumImbalanced()) }))
	g.add(kafka+"activebrokercount", "Brokers that are not fenced.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumBrokers() - fencedBrokers(i)) }))
	g.add(kafka+"fencedbrokercount", "Brokers that are fenced.", imageValue(func(i *fsm.Image) float64 { return float64(fencedBrokers(i)) }))
	g.add("skiff_unwritable_brokers", "Unfenced brokers that report a full or hung log directory.",
		imageValue(unwritableBrokers))
	return g
}

func (g *gauges) add(name, help string, read func(*Node, Status) float64) {
	g.all = append(g.all, gauge{desc: prometheus.NewDesc(name, help, nil, nil), kind: prometheus.GaugeValue, read: read})
}

func (g *gauges) count(name, help string, read func(*Node, Status) float64) {
	g.add(name, help, read)
	g.all[len(g.all)-1].kind = prometheus.CounterValue
}

// Describe implements prometheus.Collector.
func (g *gauges) Describe(out chan<- *prometheus.Desc) {
	for _, one := range g.all {
		out <- one.desc
	}
}

// Collect implements prometheus.Collector.
func (g *gauges) Collect(out chan<- prometheus.Metric) {
	s := g.node.Status()
	for _, one := range g.all {
		out <- prometheus.MustNewConstMetric(one.desc, one.kind, one.read(g.node, s))
	}
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func contactSeconds(_ *Node, s Status) float64 {
	if s.LeaderContactAge < 0 {
		return -1
	}
	return s.LeaderContactAge.Seconds()
}

// memberValue returns 0 until the node is initialised.
func memberValue(n *Node, read func(*member) float64) float64 {
	if m := n.member.Load(); m != nil {
		return read(m)
	}
	return 0
}

// imageValue wraps read to return 0 until there is an image.
func imageValue(read func(*fsm.Image) float64) func(*Node, Status) float64 {
	return func(_ *Node, s Status) float64 {
		if s.Image == nil {
			return 0
		}
		return read(s.Image)
	}
}

func unwritableBrokers(img *fsm.Image) (n float64) {
	for b := range img.Brokers() {
		if !b.Fenced && len(b.UnwritableDirectories) > 0 {
			n++
		}
	}
	return n
}

func fencedBrokers(img *fsm.Image) (fenced int) {
	for b := range img.Brokers() {
		if b.Fenced {
			fenced++
		}
	}
	return fenced
}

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
		moves: prometheus.NewDesc("skiff_balancer_moves_started_total",
			"Moves that the balancer started while this node was the active controller.", nil, nil),
		planned: prometheus.NewDesc("skiff_balancer_planned_moves",
			"Moves in the balancer's latest plan that have not started. 0 unless the controller is active.", nil, nil),
		bytes: prometheus.NewDesc("skiff_balancer_planned_bytes",
			"Bytes that the balancer's planned moves would copy. 0 unless the controller is active.", nil, nil),
		problems: prometheus.NewDesc("skiff_balancer_problems",
			"Removals, repairs and full directories that the balancer cannot resolve. 0 unless the controller is active.",
			nil, nil),
		removing: prometheus.NewDesc("skiff_balancer_removing_brokers",
			"Brokers that are being removed. 0 unless the controller is active.", nil, nil),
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
		out <- prometheus.MustNewConstMetric(b.probes, prometheus.CounterValue,
			float64(n), controller.ProbeResult(r).String())
	}
	for r, n := range counts.Fencings {
		out <- prometheus.MustNewConstMetric(b.fencings, prometheus.CounterValue, float64(n), active.Fencing(r).String())
	}
	out <- prometheus.MustNewConstMetric(b.unclean, prometheus.CounterValue, float64(counts.UncleanElections))
	out <- prometheus.MustNewConstMetric(b.herd, prometheus.CounterValue, float64(counts.MassDisconnects))
}

// addMembership adds the metrics of the quorum's members. Only the active controller tracks their health.
func (g *gauges) addMembership() {
	add := func(name, help string, read func(membership.State) float64) {
		g.add(name, help+" 0 except on the active controller.", func(n *Node, s Status) float64 {
			if !s.Active {
				return 0
			}
			return memberValue(n, func(m *member) float64 { return read(m.voters.state()) })
		})
	}
	add("skiff_quorum_change_in_progress", "1 while a quorum node is being added, replaced or removed.",
		func(s membership.State) float64 { return boolValue(!s.Done()) })
	add("skiff_quorum_failure_tolerance", "Healthy voters that can fail before the quorum stops.",
		func(s membership.State) float64 { return float64(max(s.Margin(), 0)) })
	add("skiff_quorum_healthy_voters", "Voters that respond and keep up with the Raft log.",
		func(s membership.State) float64 { return float64(s.HealthyVoters()) })
	add("skiff_quorum_learners", "Members that receive the Raft log, but do not vote yet.",
		func(s membership.State) float64 { return float64(s.Learners()) })
	add("skiff_quorum_voters", "Voters in the committed Raft configuration.",
		func(s membership.State) float64 { return float64(s.Voters()) })
}

// addHistory adds the history's metrics. They are 0 if the history is disabled.
func (g *gauges) addHistory() {
	g.add("skiff_history_failing", "1 while the metadata history cannot be written. This delays snapshots.",
		historyValue(func(s *HistoryStatus) float64 { return boolValue(s.Fault != nil) }))
	g.add("skiff_history_holes", "Gaps in this node's metadata history that are not yet filled from other nodes.",
		historyValue(func(s *HistoryStatus) float64 { return float64(len(s.Holes)) }))
	g.add("skiff_history_missing_records",
		"Metadata records missing in the gaps of this node's history.", historyValue(func(s *HistoryStatus) float64 {
			missing := int64(0)
			for _, h := range s.Holes {
				missing += h.Next - h.From
			}
			return float64(missing)
		}))
	g.count("skiff_history_refused_total",
		"History downloads from other nodes that failed verification.", func(n *Node, _ Status) float64 {
			return memberValue(n, func(m *member) float64 { return float64(m.history.backfill.Refused()) })
		})
}

func historyValue(read func(*HistoryStatus) float64) func(*Node, Status) float64 {
	return func(_ *Node, s Status) float64 {
		if s.History == nil {
			return 0
		}
		return read(s.History)
	}
}
