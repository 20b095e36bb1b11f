package raftstore

import (
	"sync"
	"time"
)

// latencyWindow is the length of one window. A slow write is remembered for one to two windows.
const latencyWindow = time.Minute

// writeLatency tracks the slowest write in the current and the previous window.
type writeLatency struct {
	mu       sync.Mutex // guards the following
	rotated  time.Time  // start of the current window
	recent   time.Duration
	previous time.Duration
}

func (p *writeLatency) record(took time.Duration, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotate(now)
	p.recent = max(p.recent, took)
}

func (p *writeLatency) slowest(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotate(now)
	return max(p.recent, p.previous)
}

// rotate starts a new window if the current one has ended. The caller holds mu.
func (p *writeLatency) rotate(now time.Time) {
	switch since := now.Sub(p.rotated); {
	case since < latencyWindow:
		return
	case since < 2*latencyWindow:
		p.previous = p.recent
	default:
		p.previous = 0
	}
	p.rotated, p.recent = now, 0
}

// SlowestWrite returns the duration of the slowest write in the last one to two minutes.
func (s *Store) SlowestWrite() time.Duration { return s.latency.slowest(time.Now()) }
