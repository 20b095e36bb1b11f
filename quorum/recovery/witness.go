package recovery

import (
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// NoBroker is the BrokerID of a witness that is not a broker.
const NoBroker = -1

// Witness describes a surviving copy of the metadata: a quorum disk, a broker's image, or a snapshot.
type Witness struct {
	// Name is unique, for example "broker 2" or "node 101".
	Name string
	// BrokerID is the broker's id, or NoBroker.
	BrokerID  int32
	ClusterID string
	Lineage   fsm.LineageID
	// Committed is the part of the copy that the witness alone proves to be committed. For a broker that is all of it,
	// because brokers receive only committed entries.
	Committed Position
	// Announced is a committed position that a broker has learned from the metadata stream. The broker's own copy may
	// end earlier.
	Announced Position
	// VerifiedMs is a time in Unix milliseconds, or 0. Announced includes every change acknowledged before that time.
	VerifiedMs int64
	// Intact is true for a broker that cannot have lost unsynced metadata: it kept running, or its machine did.
	Intact bool
	// Tail holds the batches of a quorum disk after Committed, oldest first.
	Tail []Change
	// Log is nil unless the witness is a quorum disk.
	Log *Log
	// Unusable says why the copy cannot be chosen, or is empty. The positions of such a witness still count as proof.
	Unusable string
	// Trouble describes a part of the copy that was unreadable, or is empty.
	Trouble string

	// A restore needs the following. They are set only if the tool has read the copy itself; see AddImage.

	// Reached is the highest controller epoch and the next metadata offset of the copy, committed or not.
	Reached Position
	// Ancestors holds the lineages that Lineage continues.
	Ancestors []fsm.Ancestor
	// Controllers lists the addresses of the registered quorum nodes.
	Controllers []string
}

// Change describes one batch of the metadata log.
type Change struct {
	Range
	Epoch int64 `json:"controller_epoch"`
	// Time is the controller's clock at the decision.
	Time        time.Time `json:"time"`
	Principal   string    `json:"principal"`
	Request     string    `json:"request"`
	Description string    `json:"description"`
}

func (c *Change) end() Position { return Position{Epoch: c.Epoch, Next: c.Next} }

// End returns the position of the whole copy, including its tail.
func (w *Witness) End() Position {
	if len(w.Tail) == 0 {
		return w.Committed
	}
	return w.Tail[len(w.Tail)-1].end()
}

// known returns the offset below which this witness proves all records to be committed.
func (w *Witness) known() int64 { return max(w.Committed.Next, w.Announced.Next) }

const digestMismatch = "its metadata does not match the controller's digest"

// FromImage returns the witness for an image that contains only committed entries.
func FromImage(name string, brokerID int32, img *fsm.Image) Witness {
	w := Witness{Name: name, BrokerID: brokerID, ClusterID: img.ClusterID(), Lineage: img.Lineage().ID, Committed: PositionOf(img)}
	w.AddImage(img)
	return w
}

// AddImage sets the fields that only the copy's newest image has.
// It keeps no reference to the image, which may be large.
func (w *Witness) AddImage(img *fsm.Image) {
	w.Reached = Position{Epoch: max(img.ControllerEpoch(), img.EpochBase()), Next: img.NextOffset()}
	w.Ancestors = img.Lineage().Ancestors
	for c := range img.Controllers() {
		for _, l := range c.Listeners {
			w.Controllers = append(w.Controllers, l.Address())
		}
	}
}

// FromBroker returns the witness for a broker's report. It fails if an id is malformed.
func FromBroker(b *quorumv1.BrokerPosition) (Witness, error) {
	w := Witness{
		Name: fmt.Sprintf("broker %d", b.GetBrokerId()), BrokerID: b.GetBrokerId(), ClusterID: b.GetClusterId(),
		Committed: PositionFromProto(b.GetApplied()),
		Announced: PositionFromProto(b.GetAnnounced()), VerifiedMs: b.GetLeaderVerifiedMs(),
		Intact: b.GetIntact() || b.GetLeaderVerifiedMs() > 0,
	}
	if b.GetFaulty() {
		w.Unusable = digestMismatch
	}
	if w.BrokerID < 0 {
		return w, fmt.Errorf("broker id %d is negative", w.BrokerID)
	}
	_, err := fsm.ParseUUID(w.ClusterID)
	if err != nil {
		return w, fmt.Errorf("cluster id: %w", err)
	}
	w.Lineage, err = fsm.LineageIDFromProto(b.GetLineage())
	return w, err
}

// FromDisk returns the witness for a quorum disk. It fails if an id is malformed.
func FromDisk(name string, d *quorumv1.DiskSummary) (w Witness, err error) {
	w = Witness{
		Name: name, BrokerID: NoBroker, ClusterID: d.GetClusterId(), Committed: PositionFromProto(d.GetCommitted()),
		Log: &Log{LastTerm: d.GetLastTerm(), LastIndex: d.GetLastIndex()}, Trouble: d.GetTrouble(),
	}
	if d.GetFaulty() {
		w.Unusable = digestMismatch
	}
	if d.GetLastTerm() == 0 { // the empty first image of a learner
		w.Committed, w.Unusable = Position{}, "it was joining the quorum and had not received the metadata yet"
	}
	for _, b := range d.GetTail() {
		end := PositionFromProto(b.GetEnd())
		w.Tail = append(w.Tail, Change{
			Range: Range{First: b.GetMetadataOffset(), Next: end.Next},
			Epoch: end.Epoch, Time: time.UnixMilli(b.GetTimeMs()).UTC(),
			Principal: b.GetCause().GetPrincipal(), Request: b.GetCause().GetRequestKind(), Description: b.GetReason().GetText(),
		})
	}
	for _, m := range d.GetMembers() {
		directory, err := fsm.UUIDFromBytes(m.GetDirectoryId())
		if err != nil {
			return w, fmt.Errorf("directory id of member %d: %w", m.GetNodeId(), err)
		}
		w.Log.Members = append(w.Log.Members,
			Member{NodeID: m.GetNodeId(), Directory: directory, Voter: m.GetVoter(), Addresses: m.GetAddresses()})
	}
	w.Lineage, err = fsm.LineageIDFromProto(d.GetLineage())
	return w, err
}
