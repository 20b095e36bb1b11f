// Package sleep pauses a goroutine.
package sleep

import (
	"context"
	"iter"
	"time"
)

// For waits for d and returns true. It returns false as soon as ctx is done.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// spreadItems is the number of items between two pauses of Spread. A visit to that many partitions takes about 0.2 ms.
const spreadItems = 512

// Spread yields the items of a list, and pauses for a millisecond after every few hundred. It is for periodic work on
// all partitions, which would otherwise keep a core from requests for many milliseconds. The caller must hold no lock.
func Spread[T any](list []T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for i, item := range list {
			if i > 0 && i%spreadItems == 0 {
				time.Sleep(time.Millisecond)
			}
			if !yield(item) {
				return
			}
		}
	}
}
