package partlog

import (
	"errors"
	"io/fs"
)

var (
	// ErrCorruptBatch is returned for a batch with an invalid length, magic, checksum or record count.
	ErrCorruptBatch = errors.New("partlog: corrupt record batch")
	// ErrBatchTooLarge is returned when a record batch exceeds
	// Options.MaxBatchBytes or could never fit in a segment.
	ErrBatchTooLarge = errors.New("partlog: record batch too large")
	// ErrOutOfOrderSequence is returned when an idempotent producer's batch
	// neither continues its last one nor repeats one of its last five.
	ErrOutOfOrderSequence = errors.New("partlog: out of order sequence number")
	// ErrInvalidProducerEpoch is returned when the log has already seen a higher epoch of the batch's producer.
	ErrInvalidProducerEpoch = errors.New("partlog: invalid producer epoch")
	// ErrUnverified is returned when a batch would open a transaction without a valid Verification. The caller can
	// verify again.
	ErrUnverified = errors.New("partlog: the transaction is not verified")
	// ErrStaleVerification is returned when a deposed transaction coordinator has confirmed the Verification.
	ErrStaleVerification = errors.New("partlog: the transaction was verified by a deposed coordinator")
	// ErrInvalidTxnState is returned for a batch outside the producer's open transaction, and for an operator's marker
	// without an open transaction.
	ErrInvalidTxnState = errors.New("partlog: invalid transaction state")
	// ErrTooManyTransactions is returned to a new producer when Options.MaxProducers transactions are open.
	ErrTooManyTransactions = errors.New("partlog: too many open transactions")
	// ErrCoordinatorFenced is returned for a marker with a lower coordinator epoch than the producer's last one.
	ErrCoordinatorFenced = errors.New("partlog: the transaction coordinator is fenced")
	// ErrOffsetOutOfRange is returned for an offset before the start or after the end of the log.
	ErrOffsetOutOfRange = errors.New("partlog: offset out of range")
	// ErrNonContiguous is returned when a follower's batch does not start at
	// the log's end offset.
	ErrNonContiguous = errors.New("partlog: offsets are not contiguous")
	// ErrLeaderEpoch is returned for a leader epoch that is lower than the log's, or higher than that of the fetch
	// request.
	ErrLeaderEpoch = errors.New("partlog: leader epoch out of order")
	// ErrStorage is returned for an I/O error. The log stays usable if the operation could be undone. Otherwise, and
	// after any failed fsync, all writes return ErrStorage until the log is reopened.
	ErrStorage = errors.New("partlog: storage failed")
	// ErrNoSpace is returned when a write did not fit on the disk. The log stays usable, and the caller may try again.
	// If the error is also ErrStorage, the log has failed.
	ErrNoSpace = errors.New("partlog: the disk is full")
	// ErrClosed is returned by every call on a closed or deleted log.
	ErrClosed = errors.New("partlog: log is closed")
	// ErrIdentity is returned by Open when the directory belongs to a different partition.
	ErrIdentity = errors.New("partlog: directory belongs to another partition")
	// ErrUnsupportedVersion is returned by Open when a file was written by a
	// newer version of this package.
	ErrUnsupportedVersion = errors.New("partlog: file version not supported")
)

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
