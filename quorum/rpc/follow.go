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
	// beatEvery is the interval between Beat messages, the keepalives of a Follow stream.
	beatEvery = 500 * time.Millisecond
	// maxFollowerName limits the length of a follower's name in log lines.
	maxFollowerName = 128
)

// metadataService implements MetadataService of follow.proto. Here a follower is a broker or tool that streams the
// metadata, not a Raft follower (docs/internals/design/metadata.md#the-stream).
type metadataService struct {
	controllerv1.UnimplementedMetadataServiceServer
	Deps
	// slots limits the number of followers.
	slots chan struct{}
	// forPublic serves FollowPublic. It has its own limits, so that users with few rights cannot block brokers.
	forPublic *metadataService
	// public is set in forPublic.
	public bool
}

// Follow streams the metadata from the follower's position onward.
func (s *metadataService) Follow(req *controllerv1.FollowRequest, stream grpc.ServerStreamingServer[controllerv1.FollowResponse]) error {
	return s.follow(stream.Context(), req, stream.Send)
}

func (s *metadataService) follow(ctx context.Context, req *controllerv1.FollowRequest, send func(*controllerv1.FollowResponse) error) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return s.refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			"this node has reached its limit of %d metadata streams; use another quorum node", cap(s.slots))
	}
	at, err := positionOf(req)
	if err != nil {
		return s.refuse(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	f := &follower{metadataService: s, position: at, unchecked: req, out: newSender(send)}
	defer f.out.close()
	name := req.GetFollower()
	if len(name) > maxFollowerName {
		name = name[:maxFollowerName]
	}
	s.Logger.Debug("metadata stream opened", "follower", name, "lineage", at.lineage, "metadata_offset", at.next)
	err = f.run(ctx)
	s.Logger.Debug("metadata stream closed", "follower", name, "metadata_offset", f.next, "reason", err)
	return err
}

// position is a follower's position in the metadata log.
type position struct {
	// lineage is zero if the follower has none yet.
	lineage fsm.LineageID
	// next is the first metadata offset that the follower does not have.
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

// followMode is how a follower is served next.
type followMode int

const (
	modeStream followMode = iota
	modeSnapshot
	modeWait
	modeReject
)

// chooseMode returns the mode for a follower at the given position. After a restore the follower's offsets no longer
// apply, so it needs a snapshot.
func chooseMode(img *fsm.Image, at position) followMode {
	own := img.Lineage()
	switch {
	case at.lineage.IsZero():
		return modeSnapshot
	case at.lineage == own.ID && at.next > img.NextOffset():
		return modeWait // the follower is ahead of this node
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
	// unchecked is the follower's request until checkNotDiverged has accepted it.
	unchecked *controllerv1.FollowRequest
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
			if err = f.checkNotDiverged(ctx); err == nil {
				err = f.stream(ctx)
			} else if f.public && ctx.Err() == nil { // no recovery needs its copy
				f.unchecked, err = nil, f.sendSnapshot(ctx)
			}
		case modeSnapshot:
			err = f.sendSnapshot(ctx)
		case modeWait:
			err = f.waitWhileBehind(ctx)
		case modeReject:
			if f.lineage.Number == 1 { // only init creates lineage 1
				return f.refuse(controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND,
					"the caller's metadata (lineage %s) and this node's (lineage %s) come from quorums that were initialised separately", f.lineage, img.Lineage().ID)
			}
			return f.refuse(controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND,
				"the caller's metadata (lineage %s) comes from a different restore than this node's (lineage %s)",
				f.lineage, img.Lineage().ID)
		}
		if errors.Is(err, feed.ErrTooOld) {
			err = f.sendSnapshot(ctx)
		}
		if err != nil && !errors.Is(err, feed.ErrReset) {
			return err
		}
	}
}

// checkNotDiverged refuses a follower with entries that the quorum has lost in a rollback. Further entries would
// corrupt its copy, and a snapshot would replace it. A recovery needs that copy.
func (f *follower) checkNotDiverged(ctx context.Context) error {
	if f.unchecked != nil && f.HasDiverged != nil && f.HasDiverged(ctx, f.unchecked) {
		return f.refuse(controllerv1.ErrorCode_ERROR_CODE_FROZEN,
			"the caller and this node have different entries at metadata offset %d, because the quorum's disks were rolled back; run `skiff doctor`", f.next-1)
	}
	f.unchecked = nil
	return ctx.Err()
}

// servableImage returns the current image, or an error if this node must not serve metadata.
func (f *follower) servableImage() (*fsm.Image, error) {
	if fault := f.Node.Fault(); fault != "" {
		return nil, f.refuse(controllerv1.ErrorCode_ERROR_CODE_FROZEN, "this node cannot serve metadata: %s", fault)
	}
	img := f.Feed.Image()
	if img == nil {
		return nil, f.refuse(controllerv1.ErrorCode_ERROR_CODE_UNFORMATTED, "this node has no metadata yet")
	}
	if _, claimed := img.Claim(); !claimed {
		return nil, f.refuse(controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER,
			"this node has not seen an active controller yet (lineage %s)", img.Lineage().ID)
	}
	return img, nil
}

// stream sends entries as they are applied, and periodic beats.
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

// sendEntry sends an entry. A beat follows if one is due, or if the entry is a claim, because beats carry the address
// of the active controller.
func (f *follower) sendEntry(ctx context.Context, entry *controllerv1.EntryApplied) error {
	err := f.out.send(ctx, entryMessage(entry))
	if err != nil {
		return err
	}
	if claim := f.Feed.Image().ClaimOffset(); claim == entry.GetFirstMetadataOffset() || f.untilNextBeat() <= 0 {
		return f.beat(ctx)
	}
	return nil
}

// wait blocks until the feed changes or a beat is due, and sends the beat.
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

// beat sends this node's position and leader contact, from which the follower decides whether to switch to another
// node.
func (f *follower) beat(ctx context.Context) error {
	var verifiedMs int64
	if f.LeaderVerified != nil { // before the image is read, so that the image is at least as new
		verifiedMs = max(f.LeaderVerified().UnixMilli(), 0)
	}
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
		Lineage:            img.Lineage().ID.Proto(),
		LeaderVerifiedMs:   verifiedMs,
	}}})
}

// waitWhileBehind waits until this node has caught up with the follower. Meanwhile the beats have Behind set, so the
// follower can switch to another node.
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

// sendSnapshot sends the shared snapshot. The feed retains the later entries until it is released.
func (f *follower) sendSnapshot(ctx context.Context) error {
	if f.public {
		img := f.Feed.Image()
		f.lineage, f.next = img.Lineage().ID, img.NextOffset()
		return sendPublicSnapshot(ctx, f.out, img)
	}
	s, err := f.awaitSnapshot(ctx)
	if err != nil {
		return err
	}
	defer s.Release()
	begin := &controllerv1.SnapshotBegin{Lineage: s.Lineage.Proto(), NextMetadataOffset: s.Next, SizeBytes: s.Size()}
	if err := f.out.sendSnapshot(ctx, begin, s.Chunks()); err != nil {
		return err
	}
	f.lineage, f.next = s.Lineage, s.Next
	return nil
}

// awaitSnapshot waits until the snapshot is encoded. It keeps sending beats, because a large image can take longer than
// the follower's idle timeout.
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
		case <-ctx.Done(): // awaitSnapshot has returned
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
