package client

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	// backoffMin and pauseMax bound the pause between two attempts.
	backoffMin = 20 * time.Millisecond
	backoffMax = time.Second
	// backoffDivisor is the part of the time since the first failure that is waited before the next attempt.
	backoffDivisor = 10
)

// backoff spaces attempts: the longer the trouble, the longer the pause.
type backoff struct {
	since time.Time
}

// next returns the pause before the next attempt, with jitter.
func (p *backoff) next() time.Duration {
	if p.since.IsZero() {
		p.since = time.Now()
	}
	d := min(max(time.Since(p.since)/backoffDivisor, backoffMin), backoffMax)
	return d/2 + rand.N(d) //nolint:gosec // jitter needs no secret
}

// wait waits for the next pause, or less if wake is closed or receives. It returns false when ctx ends.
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

// reset begins anew, after a success.
func (p *backoff) reset() { p.since = time.Time{} }
