package mirror

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// responseBytesMax is the size that a fetch asks for.
	responseBytesMax = 16 << 20
	// smallResponseBytes bounds a fetcher's other responses: the list of brokers, and the offsets of checksMax partitions.
	smallResponseBytes = 128 << 10
	// windowBytes is what the partitions of a mirror on one broker may have above their high watermarks. Each has an
	// equal share, but may always append one response of partitionBytesMin or one batch.
	windowBytes, partitionBytesMin = 64 << 20, 64 << 10
	// fetchWait is how long the source waits for records.
	// idlePause is the least time for a fetch that brings none, because a source may respond without waiting.
	fetchWait, idlePause = 500 * time.Millisecond, 20 * time.Millisecond
	// replicationPoll and blockedPoll are how often a partition is looked at that waits for followers, or for more.
	replicationPoll, blockedPoll = 5 * time.Millisecond, 250 * time.Millisecond
	// checksMax and checkTime bound the checks between two fetches, which must not be checkedFor apart.
	checksMax, checkTime = 200, time.Second
	// checkersMax bounds the fetchers of a mirror that check at once. Each holds a batch of both sides, outside of Memory.
	checkersMax = 4
)

// fetcher copies the partitions that one broker of the source leads. It has one connection, and ends with it.
type fetcher struct {
	source        *source.Cluster
	broker        int32
	limiter       *rate.Limiter
	plainBytesMax int
	// checkers has an element for each fetcher of the mirror that is checking.
	checkers chan struct{}
	// giveBack returns a partition to the router. led counts those of all fetchers.
	giveBack func(*partition)
	led      func() int
	// polled is when the last answered fetch was sent.
	polled atomic.Pointer[time.Time]

	// run owns the following. checked has the partitions that passed their check, and session those that are fetched.
	// due has those to look at before the next fetch, so that an idle partition costs nothing.
	conn      *source.Conn
	session   *source.Session
	unchecked []*partition
	checked   map[name]*partition
	due       map[*partition]bool
	sweptAt   time.Time

	mu sync.Mutex
	// mu guards the following.
	added []*partition
	ended bool
}

// name identifies a partition in a fetcher.
type name struct {
	topic  string
	number int32
}

func nameOf(p source.Partition) name { return name{p.Topic, p.Number} }

// add passes a partition to the fetcher. It reports false if the fetcher has ended.
func (f *fetcher) add(p *partition) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.ended {
		f.added = append(f.added, p)
	}
	return !f.ended
}

func (f *fetcher) hasEnded() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

// receive moves the added partitions to unchecked. It ends the fetcher if asked to, or if that has no partition left.
func (f *fetcher) receive(end bool) (ended bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.unchecked, f.added = append(f.unchecked, f.added...), nil
	f.ended = end || len(f.unchecked)+len(f.checked) == 0
	return f.ended
}

// run fetches until the connection fails, ctx is done or no partition is left. It then gives all partitions back.
func (f *fetcher) run(ctx context.Context) {
	f.checked, f.due = map[name]*partition{}, map[*partition]bool{}
	var err error
	if f.conn, err = f.source.Connect(ctx, f.broker); err == nil {
		defer f.conn.Close()
		f.session = f.conn.NewSession()
	}
	for !f.receive(err != nil) {
		err = cmp.Or(f.round(ctx), ctx.Err())
	}
	for _, p := range f.checked {
		f.unchecked = append(f.unchecked, p)
	}
	for _, p := range f.unchecked {
		if ctx.Err() == nil {
			p.fail(err, true, time.Now())
		}
		p.update(func(s *progress) { s.settle(); s.active = false })
		f.giveBack(p)
	}
}

// drop gives a checked partition back after an error of its own.
func (f *fetcher) drop(p *partition, err error) {
	f.session.Remove(p.from)
	delete(f.checked, nameOf(p.from))
	delete(f.due, p)
	p.fail(err, false, time.Now())
	f.giveBack(p)
}

