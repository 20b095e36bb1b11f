package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// maxStoredResponses is the number of responses that an image keeps (I20). It can be small, because clients retry
	// within seconds.
	maxStoredResponses = 512
	// MaxStoredResponseBytes is the size limit of a stored response. A larger one is not stored, so a retry of its
	// request is treated as a new request.
	MaxStoredResponseBytes = 8 << 10
)

// StoredResponse is the response to a request that changed the metadata. It is immutable once an image holds it.
//
// Stored responses make retries safe across a failover. For example, a controller commits a CreateTopics and crashes
// before it responds. The next controller finds the request id here and returns the original success instead of
// TOPIC_ALREADY_EXISTS. A cache in the controller's memory would be lost at exactly that moment
// (docs/internals/design/metadata.md#retries).
type StoredResponse struct {
	// RequestID and Kind identify the request.
	RequestID UUID
	Kind      string
	// Offset is the metadata offset of the RequestAnswered record.
	Offset int64
	// Body is the encoded response.
	Body []byte
}

// StoredResponse returns the response to a request, if the image still has it.
func (img *Image) StoredResponse(requestID UUID, kind string) (*StoredResponse, bool) {
	for it := img.responses.Iterator(); !it.Done(); {
		if _, a, _ := it.Next(); a.RequestID == requestID && a.Kind == kind {
			return a, true
		}
	}
	return nil, false
}

// StoredResponses yields the stored responses, oldest first.
func (img *Image) StoredResponses() iter.Seq[*StoredResponse] { return sortedValues(img.responses) }

// Record converts the response to a snapshot record.
func (a *StoredResponse) Record() *metadatav1.RequestAnswered {
	return &metadatav1.RequestAnswered{RequestId: a.RequestID.Bytes(), RequestKind: a.Kind, Answer: a.Body, MetadataOffset: a.Offset}
}

func responseFromRecord(r *metadatav1.RequestAnswered, offset int64) (*StoredResponse, error) {
	id, err := requireUUID("request id", r.GetRequestId())
	if err != nil {
		return nil, err
	}
	if r.GetRequestKind() == "" || len(r.GetRequestKind()) > maxStringBytes ||
		len(r.GetAnswer()) > MaxStoredResponseBytes {
		return nil, fmt.Errorf("invalid size: request kind has %d bytes, response has %d (limit %d)",
			len(r.GetRequestKind()), len(r.GetAnswer()), MaxStoredResponseBytes)
	}
	return &StoredResponse{RequestID: id, Kind: r.GetRequestKind(), Offset: offset, Body: slices.Clone(r.GetAnswer())}, nil
}

func (a *StoredResponse) sum() sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], responseObject)
	c = c.uuid(a.RequestID)
	c = c.string(a.Kind)
	c = c.int64(a.Offset)
	c = c.string(string(a.Body))
	return c.sum()
}

// requestAnswered stores a response and evicts the oldest one if there are too many.
//
// The record is in the same batch as the change, so either both take effect or neither does. Eviction goes by count
// and not by age. Every node then evicts the same response at the same offset, without a clock or another record.
func (f *fold) requestAnswered(r *metadatav1.RequestAnswered) error {
	if r.GetMetadataOffset() != 0 {
		return violation(0, "stored response", "metadata offset %d is set, which is allowed only in a snapshot",
			r.GetMetadataOffset())
	}
	a, err := responseFromRecord(r, f.img.nextOffset)
	if err != nil {
		return violation(0, "stored response", "%v", err)
	}
	if _, twice := f.img.StoredResponse(a.RequestID, a.Kind); twice {
		return violation(0, "stored response", "request %s already has a response", a.RequestID)
	}
	if f.img.responses.Len() >= maxStoredResponses {
		oldest, _, _ := f.img.responses.Iterator().Next()
		responseTable.delete(f, oldest)
	}
	return responseTable.set(f, a.Offset, a)
}

var responseTable = &table[int64, *StoredResponse]{
	name: "stored responses", limit: maxStoredResponses, compare: cmp.Compare[int64],
	field:   "request_answered",
	in:      func(img *Image) **immutable.SortedMap[int64, *StoredResponse] { return &img.responses },
	changed: func(d *Delta) *[]int64 { return &d.responses },
	sum:     func(_ int64, a *StoredResponse) sum { return a.sum() },
	record: func(_ int64, a *StoredResponse) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_RequestAnswered{RequestAnswered: a.Record()}}
	},
	parse: func(r *metadatav1.Record) (int64, *StoredResponse, error) {
		offset := r.GetRequestAnswered().GetMetadataOffset()
		a, err := responseFromRecord(r.GetRequestAnswered(), offset)
		return offset, a, err
	},
	fits: func(img *Image, offset int64, _ *StoredResponse) *Violation {
		if offset < 0 || offset >= img.nextOffset {
			return violation(0, "stored response", "metadata offset %d is not in the past", offset)
		}
		return nil
	},
	line: func(offset int64, a *StoredResponse) string {
		return fmt.Sprintf("answer at %d to %s %s, %d bytes", offset, a.Kind, a.RequestID, len(a.Body))
	},
}
