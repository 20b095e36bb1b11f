package brokerd

import (
	"cmp"
	"slices"

	"github.com/skiffmq/skiff/brokerd/stray"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// addGivenUp adds the newest tails that may hold acknowledged records to a report. Those that still have their records
// come first, because an operator can act on them.
func addGivenUp(h *quorumv1.BrokerHealth, tails []stray.Tail) {
	tails = slices.SortedStableFunc(slices.Values(tails), func(a, b stray.Tail) int {
		return cmp.Or(cmp.Compare(min(b.Bytes, 1), min(a.Bytes, 1)), b.Since.Compare(a.Since))
	})
	h.GivenUpCount = int32(len(tails))
	for _, t := range atMost(tails, healthItemsMax) {
		h.GivenUp = append(h.GivenUp, &quorumv1.GivenUpRecords{
			Topic: t.Topic, PartitionId: t.ID.Partition, FirstOffset: t.First, LastOffset: t.Last, LeaderEpoch: t.LeaderEpoch,
			TimeMs: t.Since.UnixMilli(), Path: t.Path, Kept: t.Bytes > 0 || t.Err != nil,
		})
	}
}
