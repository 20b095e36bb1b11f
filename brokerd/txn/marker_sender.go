package txn

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// markerConnections bounds the connections to each leader. A request waits for replication, so with one connection a
	// marker would usually wait for two rounds of it.
	markerConnections = 4
	// markerPartitionsMax bounds the partitions of one entry, so that it fits into a request with the longest topic names.
	markerPartitionsMax = 200
	// A failed marker is sent again after markerPauseMin, and the pause doubles up to markerPauseMax. The first pause is
	// short, because a new leader usually gets the metadata a moment later than the coordinator.
	markerPauseMin, markerPauseMax = 20 * time.Millisecond, time.Second
	// markerVersion is the version of WriteTxnMarkers between brokers.
	markerVersion = 2
)

type (
	markerRequest  = kmsg.WriteTxnMarkersRequestMarker
	markerResponse = kmsg.WriteTxnMarkersResponseMarker
	markerEntry    = entry[markerRequest, markerResponse]
)

// errNoResponse is the result of a target until its leader has responded.
var errNoResponse = errors.New("the partition has no leader, or the leader has not responded")

// MarkerSender delivers the markers of all transactions that this broker coordinates. It is safe for concurrent use.
type MarkerSender struct {
	local  *MarkerWriter
	outbox outbox[markerRequest, markerResponse]
	log    loglimit.Logger
	view   atomic.Pointer[view]
}

// view is the image that was last passed to Apply. replaced is closed when there is a newer one.
type view struct {
	img      *fsm.Image
	replaced chan struct{}
}

// target is a partition that needs a marker, with its leader at the time of one attempt.
type target struct {
	id                  fsm.PartitionID
	topic               string
	leader, leaderEpoch int32
	// err is the result of the attempt.
	err error
}

// NewMarkerSender returns a MarkerSender. local writes the markers of the partitions that this broker leads.
func NewMarkerSender(peers Peers, local *MarkerWriter) *MarkerSender {
	s := &MarkerSender{local: local, log: loglimit.New(peers.Logger, loglimit.DefaultInterval)}
	s.outbox = outbox[markerRequest, markerResponse]{
		peers: peers, purpose: "markers", connectionsMax: markerConnections,
		wrap: func(entries []markerRequest) kmsg.Request {
			return &kmsg.WriteTxnMarkersRequest{Version: markerVersion, Markers: entries}
		},
		unwrap: func(r kmsg.Response) ([]markerResponse, error) { return r.(*kmsg.WriteTxnMarkersResponse).Markers, nil },
	}
	s.outbox.open()
	return s
}

