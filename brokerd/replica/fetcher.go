package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/wire"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	fetchBytesMax          = 10 << 20 // replica.fetch.response.max.bytes
	fetchPartitionBytesMax = 1 << 20  // replica.fetch.max.bytes
	// fetchGrace is added to the leader's maximum wait to get the timeout of a fetch.
	fetchGrace = 10 * time.Second
	// fetchBackoffMin and fetchBackoffMax limit the delay after a connection error. The first delay is short, because a
	// newly elected leader may not have opened its port yet.
	fetchBackoffMin = 20 * time.Millisecond
	fetchBackoffMax = time.Second
	// registrationPoll is how often the fetcher checks whether this broker has registered. Leaders reject a fetch
	// without a broker epoch.
	registrationPoll = 20 * time.Millisecond
	// warnInterval is the minimum time between two warnings about an unreachable leader.
	warnInterval = 30 * time.Second
	// partitionBackoffMin and partitionBackoffMax limit the delay for one partition after the leader returned an error for
	// it. Kafka waits 1 s (replica.fetch.backoff.ms). But usually the leader is only about a millisecond behind in
	// applying the metadata, and producers with acks=all wait for the next fetch.
	partitionBackoffMin = time.Millisecond
	partitionBackoffMax = 50 * time.Millisecond
	// flushWaitMax is how long the next fetch waits until the records of the last one are on disk. After that it leaves
	// out the partitions that still wait, so that a slow directory does not stop the others. They are checked again every
	// flushPoll.
	flushWaitMax = 100 * time.Millisecond
	flushPoll    = 10 * time.Millisecond
	// flushWaitOneDirMax replaces flushWaitMax if the broker has one directory. All partitions then wait for the same
	// round of the committer, and an early fetch only makes the rounds less efficient.
	flushWaitOneDirMax = time.Second
)

// fetcher replicates partitions from one leader, like Kafka's ReplicaFetcherThread. It has one connection, which
// one goroutine owns. It sends one request at a time, because each fetch offset depends on the previous response.
type fetcher struct {
	cfg *fetcherConfig
	// all has the other fetchers, which share the memory and take over partitions.
	all    *fetchers
	leader int32
	// lane selects the partitions of the leader that the fetcher is for. fetchers sets it, and cancel.
	lane   lane
	cancel context.CancelFunc

	// wake signals to run, and pollOutdated to endOutdatedPolls, that partitions were added.
	wake, pollOutdated chan struct{}
	// status is what the health report says about this fetcher.
	status fetchStatus
	// responded is when the leader last responded. The partitions read it; see confirmation.
	responded atomic.Pointer[time.Time]

	mu sync.Mutex
	// mu guards the following.
	set map[fsm.PartitionID]*assignment
	// changed has the partitions that were added, removed or passed to fetchers.recheck since the last round.
	changed map[fsm.PartitionID]struct{}
	// grown is set by add, and outdated by the update that follows. The next round clears both.
	grown, outdated bool
	// poll is zero between requests.
	poll poll

	// The following fields are owned by run.
	conn    *wire.Conn
	session fetcherSession
	backoff time.Duration
	// flushes lists the durable partitions that got records in the last response.
	flushes []flushWait
	// lastWarning is when a failure was last logged.
	lastWarning time.Time
}

// assignment is a partition to replicate in one leader epoch.
type assignment struct {
	p           *Partition
	leaderEpoch int32

	// The following fields are owned by fetcher.run.
	notBefore time.Time     // end of a backoff or throttle delay
	backoff   time.Duration // doubles with each consecutive error
	// lastHigh and caughtUp describe a copy; see recordReceived.
	lastHigh int64
	caughtUp bool
}

func newFetcher(all *fetchers, leader int32) *fetcher {
	return &fetcher{
		cfg: all.cfg, all: all, leader: leader, set: map[fsm.PartitionID]*assignment{},
		wake: make(chan struct{}, 1), pollOutdated: make(chan struct{}, 1),
	}
}

func (f *fetcher) add(p *Partition, leaderEpoch int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.set[p.id] = &assignment{p: p, leaderEpoch: leaderEpoch}
	f.markChanged(p.id)
	f.grown = true
}

func (f *fetcher) remove(id fsm.PartitionID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.set, id)
	f.markChanged(id)
}

// markChanged adds id to changed. mu must be held.
func (f *fetcher) markChanged(id fsm.PartitionID) {
	if f.changed == nil {
		f.changed = map[fsm.PartitionID]struct{}{}
	}
	f.changed[id] = struct{}{}
}

// holds reports whether a is still one of the fetcher's partitions.
func (f *fetcher) holds(a *assignment) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.set[a.p.id] == a
}

// update ends the fetcher's wait if partitions were added, and returns the number of its partitions.
func (f *fetcher) update() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.grown {
		f.grown, f.outdated = false, true
		signal(f.wake)
		signal(f.pollOutdated)
	}
	return len(f.set)
}

