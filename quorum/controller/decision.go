package controller

import (
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Decision is the result of deciding one request. It corresponds to Kafka's ControllerResult.
//
// Update runs before the commit, because the next decision must already see it. It needs no undo. If the batches are
// not committed, the claim ends, and the next claim starts with empty soft state.
type Decision[R any] struct {
	// Batches holds the records to write, in order. It is empty if nothing changes.
	Batches []*metadatav1.Batch
	// Reply is sent once the batches are committed (I4). The caller fills in its metadata offset.
	Reply R
	// Refused is set if the whole request is refused. The other fields are then empty.
	Refused *Refusal
	// Update applies the decision to the soft state. The caller runs it once, after the batches are in the tip and before
	// the next decision. It is nil if the soft state does not change.
	Update func(*SoftState)
}

// Refusal is the error for a request that had no effect.
type Refusal struct {
	Code    controllerv1.ErrorCode
	Message string
	// registrant is the broker id if the request was a registration; see [Liveness.NoteRefusal].
	registrant *int32
}

// Error returns the code and the message.
func (r *Refusal) Error() string { return fmt.Sprintf("%s: %s", r.Code, r.Message) }

func refuse[R any](code controllerv1.ErrorCode, format string, args ...any) Decision[R] {
	return Decision[R]{Refused: &Refusal{Code: code, Message: fmt.Sprintf(format, args...)}}
}

// itemError returns the error for one item of a request.
func itemError(code controllerv1.ErrorCode, format string, args ...any) *controllerv1.Error {
	return &controllerv1.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// reason returns the reason stored with a batch. Programs match on the code, so it must not change. The text appears
// after "because" in `skiff history` and `skiff explain`.
func reason(code, format string, args ...any) *metadatav1.Reason {
	return &metadatav1.Reason{Code: code, Text: fmt.Sprintf(format, args...)}
}

// counted returns for example "1 partition" or "3 partitions".
func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// emptyBatch returns a batch with only its header. Batch times never decrease, even if the clock goes back, so the
// history can be searched by time.
func (e *Env) emptyBatch(img *fsm.Image, why *metadatav1.Reason) *metadatav1.Batch {
	cause := e.Cause
	if cause == nil {
		cause = &metadatav1.Cause{Principal: "controller"}
	}
	return &metadatav1.Batch{
		TimeMs:    max(e.Now.UnixMilli(), img.LastBatchTimeMs()),
		RequestId: e.RequestID.Bytes(),
		Cause:     cause,
		Reason:    why,
	}
}

// oneBatch puts the records of a user's request into one batch, which makes the request atomic. It refuses the request
// if they do not fit.
func (e *Env) oneBatch(img *fsm.Image, why *metadatav1.Reason, records []*metadatav1.Record) ([]*metadatav1.Batch, *Refusal) {
	if len(records) == 0 {
		return nil, nil
	}
	if limit := e.Limits.MaxRecordsPerBatch; len(records) > limit {
		return nil, tooLarge("%d metadata records, but the limit is %d", len(records), limit)
	}
	batch := e.emptyBatch(img, why)
	batch.Records = records
	if size, limit := proto.Size(batch), e.Limits.MaxBatchBytes; size > limit {
		return nil, tooLarge("%d bytes of metadata, but the limit is %d", size, limit)
	}
	return []*metadatav1.Batch{batch}, nil
}

func tooLarge(format string, args ...any) *Refusal {
	return &Refusal{
		Code:    controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
		Message: "the request needs " + fmt.Sprintf(format, args...) + "; split the request",
	}
}

// batches splits records into as many batches as the limits require, in order. A failover can commit only the first
// batches, so the decision must be valid after each one and safe to repeat.
//
// For example, fencing a broker with 25,000 partitions takes at least three batches. Suppose that only the first is
// committed. The broker has then left some ISRs and is still unfenced, which is a valid state. If it is dead, the next
// controller fences it and finds only the remaining partitions to change. If it is alive, it joins those ISRs again.
//
// Kafka has metadata transactions (KIP-868) for changes that span batches. With valid prefixes, a new controller has
// nothing to abort.
func (e *Env) batches(img *fsm.Image, why *metadatav1.Reason, records []*metadatav1.Record) []*metadatav1.Batch {
	return e.splitBatches(img, why, slices.Values(records))
}

// splitBatches is like batches, but reads from an iterator. That saves a second pass when a broker with many partitions
// is fenced.
func (e *Env) splitBatches(img *fsm.Image, why *metadatav1.Reason, records iter.Seq[*metadatav1.Record]) []*metadatav1.Batch {
	var out []*metadatav1.Batch
	var last *metadatav1.Batch
	head, size := 0, 0
	for record := range records {
		next := maxEncodedSize(record)
		if last == nil || len(last.Records) >= e.Limits.MaxRecordsPerBatch || size+next > e.Limits.MaxBatchBytes {
			before := last
			last = e.emptyBatch(img, why)
			if before == nil {
				head = proto.Size(last)
			} else {
				last.Records = make([]*metadatav1.Record, 0, len(before.Records)) // usually as long as the previous one
			}
			out, size = append(out, last), head
		}
		last.Records = append(last.Records, record)
		size += next
	}
	return out
}

// maxEncodedSize returns an upper bound of a record's size within a batch. Fencing a broker can produce hundreds of
// thousands of ISR and leader changes. Those are estimated, because proto.Size is too slow for so many.
func maxEncodedSize(record *metadatav1.Record) int {
	const (
		head   = 6  // the record's tag and length
		change = 48 // all fields except the ISR
		perID  = 5
		short  = 8 // longer ISRs are measured exactly
	)
	if c, ok := record.GetKind().(*metadatav1.Record_PartitionChange); ok && onlyISRAndLeader(c.PartitionChange) {
		if isr := c.PartitionChange.GetIsr().GetIds(); len(isr) <= short {
			return head + change + perID*len(isr)
		}
	}
	return head + proto.Size(record)
}

// onlyISRAndLeader reports whether a change has only the fields that the estimate covers.
func onlyISRAndLeader(c *metadatav1.PartitionChange) bool {
	return c.Replicas == nil && c.RemovingReplicas == nil && c.AddingReplicas == nil && c.EligibleLeaderReplicas == nil &&
		c.LastKnownElr == nil && c.Directories == nil && c.LeaderEpoch == nil
}
