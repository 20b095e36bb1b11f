package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ListOffsets, key 2, versions 1 to 11: returns the offset of the first record at or after a timestamp, or -1 if no
// record matches. Negative timestamps are special:
//
//	-1  the high watermark, or the last stable offset with read_committed
//	-2  the log start offset
//	-3  the record with the largest timestamp (from version 7)
//	-4  the earliest local offset (from version 8); without tiered storage, the same as -2
//	-5  the latest tiered offset (from version 9); without tiered storage, always -1
//	-6  the earliest offset that awaits its upload (from version 11); without tiered storage, always -1
//
// Other negative values get UNSUPPORTED_VERSION, and a duplicate partition gets INVALID_REQUEST. A new leader returns
// OFFSET_NOT_AVAILABLE until its high watermark has caught up (KIP-207), or LEADER_NOT_AVAILABLE before version 5.
//
// With the replica id -2, any replica responds about its own log, up to its log end offset.
//
// A group coordinator adds private tagged fields to measure consumer lag, and needs ClusterAction instead of Describe;
// see package lag.
var listOffsetsAPI = api{
	key:        2,
	advertised: versions(1, 11),
	served:     versions(1, 11),
	early:      true,
	guard:      guard{topics: authorizer.Describe},
	handle:     handled((*Server).listOffsets),
}

const (
	// timestampEarliestLocal asks for the earliest offset on local disk (KIP-405).
	timestampEarliestLocal = -4
	// timestampLatestTiered asks for the latest offset in tiered storage (KIP-1005).
	timestampLatestTiered = -5
	// timestampPendingUpload asks for the earliest offset that is not yet in tiered storage (KIP-1023).
	timestampPendingUpload = -6
)

// debugReplicaID is the replica id of tools that compare replicas.
const debugReplicaID = -2

const (
	// maxTimestampVersion is the first version that supports the timestamp -3 (KIP-734).
	maxTimestampVersion = 7
	// earliestLocalVersion is the first version that supports [timestampEarliestLocal].
	earliestLocalVersion = 8
	// latestTieredVersion is the first version that supports [timestampLatestTiered].
	latestTieredVersion = 9
	// pendingUploadVersion is the first version that supports [timestampPendingUpload].
	pendingUploadVersion = 11
	// offsetNotAvailableVersion is the first version that supports OFFSET_NOT_AVAILABLE.
	offsetNotAvailableVersion = 5
)

// topicPartition identifies a partition by topic name.
type topicPartition struct {
	topic     string
	partition int32
}

func (s *Server) listOffsets(_ context.Context, c *call, req *kmsg.ListOffsetsRequest) (kmsg.Response, error) {
	find := c.finder()
	find.asBroker = c.open && lag.FromCoordinator(req) && c.authorizeBroker()
	resp := newResponse[*kmsg.ListOffsetsResponse](req)
	resp.Topics = make([]kmsg.ListOffsetsResponseTopic, 0, len(req.Topics))
	twice := repeatedPartitions(req)
	for _, t := range req.Topics {
		out := kmsg.NewListOffsetsResponseTopic()
		out.Topic = t.Topic
		out.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			answered := kmsg.NewListOffsetsResponseTopicPartition()
			answered.Partition, answered.Offset, answered.Timestamp = p.Partition, -1, -1
			if twice[topicPartition{t.Topic, p.Partition}] {
				answered.ErrorCode = kerr.InvalidRequest.Code
			} else {
				s.listOffset(find, req, t.Topic, p, &answered)
			}
			out.Partitions = append(out.Partitions, answered)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

func (s *Server) listOffset(
	find finder, req *kmsg.ListOffsetsRequest, topic string,
	p kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition,
) {
	id, code := find.byName(topic, p.Partition)
	if code != 0 {
		out.ErrorCode = code
		return
	}
	if find.asBroker && lag.FromMirror(req) && (s.config.Copying == nil || !s.config.Copying(id)) {
		out.ErrorCode = kerr.OffsetNotAvailable.Code
		return
	} else if find.asBroker {
		high, timestamps, err := s.config.Replicas.Backlog(id, p.CurrentLeaderEpoch, lag.Offsets(&p))
		if out.ErrorCode = s.code(err); err == nil {
			out.Offset = high
			lag.SetTimestamps(out, timestamps)
		}
		return
	}
	if !knowsTimestamp(p.Timestamp, req.Version) {
		out.ErrorCode = kerr.UnsupportedVersion.Code
		return
	}
	found, err := s.config.Replicas.ListOffset(id, replica.ListOffsetQuery{
		CurrentLeaderEpoch: p.CurrentLeaderEpoch,
		Timestamp:          withoutTiers(p.Timestamp),
		ReadCommitted:      req.IsolationLevel == 1 && req.ReplicaID != debugReplicaID,
		Debug:              req.ReplicaID == debugReplicaID,
	})
	if err != nil {
		out.ErrorCode = s.code(err)
		if errors.Is(err, replica.ErrOffsetNotAvailable) && req.Version < offsetNotAvailableVersion {
			out.ErrorCode = kerr.LeaderNotAvailable.Code
		}
		return
	}
	if p.Timestamp > timestampLatestTiered {
		out.Offset, out.Timestamp, out.LeaderEpoch = found.Offset, found.Timestamp, found.LeaderEpoch
	}
}

// knowsTimestamp reports whether a timestamp is valid in a request version.
func knowsTimestamp(timestamp int64, version int16) bool {
	switch timestamp {
	case replica.TimestampMax:
		return version >= maxTimestampVersion
	case timestampEarliestLocal:
		return version >= earliestLocalVersion
	case timestampLatestTiered:
		return version >= latestTieredVersion
	case timestampPendingUpload:
		return version >= pendingUploadVersion
	}
	return timestamp >= replica.TimestampEarliest
}

// withoutTiers replaces the tiered storage timestamps with ordinary ones. For those that have no offset, the lookup
// only verifies that this broker is the leader.
func withoutTiers(timestamp int64) int64 {
	if timestamp <= timestampEarliestLocal {
		return replica.TimestampEarliest
	}
	return timestamp
}

// repeatedPartitions returns the partitions that occur more than once.
func repeatedPartitions(req *kmsg.ListOffsetsRequest) map[topicPartition]bool {
	seen, twice := map[topicPartition]bool{}, map[topicPartition]bool{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			tp := topicPartition{t.Topic, p.Partition}
			if seen[tp] {
				twice[tp] = true
			}
			seen[tp] = true
		}
	}
	return twice
}
