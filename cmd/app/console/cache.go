package console

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"sync"
	"time"

	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// patienceMax is how long a page waits for the cluster. A part that takes longer appears with the next refresh.
	patienceMax = 700 * time.Millisecond
	// staleMax is how long after its maximum age a result may stand in for a slow load.
	staleMax = 15 * time.Second
	// errorAgeMax is the maximum age of a failure, so that a page recovers soon after the cluster.
	errorAgeMax = 2 * time.Second
	// entriesMax limits the memory of the cache, and the calls to the cluster that run at the same time.
	entriesMax = 256
)

var (
	// errPending is returned when a page is shown before one of its parts has been read.
	errPending = errors.New("still reading from the cluster")
	// errNoPast is returned when a page of the past asks for something that is not in the metadata.
	errNoPast = errors.New("this is known only for the present")
	// errBusy is returned when all entries of the cache are loading, or the console is stopping.
	errBusy = errors.New("the console is too busy to read this; try again")
)

// part is a piece of a page that can be missing while the rest is shown.
type part[T any] struct {
	Value T
	Err   error
	// At is when the value was read.
	At time.Time
}

// OK reports whether the part has a value.
func (p part[T]) OK() bool { return p.Err == nil }

// MarshalJSON returns the value, or else the error.
func (p part[T]) MarshalJSON() ([]byte, error) {
	if p.Err != nil {
		return json.Marshal(failureOf(p.Err))
	}
	return json.Marshal(p.Value)
}

// fetch starts to load a value, and returns a function that waits for it. All requests share one load for each key and
// maxAge, so the caller must not modify the value.
func fetch[T any](r *request, key string, maxAge time.Duration, load func(context.Context) (T, error)) func() part[T] {
	if r.Past {
		return func() part[T] { return part[T]{Err: errNoPast} }
	}
	current, previous := r.cache.start(cacheKey{reflect.TypeFor[T](), key},
		maxAge, func(ctx context.Context) (any, error) { return load(ctx) })
	return func() part[T] {
		ctx, cancel := r.patience()
		defer cancel()
		result := current
		select {
		case <-current.done:
		case <-ctx.Done():
			if !current.isDone() {
				result = previous
			}
		}
		if result == nil {
			r.pending = true
			return part[T]{Err: errPending}
		}
		value, _ := result.value.(T) // the key has the type; only a failure has no value
		return part[T]{Value: value, Err: result.err, At: result.at}
	}
}

// memo returns the result of a computation on r.Image. It keeps one result for the present and one for the past, so
// that a drag over the time line does not fill the cache.
func memo[T any](r *request, key string, compute func() T) T {
	type stamped struct {
		offset, timeMs int64
		value          T
	}
	if r.Past {
		key += "\x00past"
	}
	k, timeMs := cacheKey{reflect.TypeFor[stamped](), key}, r.Image.LastBatchTimeMs()
	if s, ok := r.cache.get(k).(stamped); ok && s.offset == r.Offset && s.timeMs == timeMs {
		return s.value
	}
	value := compute()
	r.cache.put(k, stamped{r.Offset, timeMs, value})
	return value
}

type cacheKey struct {
	kind reflect.Type
	name string
}

// loaded is the result of one load. Its other fields are constant once done is closed.
type loaded struct {
	done      chan struct{}
	value     any
	err       error
	at, until time.Time
}

func loadedNow(value any, err error) *loaded {
	l := &loaded{done: make(chan struct{}), value: value, err: err, at: time.Now(), until: time.Now()}
	close(l.done)
	return l
}

func (l *loaded) isDone() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

type cacheEntry struct {
	// current may be loading. previous is nil unless it is.
	current, previous *loaded
	cancel            context.CancelFunc
}

// cache shares the results of calls to the cluster between requests.
type cache struct {
	timeout time.Duration
	loads   sync.WaitGroup

	// mu guards the following.
	mu      sync.Mutex
	entries map[cacheKey]*cacheEntry
	closed  bool
}

func newCache(timeout time.Duration) *cache {
	return &cache{timeout: timeout, entries: map[cacheKey]*cacheEntry{}}
}

// start returns a recent result, or else a running load together with the result before it, which may be nil.
func (c *cache) start(key cacheKey, maxAge time.Duration, load func(context.Context) (any, error)) (current, previous *loaded) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		if !e.current.isDone() || time.Now().Before(e.current.until) {
			return e.current, e.previous
		}
		if time.Since(e.current.until) < staleMax {
			previous = e.current
		}
	}
	if !c.makeRoom(key) {
		return loadedNow(nil, errBusy), nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout) // other requests wait for it too
	e := &cacheEntry{current: &loaded{done: make(chan struct{})}, previous: previous, cancel: cancel}
	c.entries[key] = e
	c.loads.Go(func() {
		defer cancel()
		l := e.current
		if l.value, l.err = load(ctx); l.err != nil {
			maxAge = min(maxAge, errorAgeMax)
		}
		l.at = time.Now()
		l.until = l.at.Add(maxAge)
		close(l.done)
		c.mu.Lock()
		defer c.mu.Unlock()
		e.previous = nil
	})
	return e.current, previous
}

// get returns the value of put, or nil.
func (c *cache) get(key cacheKey) any {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		return e.current.value
	}
	return nil
}

func (c *cache) put(key cacheKey, value any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.makeRoom(key) {
		c.entries[key] = &cacheEntry{current: loadedNow(value, nil)}
	}
}

// makeRoom reports whether key can be stored. If the cache is full, it drops the result that expires first.
func (c *cache) makeRoom(key cacheKey) bool {
	if c.closed || len(c.entries) < entriesMax || c.entries[key] != nil {
		return !c.closed
	}
	var first *loaded
	for k, e := range c.entries {
		if e.current.isDone() && (first == nil || e.current.until.Before(first.until)) {
			first, key = e.current, k
		}
	}
	delete(c.entries, key)
	return first != nil
}

// run drops old results until ctx ends. Then it ends the running loads.
func (c *cache) run(ctx context.Context) {
	for open := true; open; {
		open = sleep.For(ctx, staleMax)
		c.mu.Lock()
		c.closed = !open
		for key, e := range c.entries {
			switch done := e.current.isDone(); {
			case done && time.Since(e.current.until) >= staleMax:
				delete(c.entries, key)
			case !done && c.closed:
				e.cancel()
			}
		}
		c.mu.Unlock()
	}
	c.loads.Wait()
}
