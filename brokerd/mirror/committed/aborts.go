package committed

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// Aborts finds the record batches of aborted transactions in a fetch response, as Kafka's CompletedFetch does.
type Aborts struct {
	// ahead holds the transactions that have not begun yet, by first offset.
	ahead []kmsg.FetchResponseTopicPartitionAbortedTransaction
	// open holds the producers whose current transaction is aborted.
	open map[int64]bool
}

// NewAborts takes the list of one partition in a response, and sorts it.
func NewAborts(listed []kmsg.FetchResponseTopicPartitionAbortedTransaction) *Aborts {
	slices.SortFunc(listed, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return &Aborts{ahead: listed, open: map[int64]bool{}}
}

// Hides reports whether a consumer skips a batch. It must see all batches in order.
func (a *Aborts) Hides(h recordbatch.Header, batch []byte) bool {
	for ; len(a.ahead) > 0 && a.ahead[0].FirstOffset <= h.LastOffset(); a.ahead = a.ahead[1:] {
		a.open[a.ahead[0].ProducerID] = true
	}
	if !h.IsControl() {
		return h.IsTransactional() && a.open[h.ProducerID]
	}
	if marker, err := recordbatch.ParseMarker(batch); err == nil && !marker.Commit {
		delete(a.open, h.ProducerID)
	}
	return true
}
