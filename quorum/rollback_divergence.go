package quorum

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// entryLookupsMax limits the concurrent calls of hasOtherEntry, because each holds a piece of the history in memory
// (I20).
const entryLookupsMax = 8

// lacksPosition reports whether a broker has applied records of this lineage that this node does not have.
//
// After a rollback, Raft uses the same terms again, so the quorum can reach the broker's position with other records.
// Those were decided at another time, so the time of the last batch is compared too. The digest would not do, because
// it also differs on a broker that has folded the right entries wrongly.
func (r *rollback) lacksPosition(ctx context.Context, p *quorumv1.BrokerPosition) bool {
	img, applied := r.machine.image.Load(), recovery.PositionFromProto(p.GetApplied())
	switch {
	case !proto.Equal(p.GetLineage(), img.Lineage().ID.Proto()):
		return false
	case recovery.PositionOf(img).Lacks(applied, img.ClaimOffset()):
		return true
	case p.GetLastBatchTimeMs() == 0:
		return false
	case applied.Next == img.NextOffset():
		return p.GetLastBatchTimeMs() != img.LastBatchTimeMs()
	}
	other, err := r.hasOtherEntry(ctx, applied, p.GetLastBatchTimeMs())
	if err != nil && ctx.Err() == nil {
		if suppressed, due := r.lookupLog.Allow("lookup"); due {
			r.logger.Warn("could not compare a broker's metadata with the history", "metadata_offset", applied.Next-1, "error", err, "suppressed", suppressed)
		}
	}
	return other
}

// hasDiverged implements [rpc.Deps.HasDiverged].
func (r *rollback) hasDiverged(ctx context.Context, req *controllerv1.FollowRequest) bool {
	return req.GetLastBatchTimeMs() != 0 && r.lacksPosition(ctx, &quorumv1.BrokerPosition{
		Lineage: req.GetLineage(), LastBatchTimeMs: req.GetLastBatchTimeMs(),
		Applied: &quorumv1.Position{ControllerEpoch: req.GetControllerEpoch(), NextMetadataOffset: req.GetNextMetadataOffset()},
	})
}

// hasOtherEntry reports whether this node's log differs from one that ends at end with a batch of timeMs. It returns
// false if the node no longer keeps that part of the log.
func (r *rollback) hasOtherEntry(ctx context.Context, end recovery.Position, timeMs int64) (bool, error) {
	select {
	case r.entryLookups <- struct{}{}:
		defer func() { <-r.entryLookups }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	entry, err := r.entryContaining(ctx, end.Next-1)
	if entry == nil || err != nil {
		return false, err
	}
	envelope, err := fsm.DecodeEnvelope(entry.GetEnvelope())
	if err != nil {
		return false, err
	}
	ownEnd, ownTimeMs := recovery.Position{Epoch: entry.GetControllerEpoch(), Next: entry.GetFirstMetadataOffset()}, int64(0)
	for _, batch := range envelope.GetBatches() {
		ownEnd.Next += int64(len(batch.GetRecords()))
		ownTimeMs = batch.GetTimeMs()
	}
	return ownEnd != end || ownTimeMs != timeMs, nil
}

// entryContaining returns the entry with the record at a metadata offset, from the feed or the history. It returns nil
// if neither has it.
func (r *rollback) entryContaining(ctx context.Context, offset int64) (*controllerv1.EntryApplied, error) {
	found := r.feed.Containing(offset)
	if found != nil || r.history == nil {
		return found, nil
	}
	err := r.history.Pieces(ctx, r.plan.LineageID(), offset, func(p history.Piece) error {
		entries, err := p.Entries()
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.GetFirstMetadataOffset() <= offset && offset < p.Next {
				found = e
			}
		}
		return history.ErrStop
	})
	return found, err
}
