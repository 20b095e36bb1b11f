package brokerd

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// witnessInterval is the time between two reports, and the time without a controller after which they start.
const witnessInterval = time.Second

// witness records the last commit that the quorum announced. If the quorum loses its disks, `skiff quorum recover`
// needs that to find the best copy and to report what is missing. It is safe for concurrent use.
type witness struct {
	mu sync.Mutex
	// mu guards the following.
	//
	// announced and verifiedMs are the highest values in the beats of lineage.
	lineage    fsm.LineageID
	announced  *quorumv1.Position
	verifiedMs int64
	// served is the time of the last beat from an active controller that continues this broker's metadata.
	served time.Time
}

// observe records a beat. img is the broker's image, or nil.
func (w *witness) observe(beat *controllerv1.Beat, img *fsm.Image) {
	if img == nil || beat.GetBehind() || !proto.Equal(beat.GetLineage(), img.Lineage().ID.Proto()) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lineage != img.Lineage().ID {
		w.lineage, w.announced, w.verifiedMs = img.Lineage().ID, nil, 0
	}
	if beat.GetNextMetadataOffset() > w.announced.GetNextMetadataOffset() {
		w.announced = &quorumv1.Position{ControllerEpoch: beat.GetControllerEpoch(), NextMetadataOffset: beat.GetNextMetadataOffset()}
	}
	w.verifiedMs = max(w.verifiedMs, beat.GetLeaderVerifiedMs())
	if beat.GetLeaderVerifiedMs() > 0 && beat.GetControllerEpoch() == img.ControllerEpoch() {
		w.served = time.Now()
	}
}

// untilDue returns the time until the reports start, unless an active controller sends a beat first.
func (w *witness) untilDue() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Until(w.served.Add(witnessInterval))
}

// position returns the report for img.
func (w *witness) position(img *fsm.Image) *quorumv1.BrokerPosition {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &quorumv1.BrokerPosition{
		ClusterId: img.ClusterID(), Lineage: img.Lineage().ID.Proto(), LastBatchTimeMs: img.LastBatchTimeMs(),
		Applied: &quorumv1.Position{ControllerEpoch: img.ControllerEpoch(), NextMetadataOffset: img.NextOffset()},
	}
	if w.lineage == img.Lineage().ID {
		p.Announced, p.LeaderVerifiedMs = w.announced, w.verifiedMs
	}
	return p
}

// reportPositions sends the broker's position to all quorum nodes while it has no active controller. The first report
// goes out at startup, because a restarted quorum waits for it (docs/internals/design/recovery.md#rollback).
func (b *Broker) reportPositions(ctx context.Context) {
	for next := time.Now(); sleep.For(ctx, time.Until(next)); {
		if wait := b.witness.untilDue(); wait > 0 {
			next = time.Now().Add(wait)
			continue
		}
		next = time.Now().Add(witnessInterval)
		if img := b.metadata.Image(); img != nil {
			p := b.witness.position(img)
			p.BrokerId, p.Faulty = b.cfg.NodeID, b.metadata.Alarm() != nil
			p.Intact = b.lastStop.IntactSince != logdir.UnknownEpoch || b.lastStop.CleanEpoch >= 0
			b.client.ReportPosition(ctx, p, img)
		}
	}
}
