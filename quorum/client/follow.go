package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// idleTimeout closes a stream without messages. A healthy source sends a beat every 500 ms.
	idleTimeout = 3 * time.Second
	// suspectSourceAfter is the idle time after which the client checks for a failover. Raft needs about as long to
	// notice a silent leader.
	suspectSourceAfter = 700 * time.Millisecond
	// contactMax is how long the source can be without leader contact before the client looks for a better one.
	contactMax = 3 * time.Second
	// reviewEvery is the minimum interval between checks for a better source.
	reviewEvery = time.Second
)

// FollowConfig holds the callbacks of Follow. They are never called concurrently.
type FollowConfig struct {
	// Name identifies the caller in the quorum's logs, for example "broker 2".
	Name string
	// Position returns the caller's lineage, or zero if it has none, and the next metadata offset that it needs. Each
	// stream starts there.
	Position func() (fsm.LineageID, int64)
	// Image returns the caller's image at Position. With it, nodes refuse to continue a log that has diverged from
	// theirs. It may be nil.
	Image func() *fsm.Image
	// Snapshot replaces the caller's image.
	Snapshot func(*fsm.Image) error
	// Entry applies one entry. Each entry directly follows the previous entry or snapshot.
	Entry func(*controllerv1.EntryApplied) error
	// Beat receives every keepalive, also from a source that is behind the caller. It may be nil.
	Beat func(*controllerv1.Beat)
	// StopOnDenial makes Follow return a denial. A broker retries instead, because an operator may grant the right.
	StopOnDenial bool
	// Public asks for the metadata without its secrets, for [fsm.FoldPublic]. That needs only Describe on the cluster.
	Public bool
}

// Follow streams the metadata to the callbacks until ctx is done, and returns the context's error. It returns an *Error
// earlier if no node can serve the caller: INCONSISTENT_CLUSTER_ID or LINEAGE_BEHIND. If Snapshot or Entry fails,
// Follow opens a new stream at the caller's Position.
func (c *Client) Follow(ctx context.Context, cfg FollowConfig) error {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	f := &followState{client: c, cfg: cfg, refused: map[string]error{}, retryAfter: map[string]time.Time{}}
	for ctx.Err() == nil {
		addr := f.choose()
		err := f.follow(ctx, addr)
		if ctx.Err() != nil {
			break
		}
		if final := f.onStreamEnd(addr, err); final != nil {
			return final
		}
		if errors.Is(err, errMove) {
			f.preferMoveTarget(err)
			continue
		}
		f.backoff.wait(ctx, nil)
	}
	if c.life.Err() != nil {
		return ErrClosed
	}
	return context.Cause(ctx)
}

// errMove ends a stream in order to switch to a better source.
var errMove = errors.New("switching to a better quorum node")

// followState is the state of one call of Follow, across streams. Only the goroutine of that call uses it.
type followState struct {
	client  *Client
	cfg     FollowConfig
	backoff backoff

	// want overrides the choice of the next source if it is not empty.
	want string
	// turn is the round-robin position, used while the active controller is unknown.
	turn int
	// refused holds the nodes that have rejected the caller's identity since the last healthy stream.
	refused map[string]error
	// retryAfter holds, for each failed source, the time until which it is avoided.
	retryAfter map[string]time.Time
}

// sourceRetryDelay is how long a failed source is avoided.
const sourceRetryDelay = 2 * time.Second

// choose returns the next source: want, else the active controller, else the next node that has not failed recently.
func (f *followState) choose() string {
	if addr := f.want; addr != "" {
		f.want = ""
		return addr
	}
	if active := f.client.ActiveController(); active != "" && !f.failedRecently(active) {
		return active
	}
	known := f.client.addresses()
	for range known {
		f.turn++
		if addr := known[f.turn%len(known)]; !f.failedRecently(addr) {
			return addr
		}
	}
	f.turn++
	return known[f.turn%len(known)]
}

func (f *followState) failedRecently(addr string) bool {
	until, ok := f.retryAfter[addr]
	if ok && time.Now().After(until) {
		delete(f.retryAfter, addr)
		ok = false
	}
	return ok
}

// onStreamEnd records why a stream ended. It returns an error if no node can serve the caller.
func (f *followState) onStreamEnd(addr string, err error) error {
	f.client.cfg.Logger.Debug("metadata stream closed", "address", addr, "reason", err)
	if !errors.Is(err, errMove) {
		f.client.clearActive(addr)
		if len(f.retryAfter) < maxAddresses {
			f.retryAfter[addr] = time.Now().Add(sourceRetryDelay)
		}
	}
	var e *Error
	if !errors.As(err, &e) {
		return nil
	}
	if f.cfg.StopOnDenial && IsDenial(e) {
		return e
	}
	if e.ActiveController != "" {
		f.client.addAddress(e.ActiveController)
	}
	// Both errors make a broker exit permanently.
	// One misconfigured quorum node must not stop all brokers, so every node has to agree.
	if e.Code != controllerv1.ErrorCode_ERROR_CODE_LINEAGE_BEHIND &&
		e.Code != controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID {
		return nil
	}
	f.refused[addr] = e
	for _, known := range f.client.addresses() {
		if f.refused[known] == nil {
			return nil // this node may still accept the caller
		}
	}
	return e
}

