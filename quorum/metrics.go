package quorum

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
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
			Name: "skiff_history_snapshots_without_total", Help: "Snapshots that were taken although the history could not be written.",
		}),
	}
	handlerPanics := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "skiff_handler_panics_total", Help: "Requests whose handler panicked. This is a bug; the log has the stack trace.",
	}, func() float64 { return float64(n.cfg.Panics.Count()) })
	for _, c := range append(n.tlsMetrics(),
		m.appendSeconds, m.appendBytes, m.snapshots, m.snapshotTook, m.withoutHistory, handlerPanics, newGauges(n), newBrokerMetrics(n),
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
