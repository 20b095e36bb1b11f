package controller

import (
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/membership"
)

// MaxVoters limits the node ids that vote. A typical quorum has 3 or 5.
const MaxVoters = 15

// VoterChange is a request to add, replace or remove a quorum node.
type VoterChange struct {
	// Target is the requested state of the node id. The caller has checked that its directory may join.
	Target fsm.QuorumVoter
	// Replace is true if the quorum must have the node id already. Otherwise no other directory may vote under it.
	Replace bool
	// OnlyDirectory, if set, makes a removal fail if the node id has only other directories.
	OnlyDirectory fsm.UUID
	// AcceptNoMargin is described at [membership.State.CheckRemoval].
	AcceptNoMargin bool
	DryRun         bool
	// ForwardedBy is nil unless a broker has sent the request.
	ForwardedBy *controllerv1.ForwardingBroker
	// Observed is Raft's configuration and the health of its members, without targets. The targets come from the tip, so
	// that two concurrent removals see each other.
	Observed membership.State
}

// VoterChangeResult is the response to a VoterChange.
type VoterChangeResult struct {
	// Changed is false if the node id already had this target.
	Changed bool
	// State includes the new target.
	State membership.State
}

// ChangeVoter records the target of a node id. It does not change Raft's configuration; see package membership.
//
// It is allowed before a restore is confirmed, because a quorum that was recovered on one node needs more voters soon.
func ChangeVoter(img *fsm.Image, env *Env, req VoterChange) Decision[VoterChangeResult] {
	if refused := env.checkForwarder(img, req.ForwardedBy); refused != nil {
		return Decision[VoterChangeResult]{Refused: refused}
	}
	before := req.Observed.WithTargets(img)
	result := VoterChangeResult{Changed: req.differs(img, before), State: before.WithTarget(req.member())}
	if !result.Changed {
		return Decision[VoterChangeResult]{Reply: result}
	}
	if refused := req.check(img, before); refused != nil {
		return Decision[VoterChangeResult]{Refused: refused}
	}
	if req.DryRun {
		return Decision[VoterChangeResult]{Reply: result}
	}
	return Decision[VoterChangeResult]{Reply: result, Batches: env.batches(img, req.reason(), []*metadatav1.Record{req.Target.Record()})}
}

func (req VoterChange) member() membership.ID {
	return membership.ID{NodeID: req.Target.ID, Directory: req.Target.DirectoryID}
}

// differs reports whether the request needs a record. A new address needs one only until the node can register it.
func (req VoterChange) differs(img *fsm.Image, s membership.State) bool {
	current, _ := s.Target(req.Target.ID)
	if recorded, ok := img.QuorumVoter(req.Target.ID); ok && current.Role == membership.Joining {
		return *recorded != req.Target
	}
	return current.Directory != req.Target.DirectoryID
}

func (req VoterChange) check(img *fsm.Image, s membership.State) *Refusal {
	if err := req.Target.Check(); err != nil {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	if _, used := img.QuorumVoter(req.Target.ID); !used && img.NumQuorumVoters() >= fsm.MaxQuorumVoters {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the quorum has reached its limit of %d node ids; reuse the id of a removed node", fsm.MaxQuorumVoters)
	}
	if req.Target.Removed() {
		return req.checkRemoval(s)
	}
	return req.checkAddition(s)
}

func (req VoterChange) checkRemoval(s membership.State) *Refusal {
	id := req.Target.ID
	if !req.OnlyDirectory.IsZero() && !s.Has(membership.ID{NodeID: id, Directory: req.OnlyDirectory}) {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_VOTER_NOT_FOUND, "quorum node %d does not have directory %s",
			id, req.OnlyDirectory)
	}
	if err := s.CheckRemoval(id, req.AcceptNoMargin); err != nil {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "%v", err)
	}
	return nil
}

func (req VoterChange) checkAddition(s membership.State) *Refusal {
	id := req.Target.ID
	_, known := s.Target(id)
	other, taken := s.Find(func(m membership.Member) bool {
		return m.NodeID == id && m.Role == membership.Voter && m.ID != req.member()
	})
	switch {
	case req.Replace && !known:
		return NoSuchVoter(id)
	case !req.Replace && known && taken:
		return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_VOTER,
			"node %d already votes with directory %s; choose another node.id, or run `skiff quorum replace %d@%s`",
			id, other.Directory, id, req.Target.Address)
	case !known && s.Count(func(m membership.Member) bool { return !m.Leaving }) >= MaxVoters:
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the quorum has reached its limit of %d voters", MaxVoters)
	}
	return nil
}

// NoSuchVoter returns the error for replacing a node id that the quorum does not have.
func NoSuchVoter(id int32) *Refusal {
	return refusal(controllerv1.ErrorCode_ERROR_CODE_VOTER_NOT_FOUND,
		"the quorum has no node %d; to add it, run `skiff quorum add %d@HOST:PORT`", id, id)
}

func (req VoterChange) reason() *metadatav1.Reason {
	switch {
	case req.Target.Removed():
		return reason("voter_removed", "the removal of quorum node %d was requested", req.Target.ID)
	case req.Replace:
		return reason("voter_replaced", "the replacement of quorum node %d was requested", req.Target.ID)
	}
	return reason("voter_added", "the addition of quorum node %d was requested", req.Target.ID)
}
