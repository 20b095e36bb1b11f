package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/sample"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/client"
)

// Traffic holds rates per second, since the start of the TrafficMonitor or for the last hour.
type Traffic struct {
	// RecordsIn counts the records from producers. For a topic it includes the markers of transactions.
	RecordsIn sample.Series `json:"records_in"`
	// BytesIn come from producers, BytesOut go to consumers, and ReplicationBytesOut to followers. Only brokers have them.
	BytesIn             sample.Series `json:"bytes_in,omitempty"`
	BytesOut            sample.Series `json:"bytes_out,omitempty"`
	ReplicationBytesOut sample.Series `json:"replication_bytes_out,omitempty"`
	// Trouble says why the last reading has failed, wholly or in part. It may be empty.
	Trouble string `json:"trouble,omitempty"`
}

// TrafficMonitor samples the counters in the health reports of brokers, and the end offsets of topics. So it needs only
// Describe. It is safe for concurrent use, and only Run does I/O.
type TrafficMonitor struct {
	cluster         *inspect.Cluster
	brokers, topics sample.Sampler
	// denied holds the topics to leave out until deniedUntil. Both are owned by the goroutine that reads the topics.
	denied      map[string]bool
	deniedUntil time.Time

	// mu guards the following.
	mu sync.Mutex
	// brokerTrouble and topicTrouble are from the last reading.
	brokerTrouble string
	topicTrouble  map[fsm.UUID]error
}

// NewTrafficMonitor returns a monitor without samples.
func NewTrafficMonitor(c *inspect.Cluster) *TrafficMonitor { return &TrafficMonitor{cluster: c} }

// Run samples until ctx is done. image returns the current metadata, or nil.
func (m *TrafficMonitor) Run(ctx context.Context, image func(context.Context) *fsm.Image) {
	var both sync.WaitGroup
	both.Go(func() { m.brokers.Run(ctx, m.readBrokers) })
	m.topics.Run(ctx, func(ctx context.Context) map[string]float64 { return m.readTopics(ctx, image(ctx)) })
	both.Wait()
}

// readBrokers adds each report with its own time, because its age varies by a fifth of the interval.
func (m *TrafficMonitor) readBrokers(ctx context.Context) map[string]float64 {
	now, trouble := time.Now(), ""
	reports, err := m.cluster.HealthReports(ctx)
	if err != nil {
		trouble = "cannot read the health reports of the brokers: " + client.Reason(err)
	}
	for id, r := range reports {
		if t := r.GetHealth().GetTraffic(); t != nil {
			m.brokers.Add(now.Add(-inspect.Milliseconds(r.GetAgeMs())), map[string]float64{
				fmt.Sprint(id, " records"): float64(t.GetRecordsIn()), fmt.Sprint(id, " in"): float64(t.GetBytesIn()),
				fmt.Sprint(id, " out"): float64(t.GetBytesOut()), fmt.Sprint(id,
					" replication"): float64(t.GetReplicationBytesOut()),
			})
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.brokerTrouble = trouble
	return nil
}

// readTopics returns the sum of the end offsets of each topic for which all partitions have responded.
func (m *TrafficMonitor) readTopics(ctx context.Context, img *fsm.Image) map[string]float64 {
	if img == nil {
		return nil
	}
	if now := time.Now(); now.After(m.deniedUntil) {
		m.denied, m.deniedUntil = map[string]bool{}, now.Add(inspect.DenialPause)
	}
	leaders, trouble := map[inspect.PartitionID]int32{}, map[fsm.UUID]error{}
	for t := range img.Topics() {
		if m.denied[t.Name()] {
			trouble[t.ID()] = kerr.TopicAuthorizationFailed
		} else if m.topics.Accepts(t.ID().String()) {
			for n, p := range t.Partitions() {
				leaders[inspect.PartitionID{Topic: t.Name(), Partition: n}] = p.Leader
			}
		}
	}
	var ends map[inspect.PartitionID]inspect.Offset
	_, failed := m.cluster.WithAdminAt(ctx, img, func(ctx context.Context, admin *inspect.Admin) error {
		ends = admin.OffsetsAt(ctx, leaders, inspect.OffsetEnd)
		return nil
	})
	byID := map[fsm.UUID]int64{}
	for id := range leaders {
		t, _ := img.TopicByName(id.Topic)
		byID[t.ID()] += ends[id].Offset
		if err := cmp.Or(failed, ends[id].Err); err != nil {
			trouble[t.ID()], m.denied[id.Topic] = err, errors.Is(err, kerr.TopicAuthorizationFailed)
		}
	}
	sums := map[string]float64{}
	for id, sum := range byID {
		if trouble[id] == nil {
			sums[id.String()] = float64(sum)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.topicTrouble = trouble
	return sums
}

// Broker returns the traffic of a broker. It is empty until the broker has reported.
func (m *TrafficMonitor) Broker(id int32) Traffic {
	rate := func(counter string) sample.Series { return m.brokers.Series(fmt.Sprint(id, " ", counter)).Rate() }
	t := Traffic{RecordsIn: rate("records"), BytesIn: rate("in"), BytesOut: rate("out"), ReplicationBytesOut: rate("replication")}
	m.mu.Lock()
	defer m.mu.Unlock()
	t.Trouble = m.brokerTrouble
	return t
}

// Topic returns the traffic of a topic. In a cluster with very many topics, the first call may start its sampling.
func (m *TrafficMonitor) Topic(id fsm.UUID) Traffic {
	t := Traffic{RecordsIn: m.topics.Series(id.String()).Rate()}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.topicTrouble[id]; err != nil {
		t.Trouble = fmt.Sprint("cannot read all end offsets: ", err)
	}
	return t
}
