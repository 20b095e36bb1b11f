package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/feed"
)

const (
	// maxFollowers bounds the follow streams of a node.
	maxFollowers = 1024
	// beatEvery is the pause between beats.
	beatEvery = 500 * time.Millisecond
	// maxFollowerName bounds the name in logs.
	maxFollowerName = 128
)

// metadataService tells the metadata to those who follow. See MetadataService in follow.proto.
type metadataService struct {
	controllerv1.UnimplementedMetadataServiceServer
	Deps
	// slots holds one token for each follower, pastReaders one for each that is told of the past.
	slots, historyReaders chan struct{}
}

// Follow judges where the follower stands, and then tells it everything from there on.
func (s *metadataService) Follow(req *controllerv1.FollowRequest, stream grpc.ServerStreamingServer[controllerv1.FollowResponse]) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return s.refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED, "%d followers are served already", maxFollowers)
	}
	at, err := positionOf(req)
	if err != nil {
		return s.refuse(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	f := &follower{metadataService: s, position: at, out: newSender(stream)}
	defer f.out.close()
	name := req.GetFollower()
	if len(name) > maxFollowerName {
		name = name[:maxFollowerName]
	}
	s.Logger.Debug("follower connected", "follower", name, "lineage", at.lineage, "next", at.next)
	err = f.run(stream.Context())
	s.Logger.Debug("follower left", "follower", name, "next", f.next, "reason", err)
	return err
}

// position is where a follower stands.
type position struct {
	// lineage is zero if the follower has none yet.
	lineage fsm.LineageID
	// next is the metadata offset that it needs.
	next int64
}

func positionOf(req *controllerv1.FollowRequest) (position, error) {
	if req.GetLineage() == nil {
		return position{}, nil
	}
	lineage, err := lineageOf(req.GetLineage())
	return position{lineage: lineage, next: req.GetNextMetadataOffset()}, err
}

func lineageOf(l *metadatav1.LineageID) (fsm.LineageID, error) {
	uuid, err := fsm.UUIDFromBytes(l.GetUuid())
	if err != nil {
		return fsm.LineageID{}, fmt.Errorf("lineage uuid: %w", err)
	}
	return fsm.LineageID{Number: l.GetNumber(), UUID: uuid}, nil
}

// followMode is what is done for a follower next.
type followMode int

const (
	modeStream followMode = iota
	modeSnapshot
	modeWait
	modeReject
)

// chooseMode chooses the course for a follower at a position, by an image that has a claim.
func chooseMode(img *fsm.Image, at position) followMode {
	own := img.Lineage()
	switch {
	case at.lineage.IsZero():
		return modeSnapshot
	case at.lineage == own.ID && at.next > img.NextOffset():
		return modeWait // it knows more of this lineage than this node does
	case at.lineage == own.ID:
		return modeStream
	case own.Descends(at.lineage):
		return modeSnapshot
	}
	return modeReject
}

// follower is one follow stream. Its memory is bounded: one message at a time.
type follower struct {
	*metadataService
	position
	out      *sender
	lastBeat time.Time
}

// run serves the follower until its stream ends, or until this node may not serve any longer.
func (f *follower) run(ctx context.Context) error {
	for {
		img, err := f.servableImage()
		if err != nil {
			return err
		}
		switch chooseMode(img, f.position) {
		case modeStream:
			err = f.stream(ctx)
		case modeSnapshot:
			err = f.sendSnapshot(ctx)
		case modeWait:
			err = f.waitWhileBehind(ctx)
		case modeReject:
			return f.refuse(controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND,
				"the follower's lineage %s is no ancestor of this node's lineage %s", f.lineage, img.Lineage().ID)
		}
		if errors.Is(err, feed.ErrTooOld) {
			err = f.catchUp(ctx)
		}
		if err != nil && !errors.Is(err, feed.ErrReset) {
			return err
		}
	}
}

// catchUp brings a follower that is behind the feed to where the feed goes on, or nearer.
func (f *follower) catchUp(ctx context.Context) error {
	if told, err := f.sendFromHistory(ctx); told || err != nil {
		return err
	}
	return f.sendSnapshot(ctx)
}

// servableImage returns the image to serve, or why nobody is served here.
func (f *follower) servableImage() (*fsm.Image, error) {
	if fault := f.Node.Fault(); fault != "" {
		return nil, f.refuse(controllerv1.ErrorCode_ERROR_CODE_FROZEN, "this node serves no metadata: %s", fault)
	}
	img := f.Feed.Image()
	if img == nil {
		return nil, f.refuse(controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED, "this node has no metadata yet")
	}
	if _, claimed := img.Claim(); !claimed {
		return nil, f.refuse(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER, "no claim of lineage %s has been applied on this node yet", img.Lineage().ID)
	}
	return img, nil
}

// stream sends entries as they take effect, with beats between.
func (f *follower) stream(ctx context.Context) error {
	cursor := f.Feed.Cursor(f.next)
	for {
		entry, changed, err := cursor.TryNext()
		switch {
		case err != nil:
			return err
		case entry != nil:
			err = f.sendEntry(ctx, entry)
			f.next = cursor.Offset()
		default:
			err = f.wait(ctx, changed)
		}
		if err != nil {
			return err
		}
	}
}

// sendEntry sends an entry, and a beat with it if it is a claim or a beat is due.
func (f *follower) sendEntry(ctx context.Context, entry *controllerv1.EntryApplied) error {
	err := f.out.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_Entry{Entry: entry}})
	if err != nil {
		return err
	}
	if claim := f.Feed.Image().ClaimOffset(); claim == entry.GetFirstMetadataOffset() || f.untilNextBeat() <= 0 {
		return f.beat(ctx)
	}
	return nil
}