// round checks some new partitions, and fetches once.
func (f *fetcher) round(ctx context.Context) error {
	if err := f.checkSome(ctx); err != nil {
		return err
	}
	wait := f.plan(time.Now())
	if len(f.unchecked) > 0 {
		wait = 0
	}
	if f.session.Len() == 0 {
		sleep.For(ctx, min(wait, blockedPoll))
		return nil
	}
	sent, bytes, moved := time.Now(), 0, false
	err := f.session.Fetch(ctx, wait, f.limiter.Burst(), func(from source.Partition, got committed.Fetched, err error) {
		p := f.checked[nameOf(from)]
		if bytes += len(got.Batches); err == nil {
			before := p.position
			err = p.take(got, sent)
			moved = moved || p.position != before
		}
		if f.due[p] = true; err != nil {
			f.drop(p, err)
		}
	})
	if err != nil {
		return err
	}
	if f.polled.Store(&sent); !moved {
		sleep.For(ctx, min(wait, idlePause)-time.Since(sent))
	}
	for ; bytes > 0 && err == nil; bytes -= f.limiter.Burst() { // WaitN rejects more than one burst
		err = f.limiter.WaitN(ctx, min(bytes, f.limiter.Burst()))
	}
	return err
}

// checkSome checks the first of the unchecked partitions. It returns only an error of the connection.
func (f *fetcher) checkSome(ctx context.Context) error {
	var some []source.Partition
	for _, p := range f.unchecked[:min(len(f.unchecked), checksMax)] {
		some = append(some, p.from)
	}
	if len(some) == 0 {
		return nil
	}
	starts, err := f.conn.Offsets(ctx, some, source.LogStart)
	if err != nil {
		return err
	}
	ends, err := f.conn.Offsets(ctx, some, source.LogEnd)
	select {
	case f.checkers <- struct{}{}:
		defer func() { <-f.checkers }()
	case <-time.After(checkTime):
		return err
	}
	for i, begun := 0, time.Now(); err == nil && i < len(some) && time.Since(begun) < checkTime; i++ {
		p, from := f.unchecked[0], some[i]
		read := func(ctx context.Context, offset int64) (committed.Fetched, error) {
			return f.conn.Read(ctx, from, source.Position{Offset: offset, MaxBytes: checkBytes})
		}
		failed := cmp.Or(starts[i].Err, ends[i].Err)
		if failed == nil && starts[i].Offset > ends[i].Offset { // following it would delete the whole copy
			failed = fmt.Errorf("the source's log start offset %d is above the log end offset %d",
				starts[i].Offset, ends[i].Offset)
		} else if failed == nil {
			failed = p.check(ctx, committed.Side{Start: starts[i].Offset, Read: read},
				ends[i].Offset, f.plainBytesMax, time.Now())
		}
		if f.conn.Closed() {
			return cmp.Or(failed, ctx.Err())
		}
		if f.unchecked = f.unchecked[1:]; failed != nil {
			p.fail(failed, false, time.Now())
			f.giveBack(p)
			continue
		}
		f.admit(p)
	}
	return err
}

// admit adds a partition that has passed its check. It replaces an earlier value for the same partition, which is left
// if the leadership went away and came back.
func (f *fetcher) admit(p *partition) {
	if old := f.checked[nameOf(p.from)]; old != nil {
		f.drop(old, errOutdated)
	}
	f.checked[nameOf(p.from)], f.due[p] = p, true
}

// plan updates the session for the partitions that are due, and returns how long the next fetch may wait.
func (f *fetcher) plan(now time.Time) (wait time.Duration) {
	polled := f.polled.Load()
	if now.Sub(f.sweptAt) >= time.Second { // finds removed and blocked partitions among the idle ones
		f.sweptAt = now
		for _, p := range f.checked {
			f.due[p] = true
		}
	}
	share := windowBytes / max(f.led(), 1)
	wait = fetchWait
	for p := range f.due {
		if polled != nil && f.session.Has(p.from) && polled.After(p.fetchedAt) {
			p.fetchedAt = *polled
		}
		may, err := p.mayFetch(share, now)
		switch {
		case err != nil:
			f.drop(p, err)
		case !may && p.known.Blocked != nil:
			f.session.Remove(p.from)
			wait = min(wait, blockedPoll)
		case !may:
			f.session.Remove(p.from)
			wait = min(wait, replicationPoll)
		default:
			f.session.Set(p.from, source.Position{Offset: p.position, MaxBytes: max(share, partitionBytesMin, p.batchBytes)})
			p.fetching(&f.polled)
			delete(f.due, p)
		}
	}
	return wait
}