// follow reads one stream from addr and returns the error that ended it.
func (f *followState) follow(ctx context.Context, addr string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s := &source{followState: f, addr: addr, since: time.Now(), idle: newIdleTimers(ctx,
		cancel, &seeker{client: f.client, addr: addr})}
	defer s.idle.stop()
	stream, err := f.open(ctx, addr)
	if err != nil {
		return causeOr(ctx, err)
	}
	defer s.abortSnapshot()
	for {
		msg, err := s.recv(ctx, stream)
		if err == nil {
			err = s.handle(ctx, msg)
		}
		if err != nil {
			return causeOr(ctx, err)
		}
	}
}

// open begins a stream at the caller's position.
func (f *followState) open(ctx context.Context, addr string) (grpc.ServerStreamingClient[controllerv1.FollowResponse], error) {
	conn, err := f.client.pool.get(addr)
	if err != nil {
		return nil, err
	}
	req := &controllerv1.FollowRequest{Follower: f.cfg.Name}
	if lineage, next := f.cfg.Position(); !lineage.IsZero() {
		req.Lineage, req.NextMetadataOffset = lineage.Proto(), next
		if f.cfg.Image != nil {
			img := f.cfg.Image()
			req.ControllerEpoch, req.LastBatchTimeMs = img.ControllerEpoch(), img.LastBatchTimeMs()
		}
	}
	stream, err := openFollow(ctx, controllerv1.NewMetadataServiceClient(conn), req, f.cfg.Public)
	if err != nil {
		return nil, refusalOr(err)
	}
	header, err := stream.Header()
	if err != nil {
		return nil, refusalOr(err)
	}
	return stream, f.client.checkHeader(addr, header)
}

func refusalOr(err error) error {
	if e := RefusalIn(err); e != nil {
		return e
	}
	return err
}

func causeOr(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
		return cause
	}
	return err
}

// idleTimers run while the client waits for the next message of a stream.
type idleTimers struct {
	timeout, suspect *time.Timer
}

func newIdleTimers(ctx context.Context, leave context.CancelCauseFunc, other *seeker) idleTimers {
	return idleTimers{
		timeout: time.AfterFunc(idleTimeout, func() {
			leave(fmt.Errorf("no message from the quorum node for %s", idleTimeout))
		}),
		suspect: time.AfterFunc(suspectSourceAfter, func() { other.seek(ctx, leave) }),
	}
}

func (s idleTimers) start() {
	s.timeout.Reset(idleTimeout)
	s.suspect.Reset(suspectSourceAfter)
}

func (s idleTimers) stop() {
	s.timeout.Stop()
	s.suspect.Stop()
}

// openFollow calls Follow or FollowPublic.
func openFollow(ctx context.Context, service controllerv1.MetadataServiceClient, req *controllerv1.FollowRequest, public bool,
) (grpc.ServerStreamingClient[controllerv1.FollowResponse], error) {
	if !public {
		return service.Follow(ctx, req)
	}
	stream, err := service.FollowPublic(ctx, &controllerv1.FollowPublicRequest{Position: req})
	return publicStream{stream}, err
}

// publicStream unwraps the messages of FollowPublic.
type publicStream struct {
	grpc.ServerStreamingClient[controllerv1.FollowPublicResponse]
}

// Recv returns the next message.
func (s publicStream) Recv() (*controllerv1.FollowResponse, error) {
	m, err := s.ServerStreamingClient.Recv()
	return m.GetPart(), err
}

// Replay holds a range of metadata offsets, and the callbacks that receive it. They are as in [FollowConfig].
type Replay struct {
	// The range is [From, Next).
	From, Next int64
	Snapshot   func(*fsm.Image) error
	Entry      func(*controllerv1.EntryApplied) error
}

// ReplayPublic reads a range of the history of the node at addr, without its secrets. A snapshot precedes the first
// entry, and the first one after each gap. A rejection is an *Error.
func (c *Client) ReplayPublic(ctx context.Context, addr string, r Replay) error {
	ctx, cancel := c.withLifetime(ctx)
	defer cancel()
	conn, err := c.pool.get(addr)
	if err != nil {
		return err
	}
	stream, err := quorumv1.NewHistoryServiceClient(conn).ReplayPublic(ctx,
		&quorumv1.ReplayPublicRequest{From: r.From, Next: r.Next})
	if err != nil {
		return healthError(addr, err)
	}
	s := &source{addr: addr, followState: &followState{client: c, cfg: FollowConfig{Snapshot: r.Snapshot, Entry: r.Entry}, retryAfter: map[string]time.Time{}}}
	defer s.abortSnapshot()
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && m.GetPart().GetBeat() == nil {
			err = s.handle(ctx, m.GetPart())
		}
		if err != nil {
			return healthError(addr, err)
		}
	}
}
