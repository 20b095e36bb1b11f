package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
)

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
	var moved *movedError
	if errors.As(err, &moved) {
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
