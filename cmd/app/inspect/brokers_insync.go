package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// ErrNoController is the obstacle while no controller is active. A dead broker is not fenced then, so the metadata
// proves nothing.
var ErrNoController = errors.New("no controller is active, so the metadata may be stale")

// Readiness says whether a broker is active and in the ISR of its partitions.
type Readiness struct {
	Broker Broker
	// Obstacle is nil if it is.
	Obstacle error
	// HeardMs is the time of the broker's last heartbeat, if it is positive.
	HeardMs int64
}

// ServedReadiness checks a broker with Kafka's requests alone. It needs Describe on the cluster and on the broker's
// topics. Partitions without a leader do not count, nor do replicas that a reassignment is adding.
func (c *Cluster) ServedReadiness(ctx context.Context, id int32) (r Result[Readiness], err error) {
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		if r.Value, err = admin.awaitBroker(ctx, id); err != nil || r.Value.Obstacle != nil {
			return err
		}
		return admin.checkInSync(ctx, &r.Value)
	})
	return r, err
}

// awaitBroker gives a broker some time to apply the metadata that the active controller has now.
func (a *Admin) awaitBroker(ctx context.Context, id int32) (r Readiness, _ error) {
	r.Broker.ID = id
	catchUp, cancel := WithCatchUpTimeout(ctx, a.Timeout)
	defer cancel()
	for target := int64(-1); ; {
		now, err := fetchOffsets(ctx, nil, a.Kafka)
		if errors.Is(err, kerr.LeaderNotAvailable) {
			r.Obstacle = ErrNoController
			return r, nil
		} else if err != nil {
			return r, err
		}
		if target < 0 {
			target = now.next
		}
		applied, registered := now.brokers[id]
		if r.HeardMs = now.heardMs[id]; applied >= target {
			return r, nil
		}
		if !registered || !sleep.For(catchUp, 4*PollInterval) {
			r.Obstacle = fmt.Errorf("broker %d is not running, or has not applied the current metadata", id)
			return r, nil
		}
	}
}

// checkInSync asks the broker itself, because another one may have older metadata.
func (a *Admin) checkInSync(ctx context.Context, r *Readiness) error {
	id := r.Broker.ID
	dirs, silent := AskEach[*kmsg.DescribeLogDirsResponse](ctx, a,
		map[int32]kmsg.Request{id: kmsg.NewPtrDescribeLogDirsRequest()})
	if r.Obstacle = silent[id]; r.Obstacle != nil {
		return nil
	}
	served, silent := AskEach[*kmsg.MetadataResponse](ctx, a, map[int32]kmsg.Request{id: kmsg.NewPtrMetadataRequest()})
	if r.Obstacle = silent[id]; r.Obstacle != nil {
		return nil
	}
	if err := kerr.ErrorForCode(dirs[id].ErrorCode); err != nil {
		return err
	}
	if !slices.ContainsFunc(served[id].Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == id }) {
		r.Obstacle = fmt.Errorf("broker %d is fenced", id)
		return nil
	}
	topics := topicsIn(served[id])
	if err := a.checkVisible(ctx, dirs[id], topics); err != nil {
		return err
	}
	d := brokerAsServed(kmsg.DescribeClusterResponseBroker{NodeID: id}, topics)
	r.Broker, r.Broker.Listeners = d.Broker, nil
	if d.OutOfISR == 0 {
		return nil
	}
	moves, err := a.Reassignments(ctx)
	if err != nil {
		return err
	}
	lags := func(p BrokerReplica) bool {
		return !p.InISR && p.Leader >= 0 && !slices.Contains(moves[p.id()].AddingReplicas, id)
	}
	if i := slices.IndexFunc(d.Partitions, lags); i >= 0 {
		r.Obstacle = fmt.Errorf("broker %d is not in the ISR of %s, which broker %d leads",
			id, d.Partitions[i].id(), d.Partitions[i].Leader)
	}
	return nil
}

// checkVisible fails if the broker has replicas of topics that the user may not describe. Metadata omits those
// silently, so the broker would seem to be in sync, and the operator would stop the next one.
func (a *Admin) checkVisible(ctx context.Context, dirs *kmsg.DescribeLogDirsResponse, visible []Topic) error {
	seen := map[string]bool{}
	for _, t := range visible {
		seen[t.Name] = true
	}
	var missing []string
	for id := range logsIn(dirs) {
		if !seen[id.Topic] {
			seen[id.Topic], missing = true, append(missing, id.Topic)
		}
	}
	if missing == nil {
		return nil
	}
	named, err := a.topics(ctx, missing...) // a topic can also be missing because it was just deleted
	if i := slices.IndexFunc(named, func(t Topic) bool { return errors.Is(t.Err, kerr.TopicAuthorizationFailed) }); i >= 0 {
		return exit.Failed("grant Describe on all topics, or pass --controllers",
			"cannot check the replicas of topic %s: you may not describe it", named[i].Name)
	}
	return err
}
