// Package sample keeps the last hour of numbers that the cluster itself does not remember, such as traffic and lag.
// Its memory is bounded, and it stores nothing on disk.
package sample

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// Interval is the time between two readings of [Sampler.Run].
	Interval = 10 * time.Second
	// pointsMax and seriesMax limit a Sampler to about 6 MB.
	pointsMax = int(time.Hour / Interval)
	seriesMax = 1000
	// gap is the distance between two points from which at least two readings are missing.
	gap = 5 * Interval / 2
)

// Point is one reading.
type Point struct {
	TimeMs int64   `json:"time_ms"`
	Value  float64 `json:"value"`
}

// Series holds points, oldest first. A reading that failed leaves no point.
type Series []Point

// Since returns the time of the first point, or zero.
func (s Series) Since() time.Time {
	if len(s) == 0 {
		return time.Time{}
	}
	return time.UnixMilli(s[0].TimeMs)
}

// Last returns the newest value, and reports whether there is one.
func (s Series) Last() (float64, bool) {
	if len(s) == 0 {
		return 0, false
	}
	return s[len(s)-1].Value, true
}

// Follows reports whether point i has a predecessor without a gap between them.
func (s Series) Follows(i int) bool { return i > 0 && s[i].TimeMs-s[i-1].TimeMs < gap.Milliseconds() }

// Rate returns the growth per second of a counter. It has no point where the counter was reset, or after a gap.
func (s Series) Rate() Series {
	rates := make(Series, 0, len(s))
	for i, p := range s {
		if s.Follows(i) && p.Value >= s[i-1].Value {
			rates = append(rates, Point{p.TimeMs, (p.Value - s[i-1].Value) * 1000 / float64(p.TimeMs-s[i-1].TimeMs)})
		}
	}
	return rates
}

// Sampler holds series by name. The zero value is empty. It is safe for concurrent use.
type Sampler struct {
	// mu guards the following.
	mu     sync.Mutex
	series map[string]*entry
	// reads counts the calls of Series.
	reads int64
	// nowMs is the time of the newest reading.
	nowMs int64
}

type entry struct {
	points Series
	// read is the value of reads when the series was last read, and usedMs the time of its last point or its creation.
	read, usedMs int64
}

// Add appends a point to each named series. If the Sampler is full, it ignores new names. It forgets the series that
// have had no point for an hour.
func (s *Sampler) Add(now time.Time, values map[string]float64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ms := now.UnixMilli()
	s.nowMs = max(s.nowMs, ms)
	maps.DeleteFunc(s.series, func(_ string, e *entry) bool { return ms-e.usedMs > time.Hour.Milliseconds() })
	for name, value := range values {
		e := s.series[name]
		if e == nil && len(s.series) < seriesMax {
			e = s.create(name)
		}
		if e == nil || len(e.points) > 0 && ms <= e.points[len(e.points)-1].TimeMs {
			continue
		}
		if len(e.points) == pointsMax {
			e.points = slices.Delete(e.points, 0, 1)
		}
		e.points, e.usedMs = append(e.points, Point{ms, value}), ms
	}
}

func (s *Sampler) create(name string) *entry {
	if s.series == nil {
		s.series = map[string]*entry{}
	}
	s.series[name] = &entry{usedMs: s.nowMs}
	return s.series[name]
}

// Accepts reports whether Add would keep a value of this name.
func (s *Sampler) Accepts(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.series[name] != nil || len(s.series) < seriesMax
}

// Series returns a copy of a series. If the Sampler is full and lacks the name, the least recently read series makes
// room for it. So a large cluster has samples of what people look at.
func (s *Sampler) Series(name string) Series {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.series[name]
	if e == nil && len(s.series) < seriesMax {
		return Series{}
	}
	if e == nil {
		victim, read := "", s.reads+1
		for other, e := range s.series {
			if e.read < read {
				victim, read = other, e.read
			}
		}
		delete(s.series, victim)
		e = s.create(name)
	}
	s.reads++
	e.read = s.reads
	return append(Series{}, e.points...)
}

// Run adds the result of read at once and then every Interval, until ctx is done. Each call may take one Interval.
func (s *Sampler) Run(ctx context.Context, read func(context.Context) map[string]float64) {
	ticker := time.NewTicker(Interval)
	defer ticker.Stop()
	for {
		now := time.Now() // before the call, because it waits for the slowest broker
		limited, cancel := context.WithTimeout(ctx, Interval)
		s.Add(now, read(limited))
		cancel()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
