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

// ConsumerReplicaID is the replica id that consumers send in a Fetch request.
const ConsumerReplicaID int32 = -1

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

// FetchRequest is the fetch of a consumer or a follower.
type FetchRequest struct {
	// ReplicaID is the follower's broker id, ConsumerReplicaID for a client.
	ReplicaID int32
	// ReplicaEpoch is the follower's broker epoch, -1 if it sends none.
	ReplicaEpoch int64
	// MaxWait is how long to wait for MinBytes.
	MaxWait time.Duration
	// MinBytes and MaxBytes bound all partitions together. The first record batch is returned even if it is larger.
	MinBytes, MaxBytes int
	// ReadCommitted makes a consumer read up to the last stable offset, and fills FetchResult.Aborted.
	ReadCommitted bool
	// AnyReplica lets an in-sync follower serve a consumer (KIP-392).
	AnyReplica bool
	// Near, if not nil, reports whether a broker is closer to the consumer than this one. It must not block.
	Near func(broker int32) bool
	// Partitions are read in this order until MaxBytes is reached.
	Partitions []FetchPartition
	// Buffers supplies the memory for the records. If it is nil, Fetch allocates.
	Buffers Buffers
	// KeepRegion, if not nil, allows FetchResult.Region for a consumer. Fetch passes it every region that it opens, and
	// Buffers.Release must close them.
	KeepRegion func(*Region)
	// Waited, if not nil, is called at the end of a fetch that had to wait, with the time at which the wait began.
	Waited func(begun time.Time)
	// Idle, if not nil, grows by the time for which the fetch was blocked until records arrived or MaxWait passed.
	Idle *time.Duration
}

// FetchPartition is one partition of a fetch.
type FetchPartition struct {
	ID fsm.PartitionID
	// Offset is the first offset to read. A follower sends its log end offset.
	Offset int64
	// LogStartOffset is the follower's log start offset.
	LogStartOffset int64
	// CurrentLeaderEpoch is the leader epoch that the caller expects, or -1 to skip the check.
	CurrentLeaderEpoch int32
	// LastFetchedEpoch is the leader epoch of the record before Offset, or -1. The leader uses it to detect a diverging
	// log (KIP-595).
	LastFetchedEpoch int32
	// MaxBytes limits the records from this partition. From a follower, see also fetchBytesLow and fetchBytesPaused.
	MaxBytes int
}

// FetchResult is the result for one partition of a fetch.
type FetchResult struct {
	ID  fsm.PartitionID
	Err error
	// HighWatermark, LastStableOffset and LogStartOffset are -1 if unknown. They are also set with ErrOffsetOutOfRange,
	// so that a follower can restart at the leader's start offset.
	HighWatermark, LastStableOffset, LogStartOffset int64
	// Records holds whole record batches and is never nil. It is valid until the caller releases FetchRequest.Buffers.
	Records []byte
	// Region, if not nil, holds the batches instead of Records.
	Region *Region
	// Aborted lists the aborted transactions that overlap Records, sorted by first offset.
	Aborted []partlog.AbortedTxn
	// Diverging is set if the caller's log diverges from the leader's. Records is then empty.
	Diverging *EpochEnd
	// Redirect is set if the consumer should read from this follower instead. Records is then empty.
	Redirect *int32
	// LeaderID and LeaderEpoch identify the current leader, or are -1 if unknown.
	LeaderID, LeaderEpoch int32
	// caughtUp is true if the caller has every record that it may read. A follower must also be in the maximal ISR, and the
	// leader must have recorded its position.
	caughtUp bool
	// compacted is true if the topic is compacted. Its log can have empty batches, which a region cannot leave out.
	compacted bool
	// followerVerifies leaves the checksums to an in-sync follower. It reports a wrong one by fetching the same offset again.
	followerVerifies bool
	// source is the partition that was read, or nil.
	source *Partition
	// next is the offset after Records, if there are any.
	next int64
	// delay is positive if the pacing of a copy has held back records. A read after that time may return them.
	delay time.Duration
}

// Size returns the size of the record batches.
func (r *FetchResult) Size() int {
	if r.Region != nil {
		return r.Region.Len()
	}
	return len(r.Records)
}

// refuses reports whether the caller cannot continue at its position on this broker.
func (r *FetchResult) refuses() bool { return r.Err != nil || r.Diverging != nil || r.Redirect != nil }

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