// Apply passes a new image. Call it before [Coordinator.Apply].
// Otherwise a new topic could look deleted, and get no marker.
func (s *MarkerSender) Apply(img *fsm.Image) {
	if old := s.view.Swap(&view{img: img, replaced: make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}

// Close closes the connections.
func (s *MarkerSender) Close() { s.outbox.close() }

// Send returns nil when each partition has a replicated marker, or needs none. It retries until ctx is done.
func (s *MarkerSender) Send(ctx context.Context, d state.Decision) error {
	targets := make([]target, len(d.Partitions))
	for i, id := range d.Partitions {
		targets[i].id = id
	}
	pause := markerPauseMin
	for {
		v := s.view.Load()
		targets = s.locate(v.img, &d, targets)
		s.attempt(ctx, v, &d, targets)
		if targets = slices.DeleteFunc(targets, func(t target) bool { return s.isDone(&d, t) }); len(targets) == 0 {
			return nil
		}
		if t := targets[0]; pause == markerPauseMax {
			s.log.Warn("cannot write a transaction marker; retrying",
				"topic", t.topic, "partition", t.id.Partition, "broker", t.leader,
				"producer_id", d.ProducerID, "error", t.err)
		}
		if _, ok := awaitUnlessMoved(ctx, s, v, targets, time.After(pause)); ok {
			pause = min(2*pause, markerPauseMax)
		} else {
			pause = markerPauseMin
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// locate looks up the leaders and sorts the targets by them. It drops the partitions that no longer exist. An
// unconfirmed restore keeps them, because the operator can still choose a snapshot that has them (I22).
func (s *MarkerSender) locate(img *fsm.Image, d *state.Decision, targets []target) []target {
	kept := targets[:0]
	for _, t := range targets {
		t.topic, t.err = nameOf(img, t.id.Topic), errNoResponse
		var exists bool
		if t.leader, t.leaderEpoch, exists = leaderOf(img, t.id); exists || !img.Confirmed() {
			kept = append(kept, t)
			continue
		}
		s.outbox.peers.Logger.Info("transaction ends without a marker in a deleted partition",
			"topic_id", t.id.Topic, "partition", t.id.Partition,
			"producer_id", d.ProducerID, "commit", d.Commit)
	}
	slices.SortStableFunc(kept, func(a, b target) int { return cmp.Compare(a.leader, b.leader) })
	return kept
}

// leaderOf returns -1 for both numbers if the partition does not exist.
func leaderOf(img *fsm.Image, id fsm.PartitionID) (leader, leaderEpoch int32, exists bool) {
	if p, ok := img.Partition(id); ok {
		return p.Leader, p.LeaderEpoch, true
	}
	return -1, -1, false
}

// isDone reports whether an attempt has finished a target.
// A partition with a higher producer epoch never accepts the marker.
func (s *MarkerSender) isDone(d *state.Decision, t target) bool {
	if errors.Is(t.err, kerr.InvalidProducerEpoch) || errors.Is(t.err, partlog.ErrInvalidProducerEpoch) {
		s.log.Warn("transaction marker skipped: the partition has a later producer epoch",
			"topic", t.topic, "partition", t.id.Partition,
			"producer_id", d.ProducerID, "producer_epoch", d.ProducerEpoch, "commit", d.Commit)
		return true
	}
	return t.err == nil
}

// attempt sends the marker to all targets at once, and stores their results. It stops waiting when a leader changes,
// because the old one may never respond.
func (s *MarkerSender) attempt(ctx context.Context, v *view, d *state.Decision, targets []target) {
	var local []target
	var remote [][]target
	for rest := targets; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].leader == rest[0].leader {
			n++
		}
		switch leader := rest[0].leader; {
		case leader == s.outbox.peers.NodeID:
			local = rest[:n]
		case leader >= 0:
			remote = slices.AppendSeq(remote, slices.Chunk(rest[:n], markerPartitionsMax))
		}
		rest = rest[n:]
	}
	abandoned, completed := make(chan struct{}), make(chan *markerEntry, len(remote))
	defer close(abandoned)
	entries := make([]*markerEntry, len(remote))
	for i, some := range remote {
		entries[i] = &markerEntry{abandoned: abandoned, completed: completed}
		entries[i].request, entries[i].bytes = encodeMarker(d, some)
		s.outbox.add(some[0].leader, entries[i])
	}
	s.writeLocal(ctx, d, local)
	for range entries {
		e, ok := awaitUnlessMoved(ctx, s, v, targets, completed)
		if !ok {
			return
		}
		decodeMarkerResults(e, remote[slices.Index(entries, e)])
	}
}

// awaitUnlessMoved receives from c. It returns false if ctx ends first, or if an image after v gives an unfinished
// target another leader.
func awaitUnlessMoved[T any](ctx context.Context, s *MarkerSender, v *view, targets []target, c <-chan T) (received T, ok bool) {
	for {
		select {
		case received = <-c:
			return received, true
		case <-ctx.Done():
			return received, false
		case <-v.replaced:
		}
		v = s.view.Load()
		if slices.ContainsFunc(targets, func(t target) bool {
			leader, leaderEpoch, _ := leaderOf(v.img, t.id)
			return t.err != nil && (leader != t.leader || leaderEpoch != t.leaderEpoch)
		}) {
			return received, false
		}
	}
}

func (s *MarkerSender) writeLocal(ctx context.Context, d *state.Decision, targets []target) {
	if len(targets) == 0 {
		return
	}
	writes := make([]markerWrite, len(targets))
	for i, t := range targets {
		writes[i] = markerWrite{
			id: t.id, topic: t.topic,
			marker:  recordbatch.Marker{ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch, CoordinatorEpoch: d.CoordinatorEpoch, Commit: d.Commit},
			options: replica.MarkerOptions{LeaderEpoch: t.leaderEpoch, MarkerSource: partlog.MarkerSource{PrepareOffset: d.PrepareOffset, TV2: d.TV2}},
		}
	}
	s.local.write(ctx, writes)
	for i := range targets {
		targets[i].err = writes[i].err
	}
}

// encodeMarker keeps the order of the targets. It also returns an upper bound of the encoded size.
func encodeMarker(d *state.Decision, targets []target) (_ markerRequest, bytes int) {
	req := markerRequest{
		ProducerID: d.ProducerID, ProducerEpoch: d.ProducerEpoch, Committed: d.Commit,
		CoordinatorEpoch: d.CoordinatorEpoch, TransactionVersion: 1,
	}
	if d.TV2 {
		req.TransactionVersion = 2
	}
	setNumber(&req.UnknownTags, tagPrepareOffset, d.PrepareOffset)
	bytes = entryBytes + partitionBytes*len(targets)
	for len(targets) > 0 {
		id, topic := targets[0].id.Topic, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: targets[0].topic}
		var epochs []byte
		for ; len(targets) > 0 && targets[0].id.Topic == id; targets = targets[1:] {
			topic.Partitions = append(topic.Partitions, targets[0].id.Partition)
			epochs = binary.BigEndian.AppendUint32(epochs, uint32(targets[0].leaderEpoch))
		}
		topic.UnknownTags.Set(tagTopicID, id.Bytes())
		topic.UnknownTags.Set(tagLeaderEpochs, epochs)
		req.Topics, bytes = append(req.Topics, topic), bytes+len(topic.Topic)
	}
	return req, bytes
}

// decodeMarkerResults stores the results of a completed entry in its targets.
func decodeMarkerResults(e *markerEntry, targets []target) {
	var results []kmsg.WriteTxnMarkersResponseMarkerTopicPartition
	for _, t := range e.response.Topics {
		results = append(results, t.Partitions...)
	}
	if e.err == nil && len(results) != len(targets) {
		e.err = fmt.Errorf("the response has %d partitions, expected %d", len(results), len(targets))
	}
	for i := range targets {
		if targets[i].err = e.err; e.err == nil {
			targets[i].err = kerr.ErrorForCode(results[i].ErrorCode)
		}
	}
}
