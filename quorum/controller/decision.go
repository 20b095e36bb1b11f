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

// Decision is what a request leads to.
type Decision[R any] struct {
	// Batches make the decision true when they are folded in order. None means that nothing changes.
	Batches []*metadatav1.Batch
	// Reply is the answer to give once the batches are committed. Its metadata offset is not filled in yet.
	Reply R
	// Refused is set when the whole request is refused; Batches and Reply are empty then.
	Refused *Refusal
	// Update applies the decision to the soft state. The caller runs it once, after the batches are in the tip and before
	// the next decision. It is nil if the soft state does not change.
	Update func(*SoftState)
}

// Refusal says why a whole request is refused. Nothing of it took effect.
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

// itemError is the refusal of one item of a request.
func itemError(code controllerv1.ErrorCode, format string, args ...any) *controllerv1.Error {
	return &controllerv1.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// reason builds the machine-readable reason of a batch.
func reason(code, format string, args ...any) *metadatav1.Reason {
	return &metadatav1.Reason{Code: code, Text: fmt.Sprintf(format, args...)}
}

// emptyBatch is a batch without its records. Its time never goes back, whatever the wall clock does.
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

// oneBatch puts the records of a user's request into one batch, or refuses the request because they do not fit.
func (e *Env) oneBatch(img *fsm.Image, why *metadatav1.Reason, records []*metadatav1.Record) ([]*metadatav1.Batch, *Refusal) {
	if len(records) == 0 {
		return nil, nil
	}
	if limit := e.Limits.MaxRecordsPerBatch; len(records) > limit {
		return nil, tooLarge("%d records; one request may write %d", len(records), limit)
	}
	batch := e.emptyBatch(img, why)
	batch.Records = records
	if size, limit := proto.Size(batch), e.Limits.MaxBatchBytes; size > limit {
		return nil, tooLarge("%d bytes of records; one request may write %d", size, limit)
	}
	return []*metadatav1.Batch{batch}, nil
}

func tooLarge(format string, args ...any) *Refusal {
	return &Refusal{
		Code:    controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
		Message: "the request needs " + fmt.Sprintf(format, args...) + "; split the request",
	}
}

// batches cuts the records of a repeatable decision into as many batches as the limits ask for. The order is kept.
func (e *Env) batches(img *fsm.Image, why *metadatav1.Reason, records []*metadatav1.Record) []*metadatav1.Batch {
	return e.splitBatches(img, why, slices.Values(records))
}

// splitBatches is batches for records that are made one by one: each is measured while it is still at hand.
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
				last.Records = make([]*metadatav1.Record, 0, len(before.Records)) // most are as long as the one before
			}
			out, size = append(out, last), head
		}
		last.Records = append(last.Records, record)
		size += next
	}
	return out
}

// maxEncodedSize is what a record takes of its batch at most. The changes that come by the hundred thousand when a broker dies, of an
// ISR and a leader, are not measured but estimated.
func maxEncodedSize(record *metadatav1.Record) int {
	const (
		head   = 6  // a record is a field of its batch, with a tag and a length
		change = 48 // all but the ISR
		perID  = 5
		short  = 8 // a longer ISR is measured
	)
	if c, ok := record.GetKind().(*metadatav1.Record_PartitionChange); ok && onlyISRAndLeader(c.PartitionChange) {
		if isr := c.PartitionChange.GetIsr().GetIds(); len(isr) <= short {
			return head + change + perID*len(isr)
		}
	}
	return head + proto.Size(record)
}

// onlyISRAndLeader tells whether a change says nothing of anything else that has a length.
func onlyISRAndLeader(c *metadatav1.PartitionChange) bool {
	return c.Replicas == nil && c.RemovingReplicas == nil && c.AddingReplicas == nil && c.EligibleLeaderReplicas == nil &&
		c.LastKnownElr == nil && c.Directories == nil && c.LeaderEpoch == nil
}
