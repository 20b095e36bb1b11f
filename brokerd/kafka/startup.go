package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

// Open starts serving requests that need metadata. The broker calls it once, when it is first unfenced; Kafka starts
// processing requests at the same point. Config.Image must not return nil afterwards.
//
// Before that, the image may be left over from the previous process. It could report an existing topic as unknown,
// which makes some clients give up. Requests therefore wait for Open. The exceptions (api.early) need no metadata, or
// fail with the retriable NOT_LEADER_OR_FOLLOWER.
func (s *Server) Open() {
	close(s.opened)
	// Clients return as soon as the port opens, which is before the broker has the dynamic connection limits.
	for c, reason := range s.aboveLimits() {
		s.reportRefused(c, reason)
		_ = c.nc.Close() // its goroutine sees the error
	}
}

// hasNoResponse reports whether req is a Produce with acks=0. It waits for Open too, because its producer sees no error,
// and would send all the records that it has buffered during the restart.
func hasNoResponse(req kmsg.Request) bool {
	produce, ok := req.(*kmsg.ProduceRequest)
	return ok && produce.Acks == replica.AcksNone
}

func (s *Server) isOpen() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

// applied returns the broker's metadata offset, or -1 before the server is open.
func (s *Server) applied() int64 {
	if !s.isOpen() {
		return -1
	}
	return s.config.Image().AppliedOffset()
}

// awaitOpen waits for Open. It returns errGone if the peer disconnects or the server stops first.
func (s *Server) awaitOpen(ctx context.Context) error {
	select {
	case <-s.opened:
		return nil
	case <-ctx.Done():
	case <-s.draining.Done():
	}
	return errGone
}
