package replica

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A partition that is added during a long poll must not wait for its end, which would add up to 500 ms to a failover.
// Closing the connection ends the poll, but also the session, and the next request would list every partition. So the
// follower sends a Fetch without partitions on another connection, and the leader ends the poll.

// errInterrupted is returned when a poll was ended by closing its connection.
var errInterrupted = errors.New("fetch interrupted: the set of partitions to fetch changed")

// poll is a fetch request in flight that may wait for records.
type poll struct {
	// interrupt closes the connection, unless the request has ended.
	interrupt context.CancelCauseFunc
	// inSession is true if the request continues a session.
	inSession bool
}

// beginPoll returns the context for one request, and the function that ends it.
//
// The request must not wait if partitions were added after the round was built. Nor must the first one of a connection,
// because only its response opens the session.
func (f *fetcher) beginPoll(ctx context.Context) (_ context.Context, mayWait bool, end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.outdated || f.conn == nil {
		return ctx, false, func() {}
	}
	ctx, interrupt := context.WithCancelCause(ctx)
	f.poll = poll{interrupt: interrupt, inSession: f.session.id != 0}
	return ctx, true, func() {
		f.mu.Lock()
		f.poll = poll{}
		f.mu.Unlock()
		interrupt(nil)
	}
}

// endOutdatedPolls ends the request in flight whenever partitions are added, until ctx ends.
func (f *fetcher) endOutdatedPolls(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.pollOutdated:
		}
		f.mu.Lock()
		p, outdated := f.poll, f.outdated
		f.mu.Unlock()
		if p.interrupt == nil || !outdated {
			continue
		}
		if !p.inSession || f.askToEndPolls(ctx) != nil {
			p.interrupt(errInterrupted)
		}
	}
}

// askToEndPolls makes the leader end this broker's long polls. It uses a new connection each time. That is rare, and a
// lasting one would double the connections between brokers.
func (f *fetcher) askToEndPolls(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, f.cfg.waitMax)
	defer cancel()
	conn, err := f.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the result is known
	resp, err := conn.Request(ctx, f.newRequest(f.cfg.brokerEpoch()))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.FetchResponse).ErrorCode)
}
