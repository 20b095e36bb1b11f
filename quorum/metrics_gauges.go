package quorum

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/fsm"
)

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
	g.add("skiff_raft_applied_index", "Index of the last Raft entry passed to the state machine.", func(_ *Node, s Status) float64 { return float64(s.AppliedIndex) })
	g.add("skiff_raft_snapshot_index", "Raft index of the last snapshot.", func(_ *Node, s Status) float64 { return float64(s.SnapshotIndex) })
	g.add("skiff_raft_log_bytes_since_snapshot", "Bytes appended to the Raft log since the last snapshot.", func(n *Node, _ Status) float64 {
		return memberValue(n, func(m *member) float64 { return float64(m.snaps.bytes()) })
	})
	g.add("skiff_raft_leader_contact_seconds", "Seconds since the last message from the Raft leader; 0 on the leader, -1 if there was none.", contactSeconds)
	g.add("skiff_image_fault", "1 when this node failed to apply an entry or its metadata differs from the controller's.", func(_ *Node, s Status) float64 { return boolValue(s.Frozen != "") })
	g.add("skiff_lineage_unconfirmed", "1 after a restore, while changes are rejected until `skiff quorum confirm`.",
		imageValue(func(i *fsm.Image) float64 { return boolValue(!i.Confirmed()) }))
	g.add("skiff_partitions_awaiting", "Partitions that have no leader until their replicas report their logs.",
		imageValue(func(i *fsm.Image) float64 { return float64(i.NumAwaiting()) }))
	g.add("skiff_raft_store_stalled", "1 while a Raft store operation has been blocked for more than 2 seconds.", func(n *Node, _ Status) float64 {
		return memberValue(n, func(m *member) float64 { return boolValue(m.watchdog.stall.Load() != nil) })
	})
	g.add("skiff_disk_low", "1 while this node's disk is nearly full and the node avoids being the leader.", func(n *Node, _ Status) float64 {
		return memberValue(n, func(m *member) float64 { return boolValue(m.space.low.Load()) })
	})
	g.addArchive()
	g.addHistory()
	g.addMembership()
	g.count("skiff_entries_dropped_total", "Committed entries ignored as stale, for example those of a deposed controller.", func(n *Node, _ Status) float64 {
		return memberValue(n, func(m *member) float64 { return float64(m.machine.dropped.Load()) })
	})
	g.add("skiff_controller_epoch", "Controller epoch in this node's metadata.", imageValue(func(i *fsm.Image) float64 { return float64(i.ControllerEpoch()) }))
	g.add(kafka+"activecontrollercount", "1 on the active controller.", func(_ *Node, s Status) float64 { return boolValue(s.Active) })
	g.add(kafka+"lastappliedrecordoffset", "Offset of the last metadata record applied on this node.", imageValue(func(i *fsm.Image) float64 { return float64(i.AppliedOffset()) }))
	g.add(kafka+"globaltopiccount", "Number of topics in the cluster.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumTopics()) }))
	g.add(kafka+"globalpartitioncount", "Number of partitions in the cluster.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumPartitions()) }))
	g.add(kafka+"offlinepartitionscount", "Partitions without a leader.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumLeaderless()) }))
	g.add(kafka+"preferredreplicaimbalancecount", "Partitions not led by their first replica.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumImbalanced()) }))
	g.add(kafka+"activebrokercount", "Brokers that are not fenced.", imageValue(func(i *fsm.Image) float64 { return float64(i.NumBrokers() - fencedBrokers(i)) }))
	g.add(kafka+"fencedbrokercount", "Brokers that are fenced.", imageValue(func(i *fsm.Image) float64 { return float64(fencedBrokers(i)) }))
	g.add("skiff_unwritable_brokers", "Unfenced brokers that report a full or hung log directory.", imageValue(unwritableBrokers))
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