// run fetches until ctx ends. After a failed request it reconnects and starts a new session, because the leader may or
// may not have processed the request.
func (f *fetcher) run(ctx context.Context) {
	defer f.disconnect()
	var ending sync.WaitGroup
	defer ending.Wait()
	ending.Go(func() { f.endOutdatedPolls(ctx) })
	for ctx.Err() == nil {
		if f.cfg.brokerEpoch() < 0 {
			sleep.For(ctx, registrationPoll)
			continue
		}
		f.awaitFlushes(ctx)
		round := f.nextRound(time.Now())
		if len(round.leaving) > 0 {
			f.all.handOver(f, round.leaving)
		}
		if len(f.session.partitions) == 0 {
			f.session = fetcherSession{} // the round is not sent, so the leader's session is out of date
			f.status.succeeded()
			f.sleep(ctx, round.next)
			continue
		}
		switch err := f.fetchOnce(ctx, round); {
		case err == nil:
			f.backoff = 0
			f.status.succeeded()
		case errors.Is(err, errInterrupted):
			f.disconnect()
		case ctx.Err() == nil:
			f.disconnect()
			f.backOff(ctx, err)
		}
	}
}

// awaitFlushes waits until the records of the last response are on disk, so that the next fetch can acknowledge them
// all. The wait is only for speed: Partition.position leaves out a partition that is not flushed or has failed.
func (f *fetcher) awaitFlushes(ctx context.Context) {
	if len(f.flushes) == 0 {
		return
	}
	limit := flushWaitMax
	if f.cfg.oneDirectory {
		limit = flushWaitOneDirMax
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	f.cfg.partitions.awaitFlushes(ctx, f.flushes)
	f.flushes = f.flushes[:0]
}

// backOff waits after a connection error. The delay doubles with each consecutive error.
func (f *fetcher) backOff(ctx context.Context, err error) {
	f.cfg.counters.fetchFail.Add(1)
	if now := time.Now(); now.Sub(f.lastWarning) >= warnInterval {
		f.lastWarning = now
		f.cfg.logger.Warn("cannot fetch from the leader", "leader", f.leader, "error", err)
	}
	f.backoff = min(max(2*f.backoff, fetchBackoffMin), fetchBackoffMax)
	sleep.For(ctx, f.backoff)
}

// sleep waits until partitions are added, or until next if that is not zero.
func (f *fetcher) sleep(ctx context.Context, next time.Time) {
	var timer <-chan time.Time
	if !next.IsZero() {
		t := time.NewTimer(time.Until(next))
		defer t.Stop()
		timer = t.C
	}
	select {
	case <-f.wake:
	case <-timer:
	case <-ctx.Done():
	}
}

// fetchOnce sends one request and applies the response to the logs.
func (f *fetcher) fetchOnce(ctx context.Context, r round) error {
	ctx, mayWait, end := f.beginPoll(ctx)
	defer end()
	f.status.begin(quorumv1.FetchStep_FETCH_STEP_CONNECT, time.Now().Add(f.cfg.waitMax))
	if err := f.connect(ctx); err != nil {
		return f.cause(ctx, err)
	}
	f.status.begin(quorumv1.FetchStep_FETCH_STEP_REQUEST, time.Now().Add(f.cfg.waitMax))
	wait := f.cfg.fetchWait()
	if f.lane == laneCopies {
		wait = min(wait, copyPoll) // the copy may have lost its place here meanwhile
	}
	if !r.next.IsZero() {
		wait = min(wait, max(0, time.Until(r.next)))
	}
	if !mayWait {
		wait = 0
	}
	err := f.conn.Do(ctx, f.request(r, wait), func(resp kmsg.Response) error {
		return f.handleResponse(resp.(*kmsg.FetchResponse))
	})
	if err != nil {
		return f.cause(ctx, err)
	}
	return nil
}

// cause returns errInterrupted if the request was interrupted, and otherwise records and wraps err.
func (f *fetcher) cause(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errInterrupted) {
		return errInterrupted
	}
	f.status.failed(err)
	return fmt.Errorf("fetch from broker %d: %w", f.leader, err)
}

func (f *fetcher) connect(ctx context.Context) (err error) {
	if f.conn == nil {
		ctx, cancel := context.WithTimeout(ctx, f.cfg.waitMax+fetchGrace)
		defer cancel()
		f.conn, err = f.dial(ctx)
	}
	return err
}

// dial connects to the leader's inter-broker listener. It looks up the address each time, because a restarted broker
// may have a new one.
func (f *fetcher) dial(ctx context.Context) (*wire.Conn, error) {
	b, ok := f.cfg.images.latest.Load().Broker(f.leader)
	if !ok {
		return nil, fmt.Errorf("broker %d is not registered", f.leader)
	}
	l, ok := b.Listener(f.cfg.listener)
	if !ok {
		return nil, fmt.Errorf("broker %d has no listener %s", f.leader, f.cfg.listener)
	}
	return wire.Dial(ctx, l.Address(), wire.Options{
		ClientID: fetcherClientID(f.cfg.self), Dial: f.cfg.dial, Timeout: f.cfg.waitMax + fetchGrace,
		Security: f.cfg.security, BrokerID: f.leader,
	})
}

func (f *fetcher) disconnect() {
	f.session = fetcherSession{}
	if f.conn != nil {
		logIfError(f.cfg.logger, "cannot close the connection to the leader", f.conn.Close())
		f.conn = nil
	}
}

// A partition that is added during a long poll must not wait for its end, which would add up to 500 ms to a failover.
// Closing the connection ends the poll, but also the session, and the next request would list every partition. So the
// follower asks the leader on another connection to end the poll.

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
	resp, err := conn.Request(ctx, newEndPolls(f.cfg.self, f.cfg.brokerEpoch()))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.FetchResponse).ErrorCode)
}
