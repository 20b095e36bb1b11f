package replica

import (
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// The values of acks in a Produce request.
const (
	AcksNone   int16 = 0
	AcksLeader int16 = 1
	AcksAll    int16 = -1
)

// AppendOptions are the options of Manager.Append.
type AppendOptions struct {
	// Acks is the producer's setting. With AcksAll, Append checks min.insync.replicas first.
	Acks int16
	// LeaderEpoch is the leader epoch that the caller expects, or -1 to skip the check.
	LeaderEpoch int32
	// Urgent allows the append to use part of the reserved space on a nearly full disk.
	Urgent bool
	// Origin is partlog.OriginCoordinator for a producer's offsets, which have no sequence number.
	Origin partlog.Origin
	// Verification is needed if the batch opens a transaction; see Manager.BeginVerification.
	Verification partlog.Verification
	// AwaitRoleUntil lets the append wait for the metadata that makes this replica the leader. Zero means no wait.
	AwaitRoleUntil time.Time
}

// MarkerOptions are the options of Manager.AppendMarker.
type MarkerOptions struct {
	// LeaderEpoch is the leader epoch that the sender expects. Only an operator may pass -1 to skip the check: a new
	// leader does not recognize the late markers that were sent to an earlier one.
	LeaderEpoch int32
	partlog.MarkerSource
}

// Appended is the result of an append.
type Appended struct {
	ID fsm.PartitionID
	// LeaderEpoch is the epoch in which the records were appended.
	LeaderEpoch int32
	// BaseOffset and LastOffset are the offsets of the first and the last record. A duplicate batch gets the offsets of
	// the original.
	BaseOffset, LastOffset int64
	// LogAppendTimeMs is the broker's timestamp if the topic uses LogAppendTime, and otherwise -1.
	LogAppendTimeMs int64
	LogStartOffset  int64
	// Durable is true if the records must be on disk before they are acknowledged; see Manager.AwaitFlushed.
	Durable bool
	// Duplicate is true if the log already had the batch or the marker. The original may not be replicated yet.
	Duplicate bool
	// lostMarker is partlog.AppendInfo.LostMarker.
	lostMarker bool
}

// EpochEnd is the end of a leader epoch in a log. Epoch is the highest epoch that is not above the requested one, and
// EndOffset is the offset after its last record. Both are -1 if the log has no such epoch.
type EpochEnd struct {
	Epoch     int32
	EndOffset int64
}

// Special values of ListOffsetQuery.Timestamp, as in Kafka's protocol.
const (
	TimestampLatest   int64 = -1
	TimestampEarliest int64 = -2
	TimestampMax      int64 = -3
)

// ListOffsetQuery is a lookup of an offset by timestamp.
type ListOffsetQuery struct {
	// CurrentLeaderEpoch is the leader epoch that the caller expects, or -1 to skip the check.
	CurrentLeaderEpoch int32
	// Timestamp is in Unix milliseconds, or one of the Timestamp constants.
	Timestamp int64
	// ReadCommitted ends the log at the last stable offset instead of the high watermark.
	ReadCommitted bool
	// Debug asks about this replica's whole log, also on a follower and above the high watermark (Kafka's replica id -2).
	Debug bool
}

// ListOffsetResult describes the first record at or after the timestamp. All fields are -1 if there is no such record.
type ListOffsetResult struct {
	Offset, Timestamp int64
	LeaderEpoch       int32
}
