package partlog

import (
	"math"
	"sync"
	"time"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// Defaults of Options. They match Kafka's where Kafka has the setting.
const (
	defaultSegmentBytes       = 1 << 30
	defaultSegmentAge         = 7 * 24 * time.Hour
	defaultIndexIntervalBytes = 4096
	defaultMaxBatchBytes      = 256 << 20 // the largest request that a broker accepts, so only max.message.bytes is lower
	defaultProducerExpiration = 24 * time.Hour
	defaultMaxProducers       = 1 << 16
)

// Options configures a log. A zero field selects the default.
type Options struct {
	// FS is the file system. The default is OSFS.
	FS vfs.FS
	// TopicID and Partition are stored in a new log. For an existing log they must match, or Open returns ErrIdentity.
	TopicID   [16]byte
	Partition int32
	// SegmentBytes is the size at which a segment is sealed (segment.bytes).
	SegmentBytes int64
	// SegmentAge is the time after its first append at which a segment is sealed (segment.ms).
	SegmentAge time.Duration
	// IndexIntervalBytes is the distance between index entries.
	IndexIntervalBytes int
	// MaxBatchBytes bounds one record batch, written or read.
	MaxBatchBytes int
	// ProducerExpiration is how long an idle idempotent producer is
	// remembered; MaxProducers bounds how many are. A producer with an open transaction is never forgotten.
	ProducerExpiration time.Duration
	MaxProducers       int
	// Timestamps calls visit for each record of a batch until visit returns false; see recordbatch.Timestamps. If it is
	// nil, lookups by time are only accurate to a batch.
	Timestamps func(batch []byte, visit func(offset, timestampMs int64) bool) error
	// Now is the clock; nil is time.Now.
	Now func() time.Time
	// Files limits the open files of all logs that share it. The default is one budget for the process.
	Files *vfs.FileBudget
	// Journal is the journal of the log directory. Open uses it to check that the log's entries were replayed.
	Journal *Journal
	// Suspect, if not nil, is called when a scan meets an invalid batch. It must not block. A concurrent truncation can be
	// the cause, so the caller checks the offset with Log.Verify.
	Suspect func(topicID [16]byte, partition int32, offset int64)
	// SaveTail, if not nil, is called before recovery removes valid batches. An error fails Open.
	SaveTail func(IntactTail) error
	// EpochLimit, if positive, is a leader epoch that no leader has reached. Recovery uses it to check the last batch.
	EpochLimit int32
}

func (o Options) withDefaults() Options {
	setDefault(&o.SegmentBytes, defaultSegmentBytes)
	o.SegmentBytes = min(o.SegmentBytes, math.MaxInt32) // an index has 32 bits for a position
	setDefault(&o.SegmentAge, defaultSegmentAge)
	setDefault(&o.IndexIntervalBytes, defaultIndexIntervalBytes)
	setDefault(&o.MaxBatchBytes, defaultMaxBatchBytes)
	setDefault(&o.ProducerExpiration, defaultProducerExpiration)
	setDefault(&o.MaxProducers, defaultMaxProducers)
	if o.FS == nil {
		o.FS = vfs.OSFS{}
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Files == nil {
		o.Files = sharedFiles()
	}
	return o
}

func setDefault[T int | int64 | time.Duration](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}

// Origin is the source of a batch, like Kafka's AppendOrigin. It determines which checks apply.
type Origin int

const (
	// OriginClient is a producer: sequence numbers are checked.
	OriginClient Origin = iota
	// OriginCoordinator is this broker's own group or transaction coordinator: sequence numbers are not checked.
	OriginCoordinator
)

// AppendOptions configures one Append.
type AppendOptions struct {
	// LogAppendTimeMs, if positive, replaces the producer's timestamps (message.timestamp.type=LogAppendTime).
	LogAppendTimeMs int64
	Origin          Origin
	// ChecksumVerified skips the CRC check, because the caller has done it before taking its own locks.
	ChecksumVerified bool
	// Verification is needed if the batch opens a transaction.
	Verification Verification
}

// AppendInfo is the result of an append.
type AppendInfo struct {
	// BaseOffset and LastOffset are the first and last appended offset. For a duplicate they are the original offsets.
	BaseOffset, LastOffset int64
	// MaxTimestamp is the newest timestamp appended, in milliseconds.
	MaxTimestamp int64
	// LogStartOffset is the log's start offset at that moment.
	LogStartOffset int64
	// Duplicate is true if the log already had the batch and nothing was written.
	Duplicate bool
	// LostMarker is true if the batch continues a transaction of an older producer epoch, whose marker never arrived. As
	// in Kafka, the next marker ends both.
	LostMarker bool
}

// ReadInfo is the result of a read.
type ReadInfo struct {
	// Records are whole record batches as stored; empty when there is
	// nothing to read yet. The caller owns them.
	Records []byte
	// Region, if not nil, holds the batches instead of Records; see ReadRequest.AllowRegion. The caller must close it.
	Region *Region
	// FirstOffset is the base offset of the first batch, which may be below the requested offset. NextOffset is the
	// offset for the next read.
	FirstOffset, NextOffset int64
	// Aborted lists the aborted transactions that overlap the records, sorted by first offset; see
	// ReadRequest.ListAborted.
	Aborted []AbortedTxn
}

// RetentionPolicy says what Retain may delete.
type RetentionPolicy struct {
	// Bytes is retention.bytes. A negative value means no limit.
	Bytes int64
	// Age is retention.ms, which applies to a segment's newest record. A negative value means no limit.
	Age time.Duration
	// UpTo is the high watermark. Records at or above it are never deleted.
	UpTo int64
	// Deleted, if not nil, receives the start offsets before and after a deletion, also one that failed halfway. bySize is
	// true if Age alone would have deleted less. It must not block.
	Deleted func(from, to int64, bySize bool)
	// Blocked, if not nil, receives the newest timestamp and the end offset of the oldest segment that stays, if that time
	// is more than a day ahead. As in Kafka, Age deletes nothing until then. It must not block.
	Blocked func(timestamp time.Time, end int64)
}

// sharedFiles is the default of Options.Files.
var sharedFiles = sync.OnceValue(func() *vfs.FileBudget { return vfs.NewFileBudget(0) })
