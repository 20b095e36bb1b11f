package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/wire"
	"github.com/skiffmq/skiff/fsm"
)

const (
	fetchBytesMax          = 10 << 20 // replica.fetch.response.max.bytes
	fetchPartitionBytesMax = 1 << 20  // replica.fetch.max.bytes
	// fetchGrace is how much longer than the leader may park it a fetch may take.
	fetchGrace = 10 * time.Second
	// fetchBackoffMin and fetchBackoffMax bound the pause after a connection failed. The first is short: a broker
	// that was just elected may need a moment to open its port.
	fetchBackoffMin = 20 * time.Millisecond
	fetchBackoffMax = time.Second
	// registrationPoll is how often a broker that waits to be registered again looks whether it is. No leader takes a
	// fetch that does not say which registration it is of.
	registrationPoll = 20 * time.Millisecond
	// warnInterval is how often the log says that a leader cannot be reached.
	warnInterval = 30 * time.Second
	// partitionBackoff is the pause of one partition after the leader refused it (replica.fetch.backoff.ms is 1 s;
	// most refusals are a leader that has not read the metadata yet, which takes milliseconds).
	partitionBackoff = 50 * time.Millisecond
)

// errInterrupted is returned when a parked fetch was given up because partitions came to the fetcher: they would
// otherwise wait for as long as the leader may park it.
var errInterrupted = errors.New("the fetcher's partitions changed")

// fetcher copies partitions from one leader: one loop, one connection, one request at a time.
type fetcher struct {
	m      *Manager
	leader int32
	cancel context.CancelFunc // set by fetchers

	// wake has room for one: the partitions changed.
	wake chan struct{}

	mu sync.Mutex
	// mu guards the following.
	set map[fsm.PartitionID]*assignment
	// changed lists the partitions that were added or removed since the last round.
	changed []fsm.PartitionID
	// grown is set by add and cleared by update, which counts generations of the set.
	grown      bool
	generation int
	// interrupt gives up the request that is under way; nil if none is.
	interrupt context.CancelCauseFunc

	// loop: owned by run.
	conn    *wire.Conn
	session followerSession
	backoff time.Duration
	// lastWarning is when a failure was last logged.
	lastWarning time.Time
}

// assignment is a partition that is copied in a leader epoch.
type assignment struct {
	p           *Partition
	leaderEpoch int32
	notBefore   time.Time // loop: owned by run
}

func newFetcher(m *Manager, leader int32) *fetcher {
	return &fetcher{m: m, leader: leader, wake: make(chan struct{}, 1), set: map[fsm.PartitionID]*assignment{}}
}

func (f *fetcher) add(p *Partition, leaderEpoch int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.set[p.id] = &assignment{p: p, leaderEpoch: leaderEpoch}
	f.changed = append(f.changed, p.id)
	f.grown = true
}

func (f *fetcher) remove(id fsm.PartitionID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.set, id)
	f.changed = append(f.changed, id)
}

// update wakes the loop if partitions were added, and returns how many there are.
func (f *fetcher) update() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.grown {
		f.grown = false
		f.generation++
		if f.interrupt != nil {
			f.interrupt(errInterrupted)
		}
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
	return len(f.set)
}

func (f *fetcher) run(ctx context.Context) {
	defer f.disconnect()
	for ctx.Err() == nil {
		if f.m.cfg.BrokerEpoch() < 0 {
			pause(ctx, registrationPoll)
			continue
		}
		round := f.nextRound(time.Now())
		if len(f.session.partitions) == 0 {
			f.session = followerSession{} // the round is not sent, so the leader's session is out of date
			f.sleep(ctx, round.next)
			continue
		}
		switch err := f.fetchOnce(ctx, round); {
		case err == nil:
			f.backoff = 0
		case errors.Is(err, errInterrupted):
			f.disconnect()
		case ctx.Err() == nil:
			f.disconnect()
			f.backOff(ctx, err)
		}
	}
}

// backOff waits after a failure of the connection, longer each time.
func (f *fetcher) backOff(ctx context.Context, err error) {
	f.m.counters.fetchFail.Add(1)
	if now := time.Now(); now.Sub(f.lastWarning) >= warnInterval {
		f.lastWarning = now
		f.m.logger.Warn("cannot fetch from the leader", "leader", f.leader, "error", err)
	}
	f.backoff = min(max(2*f.backoff, fetchBackoffMin), fetchBackoffMax)
	pause(ctx, f.backoff)
}

// sleep waits until partitions come or the next one is due; zero means none will be.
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

// fetchOnce sends one request and brings its answer into the logs.
func (f *fetcher) fetchOnce(ctx context.Context, r round) error {
	ctx, done := f.interruptible(ctx, r.generation)
	defer done()
	if err := f.connect(ctx); err != nil {
		return f.cause(ctx, err)
	}
	wait := f.m.cfg.FetchWaitMax
	if !r.next.IsZero() {
		wait = min(wait, max(0, time.Until(r.next)))
	}
	err := f.conn.Do(ctx, f.request(r, wait), func(resp kmsg.Response) error {
		return f.handleResponse(resp.(*kmsg.FetchResponse))
	})
	if err != nil {
		return f.cause(ctx, err)
	}
	return nil
}

// interruptible derives the context of one request. It is interrupted at once if partitions came since its round was
// made.
func (f *fetcher) interruptible(ctx context.Context, generation int) (context.Context, func()) {
	ctx, cancel := context.WithTimeout(ctx, f.m.cfg.FetchWaitMax+fetchGrace)
	ctx, interrupt := context.WithCancelCause(ctx)
	f.mu.Lock()
	f.interrupt = interrupt
	if f.generation != generation {
		interrupt(errInterrupted)
	}
	f.mu.Unlock()
	return ctx, func() {
		f.mu.Lock()
		f.interrupt = nil
		f.mu.Unlock()
		interrupt(nil)
		cancel()
	}
}

// cause prefers the reason why the request was given up to what the connection says of it.
func (f *fetcher) cause(ctx context.Context, err error) error {
	if errors.Is(context.Cause(ctx), errInterrupted) {
		return errInterrupted
	}
	return fmt.Errorf("fetch from broker %d: %w", f.leader, err)
}

// connect dials the leader where its registration says, unless there is a connection.
func (f *fetcher) connect(ctx context.Context) error {
	if f.conn != nil {
		return nil
	}
	b, ok := f.m.image.Load().Broker(f.leader)
	if !ok {
		return fmt.Errorf("broker %d is not registered", f.leader)
	}
	l, ok := b.Listener(f.m.cfg.Listener)
	if !ok {
		return fmt.Errorf("broker %d has no listener %s", f.leader, f.m.cfg.Listener)
	}
	conn, err := wire.Dial(ctx, l.Address(), wire.Options{ClientID: fmt.Sprintf("broker-%d-fetcher", f.m.cfg.NodeID), Dial: f.m.cfg.Dial, Timeout: f.m.cfg.FetchWaitMax + fetchGrace})
	if err != nil {
		return err
	}
	f.conn = conn
	return nil
}

func (f *fetcher) disconnect() {
	f.session = followerSession{}
	if f.conn != nil {
		f.m.logIfError("a connection did not close", f.conn.Close())
		f.conn = nil
	}
}
