// Package sleep pauses a goroutine.
package sleep

import (
	"context"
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
