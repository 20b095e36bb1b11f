package rpc

import (
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Observers tracks how far each broker has applied the metadata, for DescribeQuorum. No decision depends on it. It is
// safe for concurrent use, and a nil *Observers records nothing.
type Observers struct {
	// mu guards the following.
	mu sync.Mutex
	// seen is keyed by broker id. Only registered brokers are added, and List removes those that were unregistered.
	seen map[int32]observed
}

// observed is the latest progress of one broker incarnation.
type observed struct {
	brokerEpoch  int64
	next         int64 // next metadata offset of the broker
	heard        time.Time
	caughtUp     time.Time // zero if never
	nextThen     int64     // next metadata offset of the controller at the latest heartbeat
	clockAheadMs int64
}

// NewObservers returns an empty tracker.
func NewObservers() *Observers { return &Observers{seen: map[int32]observed{}} }

// record stores a heartbeat of a registered broker; img is the controller's current image. If the broker has reached
// the offset that the controller had at the previous heartbeat, it counts as caught up as of that time (KIP-836).
func (o *Observers) record(req *controllerv1.SessionRequest, img *fsm.Image, now time.Time) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.seen[req.GetBrokerId()]
	if s.brokerEpoch != req.GetBrokerEpoch() {
		s = observed{brokerEpoch: req.GetBrokerEpoch()}
	}
	s.next = max(s.next, req.GetMetadataOffset()+1)
	switch {
	case s.next >= img.NextOffset():
		s.caughtUp = now
	case s.nextThen > 0 && s.next >= s.nextThen:
		s.caughtUp = s.heard
	}
	s.heard, s.nextThen, s.clockAheadMs = now, img.NextOffset(), req.GetClockAheadMs()
	o.seen[req.GetBrokerId()] = s
}

// Heard returns the arrival time of a broker's latest heartbeat, or the zero time.
func (o *Observers) Heard(broker int32) time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.seen[broker].heard
}

// List returns the progress of all registered brokers, sorted by id.
func (o *Observers) List(img *fsm.Image) []*quorumv1.Observer {
	var list []*quorumv1.Observer
	if o == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	seen := make(map[int32]observed, img.NumBrokers())
	for b := range img.Brokers() {
		out := &quorumv1.Observer{BrokerId: b.ID, NextMetadataOffset: -1, HeardMs: -1, CaughtUpMs: -1}
		if len(b.Directories) > 0 {
			out.DirectoryId = b.Directories[0].Bytes()
		}
		if s, ok := o.seen[b.ID]; ok && s.brokerEpoch == b.Epoch {
			seen[b.ID] = s
			out.NextMetadataOffset, out.HeardMs, out.ClockAheadMs = s.next, s.heard.UnixMilli(), s.clockAheadMs
			if !s.caughtUp.IsZero() {
				out.CaughtUpMs = s.caughtUp.UnixMilli()
			}
		}
		list = append(list, out)
	}
	o.seen = seen
	return list
}
