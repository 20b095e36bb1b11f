package rpc

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
)

// This file serves the metadata to callers that have only Describe on the cluster
// (docs/internals/design/history.md#public-stream). Every entry passes through publicSend, and every snapshot comes
// from sendPublicSnapshot.

// maxPublicFollowers limits the FollowPublic streams of a node (I20). Each encodes its own snapshot and entries.
const maxPublicFollowers = 16

func newPublicService(d Deps) *metadataService {
	return &metadataService{Deps: d, public: true, slots: make(chan struct{}, maxPublicFollowers)}
}

// FollowPublic is Follow without the secrets.
func (s *metadataService) FollowPublic(req *controllerv1.FollowPublicRequest, stream grpc.ServerStreamingServer[controllerv1.FollowPublicResponse]) error {
	return s.forPublic.follow(stream.Context(),
		req.GetPosition(), publicSend(func(part *controllerv1.FollowResponse) error {
			return stream.Send(&controllerv1.FollowPublicResponse{Part: part})
		}))
}

// ReplayPublic streams a range of the history without the secrets.
func (s *HistoryService) ReplayPublic(req *quorumv1.ReplayPublicRequest, stream grpc.ServerStreamingServer[quorumv1.ReplayPublicResponse]) error {
	release, err := s.acquire(s.replays)
	if err != nil {
		return err
	}
	defer release()
	ctx := stream.Context()
	l, err := s.syncedLog(ctx)
	if err != nil {
		return err
	}
	out := newSender(publicSend(func(part *controllerv1.FollowResponse) error {
		return stream.Send(&quorumv1.ReplayPublicResponse{Part: part})
	}))
	defer out.close()
	var sent position
	var failed error
	err = l.Walk(ctx, req.GetFrom(), func(before, after *fsm.Image, e *controllerv1.EntryApplied) error {
		if before.NextOffset() >= req.GetNext() {
			return history.ErrStop
		}
		if sent != (position{before.Lineage().ID, before.NextOffset()}) {
			failed = sendPublicSnapshot(ctx, out, before)
		}
		if failed == nil {
			failed = out.send(ctx, entryMessage(e))
		}
		if failed != nil {
			return history.ErrStop
		}
		sent = position{after.Lineage().ID, after.NextOffset()}
		return nil
	})
	if err != nil {
		return s.statusOf(err)
	}
	return failed
}

// publicSend wraps send, and removes the secrets from the entries. It copies them, because brokers share the originals.
func publicSend(send func(*controllerv1.FollowResponse) error) func(*controllerv1.FollowResponse) error {
	return func(m *controllerv1.FollowResponse) error {
		e := m.GetEntry()
		if e == nil {
			return send(m)
		}
		envelope, err := fsm.PublicEnvelope(e.GetEnvelope())
		if err != nil {
			return err
		}
		return send(entryMessage(&controllerv1.EntryApplied{FirstMetadataOffset: e.GetFirstMetadataOffset(), ControllerEpoch: e.GetControllerEpoch(), Envelope: envelope}))
	}
}

func entryMessage(e *controllerv1.EntryApplied) *controllerv1.FollowResponse {
	return &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_Entry{Entry: e}}
}

func sendPublicSnapshot(ctx context.Context, out *sender, img *fsm.Image) error {
	var encoded bytes.Buffer
	if err := fsm.WriteSnapshot(img.Public(), &encoded); err != nil {
		return err
	}
	begin := &controllerv1.SnapshotBegin{Lineage: img.Lineage().ID.Proto(), NextMetadataOffset: img.NextOffset(), SizeBytes: int64(encoded.Len())}
	return out.sendSnapshot(ctx, begin, slices.Collect(slices.Chunk(encoded.Bytes(), feed.ChunkBytes)))
}
