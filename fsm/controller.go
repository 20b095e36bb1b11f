package fsm

import (
	"fmt"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Controller is the registration of a quorum node (KIP-919). It is immutable.
type Controller struct {
	// ID is the node id.
	ID int32
	// DirectoryID identifies the node's data directory. It is part of the node's Raft id, so a node with a wiped disk
	// cannot vote under its old identity.
	DirectoryID UUID
	// IncarnationID is new for each start of the process.
	IncarnationID UUID
	// Listeners are the node's advertised endpoints.
	Listeners []Listener
	// Features are the feature levels that the node supports.
	Features []Feature
}

// Record converts the registration to a metadata record.
func (n *Controller) Record() *metadatav1.ControllerRegistered {
	return &metadatav1.ControllerRegistered{
		NodeId:        n.ID,
		DirectoryId:   n.DirectoryID.Bytes(),
		IncarnationId: n.IncarnationID.Bytes(),
		Listeners:     ListenersProto(n.Listeners),
		Features:      FeaturesProto(n.Features),
	}
}

func controllerFromRecord(r *metadatav1.ControllerRegistered) (*Controller, error) {
	n := &Controller{ID: r.GetNodeId()}
	if n.ID < 0 {
		return nil, fmt.Errorf("node id %d is negative", n.ID)
	}
	var err error
	if n.DirectoryID, err = requireUUID("directory id", r.GetDirectoryId()); err != nil {
		return nil, err
	}
	if n.IncarnationID, err = requireUUID("incarnation id", r.GetIncarnationId()); err != nil {
		return nil, err
	}
	if n.Listeners, err = ListenersFromProto(r.GetListeners()); err != nil {
		return nil, err
	}
	if n.Features, err = FeaturesFromProto(r.GetFeatures()); err != nil {
		return nil, err
	}
	return n, nil
}

// Claim identifies the process that has been the active controller since Image.ClaimOffset.
//
// Winning a Raft election is not enough to decide, because the node may not have applied all
// committed entries yet. The claim is a barrier. Once the node has applied its own claim, its image
// has every earlier entry, and the guard drops the entries of earlier claims (I21).
type Claim struct {
	// NodeID, DirectoryID and IncarnationID have the same meaning as in Controller.
	NodeID        int32
	DirectoryID   UUID
	IncarnationID UUID
	// Nonce distinguishes two claims of the same process.
	Nonce UUID
}

func claimFromRecord(r *metadatav1.ControllerClaimed) (Claim, error) {
	c := Claim{NodeID: r.GetNodeId()}
	if c.NodeID < 0 {
		return Claim{}, fmt.Errorf("node id %d is negative", c.NodeID)
	}
	var err error
	if c.DirectoryID, err = requireUUID("directory id", r.GetDirectoryId()); err != nil {
		return Claim{}, err
	}
	if c.IncarnationID, err = requireUUID("incarnation id", r.GetIncarnationId()); err != nil {
		return Claim{}, err
	}
	if c.Nonce, err = requireUUID("nonce", r.GetNonce()); err != nil {
		return Claim{}, err
	}
	return c, nil
}

// record converts the claim to a metadata record.
func (c Claim) record() *metadatav1.ControllerClaimed {
	return &metadatav1.ControllerClaimed{
		NodeId:        c.NodeID,
		DirectoryId:   c.DirectoryID.Bytes(),
		IncarnationId: c.IncarnationID.Bytes(),
		Nonce:         c.Nonce.Bytes(),
	}
}
