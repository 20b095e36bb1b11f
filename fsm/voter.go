package fsm

import (
	"errors"
	"fmt"
	"iter"

	"github.com/benbjohnson/immutable"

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

// quorumVoter sets the target of a node id. A removal also deletes the node's registration, so that brokers stop
// dialing it.
func (f *fold) quorumVoter(r *metadatav1.QuorumVoter) error {
	v, err := voterFromRecord(r)
	if err != nil {
		return violation(0, controllerName(r.GetNodeId()), "%v", err)
	}
	if registered, ok := f.img.controllers.Get(v.ID); ok && v.Removed() {
		f.remove(registered.sum())
		f.img.controllers = f.img.controllers.Delete(v.ID)
		put(&f.controllers, v.ID, struct{}{})
	}
	return voterTable.set(f, v.ID, v)
}

var voterTable = &table[int32, *QuorumVoter]{
	name: "quorum voters", limit: MaxQuorumVoters, public: true, compare: byID, field: "quorum_voter",
	in:      func(img *Image) **immutable.SortedMap[int32, *QuorumVoter] { return &img.voters },
	changed: func(d *Delta) *[]int32 { return &d.Voters },
	sum:     func(_ int32, v *QuorumVoter) sum { return v.sum() },
	record:  func(_ int32, v *QuorumVoter) *metadatav1.Record { return v.Record() },
	parse: func(r *metadatav1.Record) (int32, *QuorumVoter, error) {
		v, err := voterFromRecord(r.GetQuorumVoter())
		return r.GetQuorumVoter().GetNodeId(), v, err
	},
}
