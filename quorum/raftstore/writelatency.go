package raftstore

import (
	"sync"
	"time"
)

// latencyWindow is the length of one window. A slow write is remembered for one to two windows.
const latencyWindow = time.Minute

// writeLatency remembers the slowest write of the store of late.
type writeLatency struct {
	mu       sync.Mutex // guards what follows
	rotated  time.Time  // when recent began
	recent   time.Duration
	previous time.Duration // the slowest of the span before recent
}

// record is told what a write took.
func (p *writeLatency) record(took time.Duration, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotate(now)
	p.recent = max(p.recent, took)
}

// slowest is what the slowest write of late took.
func (p *writeLatency) slowest(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rotate(now)
	return max(p.recent, p.previous)
}

// rotate begins a new span when the present one is over. mu is held.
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
