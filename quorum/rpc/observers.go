package rpc

import (
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Observers notes how far the brokers follow the metadata, as their heartbeats tell the active controller. Nothing is decided
// by it. Its methods may be called from any goroutine; those of nil do nothing.
type Observers struct {
	// mu guards the following.
	mu sync.Mutex
	// seen by broker id. Invariant: of brokers that were registered when they were heard; what is no longer registered is
	// dropped when somebody asks.
	seen map[int32]observed
}

// observed is what one incarnation of a broker last told.
type observed struct {
	brokerEpoch int64
	next        int64 // metadata offset behind what it has applied
	heard       time.Time
	caughtUp    time.Time // zero if never
	nextThen    int64     // of the controller's image when it was heard
}

// NewObservers makes an empty one.
func NewObservers() *Observers { return &Observers{seen: map[int32]observed{}} }

// record notes a heartbeat of a registered broker that arrived while the controller's image was img. A broker that has what was
// there at its last heartbeat was caught up then (KIP-836).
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
	s.heard, s.nextThen = now, img.NextOffset()
	o.seen[req.GetBrokerId()] = s
}

// Heard tells when a broker's last heartbeat was stamped, by the clock that its session goes by; the zero time if none was.
func (o *Observers) Heard(broker int32) time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.seen[broker].heard
}

// List gives every registered broker, by id.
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
			out.NextMetadataOffset, out.HeardMs = s.next, s.heard.UnixMilli()
			if !s.caughtUp.IsZero() {
				out.CaughtUpMs = s.caughtUp.UnixMilli()
			}
		}
		list = append(list, out)
	}
	o.seen = seen
	return list
}
