package rpc

import (
	"context"
	"errors"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/history"
)

// maxHistoryReaders limits the followers that are served from the history concurrently (I20), because each holds a piece
// of it in memory. Further followers share a snapshot.
const maxHistoryReaders = 8

// sendFromHistory sends older entries from the history on disk and reports whether it sent any. It sends
// none if the history has a gap or a snapshot would be smaller.
func (f *follower) sendFromHistory(ctx context.Context) (bool, error) {
	if f.History == nil {
		return false, nil
	}
	select {
	case f.historyReaders <- struct{}{}:
		defer func() { <-f.historyReaders }()
	default:
		return false, nil
	}
	image := snapshotBytes(f.Feed.Image())
	cost, ok, err := f.History.Cost(ctx, f.lineage, f.next, image)
	if err != nil {
		f.Logger.Warn("failed to read the history, sending a snapshot instead", "error", err)
		return false, nil
	}
	if !ok || cost >= image {
		return false, nil
	}
	begin := f.next
	failed := f.History.Pieces(ctx, f.lineage, f.next, func(p history.Piece) error {
		err = f.sendPiece(ctx, p)
		return err
	})
	if err == nil && failed != nil && ctx.Err() == nil {
		f.Logger.Warn("failed to read the history for a metadata stream", "error", failed)
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	return f.next > begin, err
}

// Approximate encoded sizes in a snapshot, rounded up from measurements.
const (
	bytesPerPartition = 36
	bytesPerDirectory = 20 // for each replica with an assigned log directory
	bytesPerTopic     = 40
	bytesPerBroker    = 100
	// directorySamples is the number of partitions that are sampled for directories. Usually all have them or none
	// does.
	directorySamples = 64
)

// snapshotBytes estimates the size of an image's snapshot without encoding it.
func snapshotBytes(img *fsm.Image) int64 {
	samples, directories := int64(0), int64(0)
	for t := range img.Topics() {
		for _, p := range t.Partitions() {
			if samples++; samples > directorySamples {
				break
			}
			directories += int64(len(p.Directories))
		}
		if samples > directorySamples {
			break
		}
	}
	partitions := int64(img.NumPartitions())
	bytes := partitions*bytesPerPartition + int64(img.NumTopics())*bytesPerTopic + int64(img.NumBrokers())*bytesPerBroker
	return bytes + partitions*directories*bytesPerDirectory/max(min(samples, directorySamples), 1)
}

// errAhead is returned when a piece of the history skips the follower's next offset.
var errAhead = errors.New("unexpected gap in the metadata history")

// sendPiece sends the entries of a piece that the follower does not have.
func (f *follower) sendPiece(ctx context.Context, p history.Piece) error {
	entries, err := p.Entries()
	if err != nil {
		return err
	}
	for i, e := range entries {
		if e.GetFirstMetadataOffset() < f.next {
			continue
		}
		if e.GetFirstMetadataOffset() > f.next {
			return errAhead
		}
		if err := f.sendEntry(ctx, e); err != nil {
			return err
		}
		if f.next = p.Next; i+1 < len(entries) {
			f.next = entries[i+1].GetFirstMetadataOffset()
		}
	}
	return nil
}
