package rpc

import (
	"context"
	"errors"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/history"
)

// pastReadersMax is how many followers are told of the past at a time (I20): each has one piece of the history in memory.
// Further ones are given a snapshot, which they share.
const pastReadersMax = 8

// sendFromHistory sends entries that the feed no longer has out of the node's history, as far as it reaches, and reports whether it sent
// any. It sends none where the history has a hole, or where a snapshot is smaller.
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
		f.Logger.Warn("the history cannot be read for a follower, which is given a snapshot", "error", err)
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
		f.Logger.Warn("the history cannot be read for a follower", "error", failed)
	}
	if err == nil {
		err = context.Cause(ctx)
	}
	return f.next > begin, err
}

// Bytes of a snapshot, about: what is measured is a little less (docs/performance.md).
const (
	bytesPerPartition = 36
	bytesPerDirectory = 20 // of a replica, where the metadata say in which one it is
	bytesPerTopic     = 40
	bytesPerBroker    = 100
	// directorySamples is how many partitions are looked at for directories: mostly all say them, or none.
	directorySamples = 64
)

// snapshotBytes is about the size of an image's snapshot, known without encoding it.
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

// errAhead is returned for a piece that does not hold what the follower needs next.
var errAhead = errors.New("the history has a gap within a piece")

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
