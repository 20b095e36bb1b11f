package txn

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// markerWait bounds the wait for replication, so that one slow partition does not hold up a connection. The
	// coordinator then repeats the marker, which writes nothing.
	markerWait = time.Second
	// groupMarkersMax bounds the goroutines that one request uses for markers in __consumer_offsets.
	groupMarkersMax = requestBytesMax / entryBytes
)

// MarkerWriter writes markers into the partitions that this broker leads. Both fields are required.
type MarkerWriter struct {
	Replicas MarkerReplicas
	// Groups writes the markers of __consumer_offsets, because they also decide pending offsets.
	Groups *group.Coordinator
}

// MarkerReplicas is the part of replica.Manager that a MarkerWriter uses.
type MarkerReplicas interface {
	AppendMarker(id fsm.PartitionID, marker recordbatch.Marker, o replica.MarkerOptions) (replica.Appended, error)
	AwaitReplicated(ctx context.Context, appended []replica.Appended) []error
}

// markerWrite is a marker for one partition.
type markerWrite struct {
	id      fsm.PartitionID
	topic   string
	marker  recordbatch.Marker
	options replica.MarkerOptions
	// err is the result. A write that already has one is skipped.
	err error
}

// write appends all markers, and then waits until they are replicated.
func (w *MarkerWriter) write(ctx context.Context, writes []markerWrite) {
	ctx, cancel := context.WithTimeout(ctx, markerWait)
	defer cancel()
	var groups sync.WaitGroup
	defer groups.Wait()
	var waiting []*markerWrite
	var appended []replica.Appended
	started := 0
	for i := range writes {
		switch m := &writes[i]; {
		case m.err != nil:
		case m.topic == fsm.OffsetsTopic:
			if started++; started%groupMarkersMax == 0 {
				groups.Wait()
			}
			groups.Go(func() {
				if refusal := w.Groups.WriteMarker(ctx, m.id, m.marker, m.options); refusal != nil {
					m.err = refusal
				}
			})
		default:
			var a replica.Appended
			if a, m.err = w.Replicas.AppendMarker(m.id, m.marker, m.options); m.err == nil {
				waiting, appended = append(waiting, m), append(appended, a)
			}
		}
	}
	for i, err := range w.Replicas.AwaitReplicated(ctx, appended) {
		waiting[i].err = err
	}
}

// FromCoordinator reports whether a request has a marker of a coordinator. Other markers come from an operator.
func FromCoordinator(req *kmsg.WriteTxnMarkersRequest) bool {
	return slices.ContainsFunc(req.Markers, func(m markerRequest) bool {
		_, ok := numberOf(&m.UnknownTags, tagPrepareOffset)
		return ok
	})
}

// Serve writes the markers of a request, and returns one result for each partition, in the order of the request. The
// caller has checked the sender's rights.
func (w *MarkerWriter) Serve(ctx context.Context, img *fsm.Image, req *kmsg.WriteTxnMarkersRequest) []error {
	var writes []markerWrite
	for i := range req.Markers {
		writes = decodeMarker(writes, img, &req.Markers[i])
	}
	w.write(ctx, writes)
	errs := make([]error, len(writes))
	for i := range writes {
		errs[i] = writes[i].err
	}
	return errs
}

// decodeMarker appends a write for each partition of m. A coordinator names topic ids and leader epochs, and an
// operator only topics.
func decodeMarker(writes []markerWrite, img *fsm.Image, m *markerRequest) []markerWrite {
	prepareOffset, fromCoordinator := numberOf(&m.UnknownTags, tagPrepareOffset)
	w := markerWrite{marker: recordbatch.Marker{ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, CoordinatorEpoch: m.CoordinatorEpoch, Commit: m.Committed}}
	w.options.MarkerSource = partlog.MarkerSource{Operator: !fromCoordinator, PrepareOffset: prepareOffset, TV2: m.TransactionVersion >= 2}
	for i := range m.Topics {
		t := &m.Topics[i]
		id, hasID := topicIDOf(&t.UnknownTags)
		epochs := tagOf(&t.UnknownTags, tagLeaderEpochs, 4*len(t.Partitions))
		if topic, ok := img.TopicByName(t.Topic); ok && !fromCoordinator {
			id = topic.ID()
		}
		for j, number := range t.Partitions {
			w.id, w.topic, w.options.LeaderEpoch, w.err = fsm.PartitionID{Topic: id, Partition: number}, nameOf(img, id), -1, nil
			switch _, exists := img.Partition(w.id); {
			case m.ProducerID < 0 || m.ProducerEpoch < 0 || fromCoordinator && (!hasID || epochs == nil):
				w.err = kerr.InvalidRequest
			case !exists:
				w.err = kerr.UnknownTopicOrPartition
			case fromCoordinator:
				w.options.LeaderEpoch = int32(binary.BigEndian.Uint32(epochs[4*j:]))
			}
			writes = append(writes, w)
		}
	}
	return writes
}
