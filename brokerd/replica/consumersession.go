package replica

import (
	"context"
	"time"
)

// ConsumerSession is the fetch session of a consumer. A partition becomes inactive when the consumer has reached the high
// watermark, or with read_committed the last stable offset.
//
// As in Kafka, a partition with an error stays in the session, and every response repeats the error. A consumer does not
// send an unchanged position again.
type ConsumerSession struct {
	session
	nextSweep time.Time
}

// sweepsPerLagMax is the number of sweeps per replica.lag.time.max.ms.
const sweepsPerLagMax = 10

// OpenConsumerSession starts a session. The caller limits its size, and must close it.
func (m *Manager) OpenConsumerSession() *ConsumerSession {
	s := &ConsumerSession{session: m.fetchServer.newSession()}
	s.consumer = true
	return s
}

// Close ends the session.
func (s *ConsumerSession) Close() { s.forgetAll() }

// Update adds partitions to the session, or changes their positions.
func (s *ConsumerSession) Update(positions []FetchPartition) {
	s.refreshActive() // frees forgotten partitions, even if no Fetch follows
	for _, f := range positions {
		s.setPosition(f)
	}
}

// Resend makes the next Fetch return every partition. Call it if the consumer did not get the last results.
func (s *ConsumerSession) Resend() {
	for _, e := range s.entries {
		e.sentHigh = unsent
		s.activate(e)
	}
}

// maybeSweep periodically activates every partition, for the results that depend on time. For example, a follower that has
// lost contact with its leader sends its consumers back.
func (s *ConsumerSession) maybeSweep(now time.Time) {
	if now.Before(s.nextSweep) {
		return
	}
	s.nextSweep = now.Add(s.server.lagMax / sweepsPerLagMax)
	for _, e := range s.entries {
		s.activate(e)
	}
}

// Fetch is like Manager.Fetch for the partitions of the session; it ignores req.Partitions. The results omit a partition
// if they would only repeat its offsets.
func (s *ConsumerSession) Fetch(ctx context.Context, req FetchRequest) []FetchResult {
	if req.Buffers == nil {
		req.Buffers = heapBuffers{}
	}
	s.maybeSweep(time.Now())
	read := func() readPass { return s.readActive(req, false) }
	pass := read()
	results := pass.results
	if !pass.complete || pass.needed > 0 {
		if req.Waited != nil {
			defer req.Waited(time.Now())
		}
		results = pass.repeat(ctx, req, s.waiter, read)
	}
	var changed []FetchResult
	for i, e := range s.active {
		if res := &results[i]; res.Size() > 0 || res.refuses() || e.moved(res) {
			changed = append(changed, *res)
		}
	}
	s.recordResponse(results)
	return changed
}
