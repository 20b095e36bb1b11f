package brokerd

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// reportDelay batches changes that arrive close together.
	reportDelay = 50 * time.Millisecond
	// reportPause is the minimum time between reports, so that deleting many topics does not cause one report each.
	reportPause = time.Second
	// reportRetry is the delay before a failed report is retried.
	reportRetry = 500 * time.Millisecond
	// reportTimeout bounds one attempt.
	reportTimeout = 30 * time.Second
)

// inventoryClient is the part of the quorum client that the reporter uses.
type inventoryClient interface {
	ReportInventory(ctx context.Context, brokerID int32, brokerEpoch, metadataOffset int64, replicas []*controllerv1.ReplicaInventory) error
}

// reporter sends the inventory, the list of this broker's logs, to the controller. It reports after each registration
// and controller change, when partitions start to await inventories, and when the strays change. It has its own
// goroutine, so that a large report delays neither heartbeats nor metadata.
type reporter struct {
	controller inventoryClient
	nodeID     int32
	logger     hclog.Logger
	// key returns the current reportKey, or false if the broker cannot report yet.
	key func() (reportKey, bool)
	// gather lists the logs.
	gather func(also func(fsm.PartitionID) bool) ([]*controllerv1.ReplicaInventory, error)

	// poke wakes run. It has a buffer of one.
	poke chan struct{}

	// last is the key of the last accepted report. The run goroutine owns it.
	last reportKey
}

// reportKey identifies a report. A new report is due whenever the key changes.
type reportKey struct {
	brokerEpoch int64
	// controllerEpoch is part of the key because a controller keeps inventories only in memory.
	controllerEpoch int64
	// generation increases when the inventory changes.
	generation uint64
	// img is the image that the replica manager has applied.
	img *fsm.Image
}

func (o reportKey) same(p reportKey) bool {
	return o.brokerEpoch == p.brokerEpoch && o.controllerEpoch == p.controllerEpoch && o.generation == p.generation
}

func (b *Broker) newReporter() *reporter {
	return &reporter{
		controller: b.client, nodeID: b.cfg.NodeID, logger: b.logger.Named("inventory"), poke: make(chan struct{}, 1),
		key: func() (reportKey, bool) {
			return newReportKey(b.cfg.NodeID, b.session.epoch(), b.session.lastHeardBy(), b.replicas.InventoryState())
		},
		gather: func(also func(fsm.PartitionID) bool) ([]*controllerv1.ReplicaInventory, error) {
			return b.replicas.Inventory(also)
		},
	}
}

// newReportKey returns false while it is too early to report. The replica manager must first apply two records: this
// broker's registration, and the claim of the current controller (epoch heardBy). Before that, a log could still grow
// under a role from before a restore, or a deleted replica could be missing from the strays.
func newReportKey(nodeID int32, epoch, heardBy int64, state replica.InventoryState) (reportKey, bool) {
	if epoch < 0 || state.Image == nil || heardBy <= state.Image.EpochBase() || heardBy > state.Image.ControllerEpoch() {
		return reportKey{}, false
	}
	me, ok := state.Image.Broker(nodeID)
	if !ok || me.Epoch != epoch {
		return reportKey{}, false
	}
	return reportKey{brokerEpoch: epoch, controllerEpoch: heardBy, generation: state.Generation, img: state.Image}, true
}

// nudge makes the reporter check whether a report is due. It does not block.
func (r *reporter) nudge() {
	select {
	case r.poke <- struct{}{}:
	default:
	}
}

// run reports until ctx ends.
func (r *reporter) run(ctx context.Context) {
	for {
		select {
		case <-r.poke:
		case <-ctx.Done():
			return
		}
		wait := reportDelay
		for pending := true; pending; {
			if !sleep.For(ctx, wait) {
				return
			}
			pending, wait = r.report(ctx)
		}
		if !sleep.For(ctx, wait) {
			return
		}
	}
}

// report sends a report if one is due. It returns whether a retry is needed, and the delay before the next report.
func (r *reporter) report(ctx context.Context) (pending bool, wait time.Duration) {
	now, ok := r.key()
	if !ok || now.same(r.last) {
		return false, 0
	}
	list, err := r.gather(lateIn(now.img, r.nodeID))
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		err = r.controller.ReportInventory(ctx, r.nodeID, now.brokerEpoch, now.img.NextOffset(), list)
	}
	if err != nil {
		if ctx.Err() == nil {
			r.logger.Warn("cannot report the log inventory to the controller; retrying", "replicas", len(list), "error", err)
		}
		return true, reportRetry
	}
	r.last = now
	r.logger.Debug("inventory reported", "replicas", len(list), "broker_epoch", now.brokerEpoch,
		"controller_epoch", now.controllerEpoch, "metadata_offset", now.img.AppliedOffset())
	return false, reportPause
}

// lateIn selects the partitions that elected a leader without this broker's inventory. The controller still needs it to
// determine whether records were lost.
func lateIn(img *fsm.Image, nodeID int32) func(fsm.PartitionID) bool {
	late := map[fsm.PartitionID]bool{}
	for id, e := range img.RecoveryElections() {
		late[id] = replica.LateIn(e, nodeID)
	}
	return func(id fsm.PartitionID) bool { return late[id] }
}
