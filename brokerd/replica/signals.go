package replica

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// A follower sends four signals for which Kafka's Fetch has no field, so ordinary fields carry them. Only this file
// knows how. docs/internals/formats/broker-requests.md describes them.

// 1. The client id marks a follower before its request has arrived in full, so that it does not queue behind clients.

func fetcherClientID(broker int32) string { return fmt.Sprintf("broker-%d-fetcher", broker) }

// IsFetcherClientID reports whether a client id claims to be a follower's.
func IsFetcherClientID(id string) bool {
	return strings.HasPrefix(id, "broker-") && strings.HasSuffix(id, "-fetcher")
}

// 2. The byte limit of each partition carries the follower's condition, like a TCP receive window.

// condition is the state of a follower's disk and log. A later one takes precedence.
type condition uint8

const (
	conditionHealthy condition = iota
	// conditionShort: the disk will soon reach its reserve. Only a mirrored partition reports it, and the mirror waits.
	conditionShort
	// conditionDamaged: the log has a corrupt batch. It gets no consumers, and does not replace a damaged leader.
	conditionDamaged
	// conditionFull: the disk has reached its reserve. The leader also refuses producers.
	conditionFull
	// conditionPaused: the leader also sends no records. The fetch still reports the follower's position, and returns
	// the high watermark and the log start offset, which the follower needs to delete records.
	conditionPaused
)

// conditionBytes has the byte limit of each condition. Every other limit means conditionHealthy.
var conditionBytes = [...]int32{
	conditionShort: fetchPartitionBytesMax - 3, conditionDamaged: fetchPartitionBytesMax - 2,
	conditionFull: fetchPartitionBytesMax - 1, conditionPaused: 0,
}

// encodePosition converts a follower's position to a partition of its request.
func encodePosition(f FetchPartition) kmsg.FetchRequestTopicPartition {
	q := kmsg.NewFetchRequestTopicPartition()
	q.Partition, q.FetchOffset, q.LogStartOffset = f.ID.Partition, f.Offset, f.LogStartOffset
	q.CurrentLeaderEpoch, q.LastFetchedEpoch = f.CurrentLeaderEpoch, f.LastFetchedEpoch
	if q.PartitionMaxBytes = int32(f.MaxBytes); f.condition != conditionHealthy {
		q.PartitionMaxBytes = conditionBytes[f.condition]
	}
	return q
}

// DecodePosition converts a partition of a request from replicaID, which may be ConsumerReplicaID.
func DecodePosition(q *kmsg.FetchRequestTopicPartition, id fsm.PartitionID, replicaID int32) FetchPartition {
	f := FetchPartition{
		ID: id, Offset: q.FetchOffset, LogStartOffset: q.LogStartOffset, MaxBytes: max(int(q.PartitionMaxBytes), 0),
		CurrentLeaderEpoch: q.CurrentLeaderEpoch, LastFetchedEpoch: q.LastFetchedEpoch,
	}
	for c := conditionShort; c <= conditionPaused && replicaID != ConsumerReplicaID; c++ {
		if f.MaxBytes == int(conditionBytes[c]) {
			f.condition = c
		}
	}
	return f
}

// 3. A Fetch without partitions and without a session ends the follower's long polls; see fetcher.endOutdatedPolls.

func newEndPolls(broker int32, brokerEpoch int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch = wire.ReplicaFetchVersion, -1
	req.ReplicaState.ID, req.ReplicaState.Epoch = broker, brokerEpoch
	return req
}

// IsEndPolls returns FetchRequest.EndPolls for a request.
func IsEndPolls(req *kmsg.FetchRequest) bool {
	return req.ReplicaState.ID >= 0 && req.SessionEpoch < 0 && len(req.Topics) == 0
}

// 4. An in-sync follower verifies checksums for its leader. It drops a wrong batch, and so repeats its offset.

// asksForChecksums reports whether the leader must verify the batches of a fetch that has just arrived.
func asksForChecksums(f FetchPartition, last *progress) bool { return f.Offset == last.end }
