package fsm

import (
	"errors"
	"fmt"
	"iter"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// MaxQuorumVoters bounds the node ids that have a QuorumVoter, removed ones included (I20).
const MaxQuorumVoters = 1024

// QuorumVoter is the target for one node id: the data directory that must vote under it. It is immutable.
//
// It does not say who votes now. Only Raft's configuration does, and the active controller changes that configuration
// until it matches. A node id without a QuorumVoter keeps its current voter.
type QuorumVoter struct {
	// ID is the node id.
	ID int32
	// DirectoryID is zero if the node id was removed from the quorum.
	DirectoryID UUID
	// Address is the host:port at which the directory was found. It is empty if the node id was removed.
	Address string
}

// Removed reports whether no directory may vote under the node id.
func (v *QuorumVoter) Removed() bool { return v.DirectoryID.IsZero() }

// String returns "removed", or the directory and its address.
func (v *QuorumVoter) String() string {
	if v.Removed() {
		return "removed"
	}
	return fmt.Sprintf("directory %s at %s", v.DirectoryID, v.Address)
}

// Record converts the target to a metadata record.
func (v *QuorumVoter) Record() *metadatav1.Record {
	r := &metadatav1.QuorumVoter{NodeId: v.ID, Address: v.Address}
	if !v.Removed() {
		r.DirectoryId = v.DirectoryID.Bytes()
	}
	return &metadatav1.Record{Kind: &metadatav1.Record_QuorumVoter{QuorumVoter: r}}
}

// Check returns an error if the fold would reject the target.
func (v *QuorumVoter) Check() error {
	switch {
	case v.ID < 0:
		return fmt.Errorf("node id %d is negative", v.ID)
	case v.Removed() != (v.Address == ""):
		return errors.New("directory id and address must be both set or both empty")
	case len(v.Address) > maxStringBytes:
		return fmt.Errorf("address has %d bytes, the limit is %d", len(v.Address), maxStringBytes)
	}
	return nil
}

// QuorumVoter returns the target for a node id, if one was ever set in this lineage.
func (img *Image) QuorumVoter(id int32) (*QuorumVoter, bool) { return img.voters.Get(id) }

// QuorumVoters yields the targets by node id.
func (img *Image) QuorumVoters() iter.Seq[*QuorumVoter] { return sortedValues(img.voters) }

// NumQuorumVoters returns the number of node ids that have a target.
func (img *Image) NumQuorumVoters() int { return img.voters.Len() }

func voterFromRecord(r *metadatav1.QuorumVoter) (v *QuorumVoter, err error) {
	if r == nil {
		return nil, errors.New("the record is empty")
	}
	v = &QuorumVoter{ID: r.GetNodeId(), Address: r.GetAddress()}
	if raw := r.GetDirectoryId(); len(raw) > 0 {
		if v.DirectoryID, err = requireUUID("directory id", raw); err != nil {
			return nil, err
		}
	}
	return v, v.Check()
}

func (v *QuorumVoter) sum() sum {
	var buf canonicalBuf
	return newCanonical(buf[:], voterObject).int32(v.ID).uuid(v.DirectoryID).string(v.Address).sum()
}

func (v *QuorumVoter) word() string {
	if v == nil {
		return ""
	}
	return v.String()
}

// quorumVoter sets the target of a node id. A removal also deletes the node's registration, so that brokers stop
// dialing it.
func (f *fold) quorumVoter(r *metadatav1.QuorumVoter) error {
	v, err := voterFromRecord(r)
	if err != nil {
		return violation(0, controllerName(r.GetNodeId()), "%v", err)
	}
	if old, ok := f.img.voters.Get(v.ID); ok {
		f.remove(old.sum())
	}
	f.add(v.sum())
	f.img.voters = f.img.voters.Set(v.ID, v)
	put(&f.voters, v.ID, struct{}{})
	if registered, ok := f.img.controllers.Get(v.ID); ok && v.Removed() {
		f.remove(registered.sum())
		f.img.controllers = f.img.controllers.Delete(v.ID)
		put(&f.controllers, v.ID, struct{}{})
	}
	if tooMany := checkVoterCount(f.img); tooMany != nil {
		return tooMany
	}
	return nil
}

func checkVoterCount(img *Image) *Violation {
	if n := img.voters.Len(); n > MaxQuorumVoters {
		return violation(20, "quorum voters", "count %d exceeds the limit of %d", n, MaxQuorumVoters)
	}
	return nil
}
