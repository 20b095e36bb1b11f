package brokerd

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// hungAfter is how long a write or sync may take before its disk is reported as hung. A busy disk can need a second or
// two. A hung directory stays online, because the disk may return without having lost anything.
const hungAfter = 5 * time.Second

// directoryHealth describes the log directories. If the metadata log is outside of them, it adds that directory while
// it hangs.
func (b *Broker) directoryHealth() (list []*quorumv1.DirectoryHealth) {
	waiting, holder := b.metadata.Waiting(), b.directories.Metadata
	for _, d := range b.replicas.DirectoryHealth() {
		if holder != nil && holder.Path == d.Path {
			d.Waiting = max(d.Waiting, waiting)
		}
		list = append(list, describeDirectory(d))
	}
	if holder == nil && waiting >= hungAfter {
		list = append(list, describeDirectory(replica.DirectoryHealth{Directory: replica.Directory{Path: b.cfg.MetadataDir}, Waiting: waiting}))
	}
	return list
}

func describeDirectory(d replica.DirectoryHealth) *quorumv1.DirectoryHealth {
	out := &quorumv1.DirectoryHealth{
		Path: d.Path, State: quorumv1.DirectoryState_DIRECTORY_STATE_OK,
		FreeBytes: d.FreeBytes, TotalBytes: d.TotalBytes, ReserveBytes: d.ReserveBytes, JournalDamage: d.JournalDamage, NoJournal: d.NoJournal,
	}
	if !d.ID.IsZero() {
		out.DirectoryId = d.ID.Bytes()
	}
	switch {
	case d.Err != nil:
		out.State, out.Error = quorumv1.DirectoryState_DIRECTORY_STATE_FAILED, healthText(d.Err)
	case d.Waiting >= hungAfter:
		out.State, out.Error = quorumv1.DirectoryState_DIRECTORY_STATE_HUNG, fmt.Sprintf("a write or sync has not returned for %s", d.Waiting.Round(time.Second))
	case d.Full:
		out.State = quorumv1.DirectoryState_DIRECTORY_STATE_FULL
	}
	for _, t := range d.Largest {
		out.LargestTopics = append(out.LargestTopics, &quorumv1.TopicSize{Topic: t.Topic, SizeBytes: t.SizeBytes})
	}
	return out
}
