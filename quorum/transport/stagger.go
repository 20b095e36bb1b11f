package transport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// staggerPause is the head start of each address over the next one, as in Happy Eyeballs (RFC 8305).
	staggerPause = 250 * time.Millisecond
	// attemptTimeout bounds the attempt at one address.
	attemptTimeout = 3 * time.Second
)

// attempted is the result of one attempt.
type attempted[T any] struct {
	at    int
	value T
	err   error
}

// FirstOf tries the addresses in order and returns the first success. Each attempt starts when the previous one has
// failed or has run for 250 ms, so a host that is switched off does not hide a working address. Later successes are
// passed to discard. If all attempts fail, the error lists every address.
func FirstOf[T any](ctx context.Context, addresses []string, attempt func(context.Context, string) (T, error), discard func(T)) (T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan attempted[T], len(addresses))
	turn := make(chan struct{})
	close(turn)
	for i, address := range addresses {
		mine, next := turn, make(chan struct{})
		turn = next
		go func() {
			value, err := inTurn(ctx, mine, next, func(ctx context.Context) (T, error) { return attempt(ctx, address) })
			results <- attempted[T]{at: i, value: value, err: err}
		}()
	}
	failures := make([]error, len(addresses))
	for waiting := len(addresses) - 1; waiting >= 0; waiting-- {
		r := <-results
		if r.err == nil {
			go discardLate(results, waiting, discard)
			return r.value, nil
		}
		failures[r.at] = fmt.Errorf("dial %s: %w", addresses[r.at], r.err)
	}
	var none T
	return none, errors.Join(failures...)
}

// inTurn waits for its turn and runs one attempt. It starts the next attempt after a failure or after staggerPause.
func inTurn[T any](ctx context.Context, mine <-chan struct{}, next chan struct{}, attempt func(context.Context) (T, error)) (T, error) {
	var once sync.Once
	giveOn := func() { once.Do(func() { close(next) }) }
	select {
	case <-mine:
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
	defer time.AfterFunc(staggerPause, giveOn).Stop()
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	value, err := attempt(ctx)
	if err != nil {
		giveOn()
	}
	return value, err
}

func discardLate[T any](results <-chan attempted[T], waiting int, discard func(T)) {
	for range waiting {
		if late := <-results; late.err == nil {
			discard(late.value)
		}
	}
}
