package active

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Event is an input of [Core.Step]. All event types are defined in this file.
type Event interface{ event() }

// LeadershipHint reports the local Raft state. It may be late or wrong; only an applied claim proves leadership.
type LeadershipHint struct {
	Leading bool
	Term    uint64
}

// Submitted carries a new request.
type Submitted struct{ Op *Op }

// ProposalAnswered carries the outcome of the entry with this id.
type ProposalAnswered struct {
	ID     uint64
	Answer Answer
}

// ClaimAnswered carries the outcome of the claim with this id.
type ClaimAnswered struct {
	ID     uint64
	Answer Answer
}

// LeaderVerified carries the result of the VerifyLeader effect with this id.
type LeaderVerified struct {
	ID  uint64
	Err error
}

// Contacts carries the broker heartbeats that arrived since the last step.
type Contacts struct{ Contacts []Contact }

// Contact is the arrival of a broker's heartbeat.
type Contact struct {
	BrokerID       int32
	BrokerEpoch    int64
	MetadataOffset int64
	At             time.Time
	// Timeout is the session timeout that the broker uses, or 0.
	Timeout time.Duration
}

// Disconnects carries the sessions that brokers closed unexpectedly since the last step.
type Disconnects struct{ Disconnects []Disconnect }

// Disconnect records when a broker's last session stream closed without a goodbye heartbeat.
type Disconnect struct {
	BrokerID    int32
	BrokerEpoch int64
	At          time.Time
}

// BrokersChanged reports that the unfenced brokers or their listeners may have changed in the applied image.
type BrokersChanged struct{}

// ProbeAnswered carries the result of a Probe.
type ProbeAnswered struct {
	ID       uint64
	BrokerID int32
	Result   controller.ProbeResult
	// Remote is the resolved host:port, if the connection succeeded.
	Remote string
}

// BalancePlanned carries the result of the PlanBalance effect with this id.
type BalancePlanned struct {
	ID   uint64
	Plan *controller.BalancePlan
	Err  error
}

// Tick reports that the time returned by Core.NextTick has been reached.
type Tick struct{}

// Restored reports that Raft replaced this node's image with a snapshot.
type Restored struct{}

// Observed describes a committed entry after this node has applied or dropped it.
type Observed struct {
	// Applied is true if the entry took effect, false if it was dropped.
	Applied bool
	// Claim is true for the entry of a ControllerClaimed.
	Claim bool
	// ClaimOffset is the offset of the claim that the entry belongs to. For a claim it is the claim's own offset.
	ClaimOffset int64
	// FirstOffset is the metadata offset at which the entry expected to be applied.
	FirstOffset int64
	// Nonce is set only for a claim.
	Nonce fsm.UUID
}

// OpDeadline reports that the caller of a request has stopped waiting.
type OpDeadline struct{ Op *Op }

func (LeadershipHint) event()   {}
func (Submitted) event()        {}
func (ProposalAnswered) event() {}
func (ClaimAnswered) event()    {}
func (LeaderVerified) event()   {}
func (Contacts) event()         {}
func (Disconnects) event()      {}
func (BrokersChanged) event()   {}
func (ProbeAnswered) event()    {}
func (BalancePlanned) event()   {}
func (Tick) event()             {}
func (Restored) event()         {}
func (Observed) event()         {}
func (OpDeadline) event()       {}

// NewObserved builds the event for an entry. The outcome in res must be Applied or Dropped.
func NewObserved(res fsm.Result, env *metadatav1.Envelope) Observed {
	if isForeign(res) {
		return Observed{ClaimOffset: -1, FirstOffset: -1}
	}
	o := Observed{
		Applied:     res.Outcome == fsm.Applied,
		ClaimOffset: env.GetClaimOffset(),
		FirstOffset: env.GetFirstMetadataOffset(),
	}
	if claim := claimRecord(env); claim != nil {
		o.Claim = true
		o.ClaimOffset, o.FirstOffset = res.FirstOffset, res.FirstOffset
		if nonce, err := fsm.UUIDFromBytes(claim.GetNonce()); err == nil {
			o.Nonce = nonce
		}
	}
	return o
}

// isForeign reports whether an entry belongs to another cluster or lineage. Its offsets can equal those of a local
// proposal by coincidence, so they must not be compared.
func isForeign(res fsm.Result) bool {
	m := res.Mismatch
	return res.Outcome == fsm.Dropped && m != nil && (m.Check == "cluster_id" || m.Check == "lineage")
}

// claimRecord returns the ControllerClaimed of an entry that opens a claim, else nil.
func claimRecord(env *metadatav1.Envelope) *metadatav1.ControllerClaimed {
	if env.ClaimOffset != nil || len(env.GetBatches()) != 1 || len(env.GetBatches()[0].GetRecords()) != 1 {
		return nil
	}
	return env.GetBatches()[0].GetRecords()[0].GetControllerClaimed()
}

// Effect is an action that the caller of [Core.Step] must carry out. All effect types are defined in this file.
type Effect interface{ effect() }

// Propose submits an entry to the Log. The outcome comes back as ClaimAnswered or ProposalAnswered.
type Propose struct {
	ID      uint64
	Claim   bool
	Entry   []byte
	Timeout time.Duration
}

// VerifyLeader requests a call of Config.VerifyLeader. The result comes back as LeaderVerified.
type VerifyLeader struct {
	ID   uint64
	Term uint64
}

// Respond delivers the outcome of a request.
type Respond struct {
	Op      *Op
	Outcome Outcome
}

// Probe connects to a broker and closes the connection without sending data. The result comes back as ProbeAnswered.
type Probe struct {
	controller.Probe
	Timeout time.Duration
}

// PlanBalance requests a call of its Run method outside the event loop. The result comes back as BalancePlanned.
type PlanBalance struct {
	ID    uint64
	Input *controller.BalanceInput
}

// LogLine writes a line to the process log.
type LogLine struct {
	Level   hclog.Level
	Message string
	Args    []any
}

// Halt stops the loop, because the node is unfit to lead.
type Halt struct{ Err error }

func (Propose) effect()      {}
func (VerifyLeader) effect() {}
func (Respond) effect()      {}
func (Probe) effect()        {}
func (PlanBalance) effect()  {}
func (LogLine) effect()      {}
func (Halt) effect()         {}
