package active

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/controller"
)

// probe dials a broker in a new goroutine. The Core limits the number of concurrent probes.
func (l *Loop) probe(ctx context.Context, p Probe) {
	if l.cfg.Dial == nil {
		l.box.post(ProbeAnswered{ID: p.ID, BrokerID: p.BrokerID, Result: controller.ProbeFailed})
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(ctx, p.Timeout)
		defer cancel()
		remote := ""
		conn, err := l.cfg.Dial(ctx, p.Address)
		if err == nil {
			remote = conn.RemoteAddr().String()
			_ = conn.Close() // nothing was sent, so nothing can be lost
		}
		l.box.post(ProbeAnswered{ID: p.ID, BrokerID: p.BrokerID, Result: probeResult(err), Remote: remote})
	}()
}

// probeResult classifies the error of a dial. Only ECONNREFUSED shows that the process is gone. A timeout can also mean
// a slow network.
func probeResult(err error) controller.ProbeResult {
	var timeout net.Error
	switch {
	case err == nil:
		return controller.ProbeAccepted
	case errors.Is(err, syscall.ECONNREFUSED):
		return controller.ProbeRefused
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return controller.ProbeTimedOut
	}
	return controller.ProbeFailed
}

// ChangesBrokers reports whether an entry changed a broker that is or was unfenced. If so, the Core needs a
// BrokersChanged event.
func ChangesBrokers(res fsm.Result) bool {
	if res.Delta == nil {
		return false
	}
	for _, b := range res.Delta.Brokers {
		if b.New != nil && !b.New.Fenced || b.Old != nil && !b.Old.Fenced {
			return true
		}
	}
	return false
}
