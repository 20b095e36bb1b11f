package active

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Kafka notices a killed broker only when its session expires, after 9 s by default. But the operating system closes
// the connections of a killed process and refuses new ones. So when a session stream closes unexpectedly, the
// controller dials the broker, and fences it at once if the connection is refused. Any other result is left
// to the session timeout.

// probeTimeout bounds the dial of a probe.
const probeTimeout = time.Second

// onDisconnects schedules probes for brokers whose sessions closed unexpectedly.
func (c *Core) onDisconnects(closings []Disconnect) {
	img := c.cfg.Image()
	if !c.active() || img == nil {
		return
	}
	for _, n := range closings {
		before := c.watch.MassDisconnects()
		c.liveness.Closed(n.BrokerID, n.BrokerEpoch, n.At)
		c.watch.Closed(img, c.liveness, n.BrokerID, n.BrokerEpoch, n.At)
		if c.watch.MassDisconnects() > before {
			c.log(hclog.Warn, "many brokers disconnected at once, waiting for session timeouts", "broker", n.BrokerID)
		} else {
			c.log(hclog.Info, "broker disconnected unexpectedly", "broker", n.BrokerID, "broker_epoch", n.BrokerEpoch)
		}
	}
}

// onProbeResult collects the brokers that a probe found dead, for fenceRefused.
func (c *Core) onProbeResult(ev ProbeAnswered) {
	if ev.Result >= 0 && ev.Result < controller.NumProbeResults {
		c.counts.Probes[ev.Result]++
	}
	r, gone := c.watch.Answered(ev.BrokerID, ev.ID, ev.Result, ev.Remote)
	switch {
	case gone:
		c.refused = append(c.refused, r)
	case r.Address != "":
		c.log(hclog.Info, "broker probe inconclusive, waiting for the session timeout",
			"broker", ev.BrokerID, "address", r.Address, "probe", ev.Result)
	}
}

// fenceRefused fences the dead brokers in one decision, so that leadership does not move from one of them to another.
func (c *Core) fenceRefused() {
	refused := c.refused
	if c.refused = nil; len(refused) == 0 || !c.active() {
		return
	}
	c.submitInternal("FenceRefused", func(img *fsm.Image, env *controller.Env) untypedDecision {
		return untyped(controller.FenceRefused(img, env, refused))
	}, nil)
}

// probe starts the probes that are due. It also runs on standby nodes: a refused connection counts only if this node
// has reached the same address before, and after a failover it may be too late for that.
func (c *Core) probe(now time.Time) {
	if !c.active() {
		c.watch.Deactivate()
	}
	img := c.cfg.Image()
	if img == nil {
		return
	}
	if c.brokersChanged {
		c.brokersChanged = false
		c.watch.SyncBrokers(img)
	}
	for _, p := range c.watch.Next(img, c.liveness, now) {
		c.emit(Probe{Probe: p, Timeout: probeTimeout})
	}
	c.counts.MassDisconnects = c.watch.MassDisconnects()
}

// Fencing is the reason why a broker was fenced.
type Fencing int

// The reasons for fencing. fencingCodes maps them to the codes in the metadata.
const (
	FencedOther Fencing = iota
	FencedSessionExpired
	FencedProbeRefused
	FencedGoodbye
	FencedOnRequest
	FencedStopped
	FencedRegistered

	// NumFencings is the number of reasons.
	NumFencings = iota
)

// fencingCodes are the reason codes of package controller.
var fencingCodes = [NumFencings]string{
	FencedOther: "other", FencedSessionExpired: "session_expired",
	FencedProbeRefused: "probe_refused", FencedGoodbye: "broker_goodbye",
	FencedOnRequest: "broker_wants_fence", FencedStopped: "broker_stopped", FencedRegistered: "broker_registered",
}

// String returns the reason code that is stored in the metadata.
func (f Fencing) String() string {
	if f < 0 || f >= NumFencings {
		return "other"
	}
	return fencingCodes[f]
}

// reportFencings counts and logs the brokers that a batch fences.
func (c *Core) reportFencings(before *fsm.Image, b *metadatav1.Batch) {
	for _, r := range b.GetRecords() {
		change := r.GetBrokerRegistrationChange()
		id, fence := change.GetBrokerId(), change.GetFenced()
		if reg := r.GetRegisterBroker(); reg != nil {
			was, known := before.Broker(reg.GetBrokerId())
			id, fence = reg.GetBrokerId(), known && !was.Fenced && reg.GetFenced()
		}
		if !fence {
			continue
		}
		why, level := fencingOf(b.GetReason().GetCode()), hclog.Info
		if why == FencedSessionExpired || why == FencedProbeRefused {
			level = hclog.Warn
		}
		c.counts.Fencings[why]++
		c.log(level, "fencing a broker", "broker", id, "reason", b.GetReason().GetCode(), "detail", b.GetReason().GetText())
	}
}

func fencingOf(code string) Fencing {
	for f, known := range fencingCodes {
		if known == code {
			return Fencing(f)
		}
	}
	return FencedOther
}
