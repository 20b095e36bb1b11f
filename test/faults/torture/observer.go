package torture

import (
	"context"
	"sync"

	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/harness/records"
)

// observer polls the status and metadata of every node.
type observer struct {
	system  *system
	running sync.WaitGroup

	// mu guards watch.
	mu    sync.Mutex
	watch *records.Watch
}

func newObserver(s *system) *observer { return &observer{system: s, watch: records.NewWatch()} }

// start polls each node in its own goroutine until ctx is done.
func (o *observer) start(ctx context.Context) {
	for _, n := range o.system.nodes {
		o.running.Go(func() {
			for ctx.Err() == nil {
				o.look(ctx, n)
				rest(ctx, lull)
			}
		})
	}
}

// violations waits for the last poll, and returns the violations and the number of polls.
func (o *observer) violations() ([]records.Violation, int) {
	o.running.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.watch.Violations(), o.watch.Sightings()
}

// look polls one node. It uses a broker's metadata only if the pid is the same before and after the request.
func (o *observer) look(ctx context.Context, n localcluster.Node) {
	before, err := o.system.cluster.Status(n.Name)
	if err != nil {
		return // it is down or frozen
	}
	o.see(n.Name, before)
	if n.Role != localcluster.Broker {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	topic, err := o.system.views[n.Name].Topic(ctx, o.system.topic)
	if err != nil {
		return
	}
	after, err := o.system.cluster.Status(n.Name)
	if err != nil || after.PID != before.PID {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range topic.Partitions {
		o.watch.SeeLeader(records.Leadership{
			Broker: n.Name, PID: after.PID, Topic: topic.TopicID,
			Partition: p.Partition, LeaderEpoch: p.LeaderEpoch, Leader: p.Leader,
		})
	}
}

func (o *observer) see(name string, s daemon.Status) {
	seen := records.Sighting{
		Node: name, PID: s.PID, Lineage: s.Lineage.Number, LineageUUID: s.Lineage.UUID, Offset: s.MetadataOffset,
		ControllerEpoch: s.ControllerEpoch, Digest: s.Digest, BrokerEpoch: -1,
	}
	if s.BrokerStatus != nil {
		seen.BrokerEpoch = s.BrokerEpoch
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.watch.See(seen)
}
