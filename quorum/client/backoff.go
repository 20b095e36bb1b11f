package client

import (
	"context"
	"math/rand/v2"
	"time"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

const (
	// backoffMin and backoffMax bound the delay between two attempts, before jitter.
	backoffMin = 20 * time.Millisecond
	backoffMax = time.Second
	// The delay is the time since the first failure divided by backoffDivisor.
	backoffDivisor = 10
)

// backoff computes retry delays of a tenth of the outage so far. After an outage of 5 s, the client returns within
// about 0.5 s. With exponential backoff it could take another 5 s.
type backoff struct {
	since time.Time
}

// next returns the delay before the next attempt, with jitter.
func (p *backoff) next() time.Duration {
	if p.since.IsZero() {
		p.since = time.Now()
	}
	d := min(max(time.Since(p.since)/backoffDivisor, backoffMin), backoffMax)
	return d/2 + rand.N(d) //nolint:gosec // jitter needs no secret
}

// wait sleeps for the next delay, or until wake fires. It returns false if ctx is done.
func (p *backoff) wait(ctx context.Context, wake <-chan struct{}) bool {
	timer := time.NewTimer(p.next())
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
		return false
	}
	return true
}

// reset is called after a success.
func (p *backoff) reset() { p.since = time.Time{} }

// retryOverloaded repeats a read while the node refuses it with OVERLOADED, for at most attemptTimeout. A node serves
// few reads at a time, but most take milliseconds. It refuses before it sends anything, so read has no partial result.
func retryOverloaded[T any](ctx context.Context, read func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	var p backoff
	for {
		result, err := read()
		if CodeOf(err) != controllerv1.ErrorCode_ERROR_CODE_OVERLOADED || !p.wait(ctx, nil) {
			return result, err
		}
	}
}
