package controller

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Idempotent wraps a decision so that a retry gets the response of the first attempt. Otherwise a CreateTopics that is
// retried after a failover would fail with TOPIC_ALREADY_EXISTS.
//
// The response is stored as the last record of the request's batch, so every node that has the change also has the
// response. A cache in memory would be lost in exactly the failover that causes the retry. A request that
// changed nothing is decided again.
//
// If the decision has several batches, the response is in the last one. A retry of an interrupted decision therefore
// finds no response, and runs again to complete it.
func Idempotent[Req, Resp any](decide func(*fsm.Image, *Env, Req) Decision[Resp]) func(*fsm.Image, *Env, Req) Decision[Resp] {
	return func(img *fsm.Image, env *Env, req Req) Decision[Resp] {
		kind := kindOf(req)
		if env.RequestID.IsZero() || kind == "" || IsDryRun(req) {
			return decide(img, env, req)
		}
		if a, ok := img.StoredResponse(env.RequestID, kind); ok {
			return storedResponse[Resp](a)
		}
		d := decide(img, env, req)
		if d.Refused == nil && len(d.Batches) > 0 {
			env.storeResponse(d.Batches[len(d.Batches)-1], kind, d.Reply)
		}
		return d
	}
}

// kindOf returns the full protobuf name of a request, or "" if it is not a protobuf message.
func kindOf(req any) string {
	m, ok := req.(proto.Message)
	if !ok {
		return ""
	}
	return string(m.ProtoReflect().Descriptor().FullName())
}

// storedResponse decodes the first attempt's response, and sets its metadata offset to where it was stored.
func storedResponse[Resp any](a *fsm.StoredResponse) Decision[Resp] {
	var reply Resp
	m, ok := any(reply).(proto.Message)
	if ok {
		m = m.ProtoReflect().New().Interface()
		ok = proto.Unmarshal(a.Body, m) == nil
	}
	typed, is := m.(Resp)
	if !ok || !is {
		return refuse[Resp](controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN,
			"the request took effect at metadata offset %d, but this controller cannot decode the stored response", a.Offset)
	}
	f := m.ProtoReflect().Descriptor().Fields().ByName("metadata_offset")
	if f != nil && f.Kind() == protoreflect.Int64Kind {
		m.ProtoReflect().Set(f, protoreflect.ValueOfInt64(a.Offset))
	}
	return Decision[Resp]{Reply: typed}
}

// storeResponse appends the response to the batch if it fits. Otherwise a retry is decided again, like a request
// without an id.
func (e *Env) storeResponse(batch *metadatav1.Batch, kind string, reply any) {
	m, ok := reply.(proto.Message)
	if !ok {
		return
	}
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil || len(body) > fsm.MaxStoredResponseBytes {
		return
	}
	record := &metadatav1.Record{Kind: &metadatav1.Record_RequestAnswered{RequestAnswered: &metadatav1.RequestAnswered{
		RequestId: e.RequestID.Bytes(), RequestKind: kind, Answer: body,
	}}}
	// The record's tag and length add up to 6 bytes.
	if len(batch.GetRecords()) >= e.Limits.MaxRecordsPerBatch ||
		proto.Size(batch)+proto.Size(record)+6 > e.Limits.MaxBatchBytes {
		return
	}
	batch.Records = append(batch.Records, record)
}
