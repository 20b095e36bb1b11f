package brokerd

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// witnessInterval is the time between two reports, and the time without a controller after which they start.
const witnessInterval = time.Second

// witness records the last commit that the quorum announced. If the quorum loses its disks, `skiff quorum recover` needs
// that to find the best copy and to report what is missing. It is safe for concurrent use.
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

// position returns the report for img, or nil if none is due.
func (w *witness) position(img *fsm.Image) *quorumv1.BrokerPosition {
	w.mu.Lock()
	defer w.mu.Unlock()
	if img == nil || time.Since(w.served) < witnessInterval {
		return nil
	}
	p := &quorumv1.BrokerPosition{
		ClusterId: img.ClusterID(), Lineage: img.Lineage().ID.Proto(),
		Applied: &quorumv1.Position{ControllerEpoch: img.ControllerEpoch(), NextMetadataOffset: img.NextOffset()},
	}
	if w.lineage == img.Lineage().ID {
		p.Announced, p.LeaderVerifiedMs = w.announced, w.verifiedMs
	}
	return p
}

// reportPositions sends the broker's position to all quorum nodes while it has no active controller.
func (b *Broker) reportPositions(ctx context.Context) {
	ticker := time.NewTicker(witnessInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		img := b.metadata.Image()
		if p := b.witness.position(img); p != nil {
			p.BrokerId, p.Faulty = b.cfg.NodeID, b.metadata.Alarm() != nil
			b.client.ReportPosition(ctx, p, img)
		}
	}
}
