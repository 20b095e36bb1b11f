package command

import (
	"context"
	"fmt"
	"io"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/fsm"
)

// offline saves a snapshot from a data directory. If only part of it is readable, it saves that part and sets
// s.incomplete.
func (s *saving) offline(_ context.Context, sink *snapshotSink) (saved, error) {
	from, err := readDirectory(s.dataDir)
	if err != nil {
		return saved{}, err
	}
	s.warn(from)
	img := from.image
	if s.committed {
		img = from.committed
	}
	if err := fsm.WriteSnapshot(img, io.MultiWriter(sink, newProgress(s.stderr, "saved"))); err != nil {
		return saved{}, config.Failed("free disk space, or save to another disk", "%v", err)
	}
	if from.trouble != nil {
		s.incomplete = fmt.Errorf("the disk could not be read beyond metadata offset %d: %w", from.image.AppliedOffset(), from.trouble)
	}
	return saved{
		Source: from.source, ClusterID: img.ClusterID(), Lineage: img.Lineage().ID.String(),
		MetadataOffset: img.AppliedOffset(), KnownCommitted: from.committed.AppliedOffset(),
	}, nil
}

// warn explains the risk if the disk has entries that may be uncommitted.
func (s *saving) warn(from *diskMetadata) {
	known, last := from.committed.AppliedOffset(), from.image.AppliedOffset()
	if known == last {
		return
	}
	fmt.Fprintf(s.stderr, "metadata offsets up to %d are committed; offsets %d to %d (%d entries) may be uncommitted\n", known, known+1, last, from.unknown)
	if s.committed {
		fmt.Fprintln(s.stderr, "--committed omits those entries, so the snapshot may lack acknowledged changes")
		return
	}
	fmt.Fprintln(s.stderr, "the snapshot includes those entries, so it may contain unacknowledged changes; pass --committed to omit them")
}