// wait waits for news, or for the time to beat.
func (f *follower) wait(ctx context.Context, changed <-chan struct{}) error {
	timer := time.NewTimer(max(f.untilNextBeat(), 0))
	defer timer.Stop()
	select {
	case <-changed:
		return nil
	case <-timer.C:
		return f.beat(ctx)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (f *follower) untilNextBeat() time.Duration { return beatEvery - time.Since(f.lastBeat) }

// beat tells the follower that its source lives and how good it is. A source that is no longer sound says nothing more.
func (f *follower) beat(ctx context.Context) error {
	img, err := f.servableImage()
	if err != nil {
		return err
	}
	age := f.Node.LeaderContactAge().Milliseconds()
	if age < 0 {
		age = -1
	}
	f.lastBeat = time.Now()
	return f.out.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_Beat{Beat: &controllerv1.Beat{
		NextMetadataOffset: img.NextOffset(),
		ControllerEpoch:    img.ControllerEpoch(),
		LeaderContactAgeMs: age,
		Behind:             img.Lineage().ID == f.lineage && f.next > img.NextOffset(),
		ActiveController:   f.Node.ActiveController(),
	}}})
}

// waitWhileBehind waits until this node has caught up with the follower. The follower hears from the beats that it should go.
func (f *follower) waitWhileBehind(ctx context.Context) error {
	for {
		changed := f.Feed.Changed()
		if img := f.Feed.Image(); img == nil || chooseMode(img, f.position) != modeWait {
			return nil
		}
		if err := f.wait(ctx, changed); err != nil {
			return err
		}
	}
}

// sendSnapshot sends the shared snapshot. The feed keeps what follows it meanwhile.
func (f *follower) sendSnapshot(ctx context.Context) error {
	s, err := f.awaitSnapshot(ctx)
	if err != nil {
		return err
	}
	defer s.Release()
	begin := &controllerv1.SnapshotBegin{Lineage: s.Lineage.Proto(), NextMetadataOffset: s.Next, SizeBytes: s.Size()}
	if err := f.out.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_SnapshotBegin{SnapshotBegin: begin}}); err != nil {
		return err
	}
	for _, chunk := range s.Chunks() {
		piece := &controllerv1.SnapshotBytes{Data: chunk}
		if err := f.out.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_SnapshotBytes{SnapshotBytes: piece}}); err != nil {
			return err
		}
	}
	if err := f.out.send(ctx, &controllerv1.FollowResponse{Kind: &controllerv1.FollowResponse_SnapshotEnd{SnapshotEnd: &controllerv1.SnapshotEnd{}}}); err != nil {
		return err
	}
	f.lineage, f.next = s.Lineage, s.Next
	return nil
}

// awaitSnapshot waits for the shared snapshot, and beats meanwhile: a large image takes its time.
func (f *follower) awaitSnapshot(ctx context.Context) (*feed.Snapshot, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		s   *feed.Snapshot
		err error
	}
	ready := make(chan result)
	go func() {
		var s *feed.Snapshot
		err := f.Panics.Catch("Follow", func() (err error) {
			s, err = f.Feed.Snapshot(ctx)
			return err
		})
		select {
		case ready <- result{s, err}:
		case <-ctx.Done(): // nobody waits for it any longer
			if s != nil {
				s.Release()
			}
		}
	}()
	for {
		timer := time.NewTimer(max(f.untilNextBeat(), 0))
		select {
		case r := <-ready:
			timer.Stop()
			if r.err != nil {
				return nil, f.status(r.err)
			}
			return r.s, nil
		case <-timer.C:
			if err := f.beat(ctx); err != nil {
				return nil, err
			}
		case <-ctx.Done():
			timer.Stop()
			return nil, context.Cause(ctx)
		}
	}
}
