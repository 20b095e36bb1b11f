package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// source is the state of one Follow stream.
type source struct {
	*followState
	addr  string
	since time.Time
	idle  idleTimers
	// snapshot is not nil while a snapshot is being received.
	snapshot *snapshotReceiver
	// reviewed is the time of the last check for a better source.
	reviewed time.Time
}

// recv waits for the next message. The idle timers run only here, so that a slow callback is not blamed on the source.
func (s *source) recv(_ context.Context, stream grpc.ServerStreamingClient[controllerv1.FollowResponse]) (*controllerv1.FollowResponse, error) {
	s.idle.start()
	msg, err := stream.Recv()
	s.idle.stop()
	if err != nil {
		return nil, refusalOr(err)
	}
	return msg, nil
}

// handle passes a message to the matching callback.
func (s *source) handle(ctx context.Context, msg *controllerv1.FollowResponse) error {
	switch kind := msg.GetKind().(type) {
	case *controllerv1.FollowResponse_Entry:
		if s.snapshot != nil {
			return errors.New("protocol error: received an entry during a snapshot")
		}
		if err := s.cfg.Entry(kind.Entry); err != nil {
			return fmt.Errorf("apply entry at metadata offset %d: %w", kind.Entry.GetFirstMetadataOffset(), err)
		}
		s.markHealthy()
		return nil
	case *controllerv1.FollowResponse_Beat:
		return s.handleBeat(ctx, kind.Beat)
	case *controllerv1.FollowResponse_SnapshotBegin:
		if s.client.isSecondQuorum(ctx, kind.SnapshotBegin.GetLineage()) {
			return errSecondQuorum
		}
		return s.beginSnapshot(kind.SnapshotBegin)
	case *controllerv1.FollowResponse_SnapshotBytes:
		if s.snapshot == nil {
			return errors.New("protocol error: received snapshot data before SnapshotBegin")
		}
		return s.snapshot.add(kind.SnapshotBytes.GetData())
	case *controllerv1.FollowResponse_SnapshotEnd:
		return s.endSnapshot()
	default:
		return nil // ignore message types of newer versions
	}
}

// markHealthy clears the failure state after the stream has made progress.
func (s *source) markHealthy() {
	s.backoff.reset()
	clear(s.refused)
	delete(s.retryAfter, s.addr)
}

func (s *source) beginSnapshot(begin *controllerv1.SnapshotBegin) error {
	if s.snapshot != nil {
		return errors.New("protocol error: received SnapshotBegin during a snapshot")
	}
	a, err := newSnapshotReceiver(begin)
	s.snapshot = a
	return err
}

// abortSnapshot stops the decoder if a snapshot is being received.
func (s *source) abortSnapshot() {
	if s.snapshot != nil {
		s.snapshot.abort()
	}
}

func (s *source) endSnapshot() error {
	a := s.snapshot
	if a == nil {
		return errors.New("protocol error: received SnapshotEnd before SnapshotBegin")
	}
	s.snapshot = nil
	img, err := a.finish()
	if err != nil {
		return err
	}
	if err := s.cfg.Snapshot(img); err != nil {
		return fmt.Errorf("load snapshot at metadata offset %d: %w", img.NextOffset(), err)
	}
	s.markHealthy()
	return nil
}

// handleBeat passes a beat to the caller and periodically checks for a better source.
func (s *source) handleBeat(ctx context.Context, beat *controllerv1.Beat) error {
	active := beat.GetActiveController()
	if active != "" {
		s.client.addAddress(active)
	}
	if s.cfg.Beat != nil {
		s.cfg.Beat(beat)
	}
	if !beat.GetBehind() && s.snapshot == nil {
		s.markHealthy()
	}
	if s.snapshot != nil || time.Since(s.since) < reviewEvery && !beat.GetBehind() ||
		time.Since(s.reviewed) < reviewEvery {
		return nil
	}
	s.reviewed = time.Now()
	return s.review(ctx, beat)
}

// review returns errMove if another source is better.
func (s *source) review(ctx context.Context, beat *controllerv1.Beat) error {
	age := time.Duration(beat.GetLeaderContactAgeMs()) * time.Millisecond
	lost := age < 0 || age > contactMax
	if lost || beat.GetBehind() {
		if better := s.findBetter(ctx, beat); better != "" {
			return s.move(better)
		}
		return nil
	}
	active := beat.GetActiveController()
	if active != "" && active != s.addr && !s.failedRecently(active) && s.isActive(ctx, active) {
		return s.move(active)
	}
	return nil
}

func (s *source) move(to string) error {
	s.want = to
	return errMove
}

// isActive checks that addr is the active controller. The address in a beat may be outdated or unreachable from here.
func (s *source) isActive(ctx context.Context, addr string) bool {
	st, err := s.client.probeOnce(ctx, addr)
	if err != nil || !st.GetActive() {
		s.retryAfter[addr] = time.Now().Add(sourceRetryDelay)
		return false
	}
	return true
}

// findBetter queries the other nodes in parallel and returns the first better source, or "".
func (s *source) findBetter(ctx context.Context, beat *controllerv1.Beat) string {
	_, next := s.cfg.Position()
	others := s.client.addresses()
	answers := make(chan string, len(others))
	asked := 0
	for _, addr := range others {
		if addr == s.addr {
			continue
		}
		asked++
		go func() {
			st, err := s.client.probeOnce(ctx, addr)
			if err != nil || !isBetterSource(st, next, beat) {
				addr = ""
			}
			answers <- addr
		}()
	}
	for range asked {
		if addr := <-answers; addr != "" {
			return addr
		}
	}
	return ""
}

// isBetterSource reports whether the node with status st is better than the sender of beat, for a caller at offset
// next.
func isBetterSource(st *quorumv1.StatusResponse, next int64, beat *controllerv1.Beat) bool {
	if st.GetFrozen() != "" || st.GetNextMetadataOffset() < next {
		return false
	}
	age := st.GetLeaderContactAgeMs()
	if st.GetActive() {
		return true
	}
	heard := age >= 0 && time.Duration(age)*time.Millisecond <= contactMax
	return heard && (beat.GetBehind() || beat.GetLeaderContactAgeMs() < 0 || age < beat.GetLeaderContactAgeMs())
}

// Claimed sets the active controller's address. A broker calls it when it sees a new claim in the metadata, which is
// faster than waiting for requests to the old controller to time out.
func (c *Client) Claimed(addr string) {
	c.addAddress(addr)
	c.setActive(addr)
}

// movedError is an errMove that carries the new source. The seeker uses it, because it runs on another goroutine and
// must not write followState.want.
type movedError struct{ to string }

// Error names the other source.
func (e *movedError) Error() string { return fmt.Sprintf("%v: %s", errMove, e.to) }

// Is makes the error match errMove.
func (e *movedError) Is(target error) bool { return target == errMove }

// preferMoveTarget selects the source that a movedError names for the next stream.
func (f *followState) preferMoveTarget(err error) {
	if moved, ok := errors.AsType[*movedError](err); ok {
		f.want = moved.to
	}
}

// seeker searches for a new active controller while the source is silent. After a failover the client can then switch
// without waiting for idleTimeout.
type seeker struct {
	client *Client
	addr   string
	busy   atomic.Bool
}

// seek cancels the stream if the search finds that another node is active.
func (s *seeker) seek(ctx context.Context, leave context.CancelCauseFunc) {
	if !s.busy.CompareAndSwap(false, true) {
		return
	}
	defer s.busy.Store(false)
	s.client.clearActive(s.addr)
	if active, err := s.client.locate(ctx); err == nil && active != s.addr {
		leave(&movedError{to: active})
	}
}
