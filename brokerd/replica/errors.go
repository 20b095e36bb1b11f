package replica

import "errors"

// The errors of this package, for use with errors.Is. Package kafka maps them, and those of partlog and recordbatch, to
// Kafka's error codes. Unless stated otherwise, the request had no effect.
var (
	// ErrUnknownPartition is returned when this broker holds no replica of the partition.
	ErrUnknownPartition = errors.New("this broker holds no replica of the partition")
	// ErrNotLeaderOrFollower is returned when this broker is not the leader, is isolated, or cannot serve a consumer as a
	// follower. If AwaitReplicated returns it, the outcome is unknown: the next leader may or may not have the records.
	ErrNotLeaderOrFollower = errors.New("this broker is not the leader of the partition")
	// ErrFencedLeaderEpoch is returned when the request's leader epoch is older than ours.
	ErrFencedLeaderEpoch = errors.New("the request's leader epoch is older than the broker's")
	// ErrUnknownLeaderEpoch is returned when the request's leader epoch is newer than ours.
	ErrUnknownLeaderEpoch = errors.New("the request's leader epoch is newer than the broker's")
	// ErrNotEnoughReplicas is returned to acks=all when the committed ISR is smaller than min.insync.replicas.
	ErrNotEnoughReplicas = errors.New("fewer in-sync replicas than min.insync.replicas")
	// ErrNotEnoughReplicasAfterAppend is returned when the ISR shrank below min.insync.replicas after the
	// append. The records stay in the log.
	ErrNotEnoughReplicasAfterAppend = errors.New("fewer in-sync replicas than min.insync.replicas after the append")
	// ErrRequestTimedOut is returned when the deadline passed before the ISR had the records. They stay in the log.
	ErrRequestTimedOut = errors.New("timed out waiting for the in-sync replicas")
	// ErrOffsetOutOfRange is returned when an offset is below the log's start or beyond what the caller may read.
	ErrOffsetOutOfRange = errors.New("offset out of range")
	// ErrOffsetNotAvailable is returned by ListOffset on a new leader until the high watermark reaches the offset at
	// which it took over (KIP-207).
	ErrOffsetNotAvailable = errors.New("the new leader's high watermark has not caught up yet")
	// ErrNotDeletable is returned by DeleteRecords when cleanup.policy is compact without delete.
	ErrNotDeletable = errors.New("the topic's cleanup.policy does not include delete")
	// ErrMirrored is returned to producers and by DeleteRecords while the topic follows another cluster (I37).
	ErrMirrored = errors.New("the topic is read-only, because it follows a mirror; `skiff mirror promote` ends that")
	// ErrNotMirrored is returned to a mirror after the promotion, and if the log does not end where the mirror expects.
	ErrNotMirrored = errors.New("the partition is promoted, or has another writer")
	// ErrUnconfirmed is returned by DeleteRecords while a restore is unconfirmed, or if the metadata failed validation
	// (I22).
	ErrUnconfirmed = errors.New("cannot delete records until the restore is confirmed; run `skiff quorum confirm`")
	// ErrLeaderEpochNotAbove is returned when a role is rejected because its leader epoch is too low for the log. Using
	// an epoch twice would hide diverging logs from the followers.
	ErrLeaderEpochNotAbove = errors.New("the log already contains this or a later leader epoch")
	// ErrStorage is returned after an I/O error has taken the partition's log directory offline. The directory stays
	// offline until the broker restarts.
	ErrStorage = errors.New("storage error")
	// ErrNoSpace is returned when the disk of an in-sync replica is full. Reads and deletions still work, and writes
	// resume when space is freed.
	ErrNoSpace = errors.New("the disk of a replica is full")
	// ErrUnreadable is returned when one log cannot be opened, for example because it is corrupt. The other logs in its
	// directory stay online.
	ErrUnreadable = errors.New("the partition's log cannot be opened")
	// ErrClosed is returned by a manager that has stopped.
	ErrClosed = errors.New("the replica manager has stopped")
)
