package bootstrap

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Restoration says what a quorum is restored from.
type Restoration struct {
	// Image of the snapshot. Every invariant holds on it.
	Image *fsm.Image
	// Replace gives the new quorum the cluster id of the image: it takes the place of the cluster that was lost, and its
	// brokers follow it. Otherwise the cluster id is another one, and no broker of that cluster comes near it.
	Replace bool
	// Witnesses show how far the lost cluster had got after the snapshot was saved.
	Witnesses []Witness
	// Controllers are further addresses at which nodes of the lost quorum may be running.
	Controllers []string
	// EndRunning permits to take the place of a quorum of which a majority runs.
	EndRunning bool
	// DryRun finds out what would be done, and asks nodes questions only.
	DryRun bool
}

// Witness is somebody who has seen the lost cluster: the new lineage gives out no number that a witness has seen.
type Witness struct {
	// Name of the witness, for messages: a file, a directory.
	Name string
	// ClusterID that it belongs to.
	ClusterID string
	// Lineage that it followed.
	Lineage fsm.Lineage
	// NextOffset of its metadata.
	NextOffset int64
	// Epoch is the controller epoch that it has seen.
	Epoch int64
	// Controllers are the addresses at which it knows the quorum's nodes.
	Controllers []string
}

// Testimony is what an image of the lost cluster shows.
func Testimony(name string, img *fsm.Image) Witness {
	return Witness{
		Name: name, ClusterID: img.ClusterID(), Lineage: img.Lineage(), NextOffset: img.NextOffset(),
		Epoch: max(img.ControllerEpoch(), img.EpochBase()), Controllers: controllersOf(img),
	}
}

// Restored is what a restore made, or would make.
type Restored struct {
	Result
	// Before is the image of the snapshot, After the one that the new lineage begins with.
	Before, After *fsm.Image
	// Running are the nodes of a running quorum that the restore ends, or would end.
	Running []int32
}

// ErrRestoration is returned when a restoration contradicts itself.
var ErrRestoration = errors.New("the restoration is not possible")

// Restore makes a quorum of empty nodes that begins with a snapshot, or takes up an attempt that was interrupted. It is
// Init with one step before it: the image of the new lineage is brought to every voter, which verifies it.
func Restore(ctx context.Context, voters []Voter, r Restoration, opts Options) (Restored, error) {
	if err := checkVoters(voters); err != nil {
		return Restored{}, err
	}
	known, err := r.check(opts.ClusterID)
	if err != nil {
		return Restored{}, err
	}
	f := newFlow(voters, opts)
	defer f.close()
	f.restore = &rebirth{Restoration: r, known: known}
	err = f.run(ctx, r.DryRun)
	return Restored{Result: f.result, Before: r.Image, After: f.restore.image, Running: f.restore.running}, err
}

// rebirth is the restoration that a flow carries out.
type rebirth struct {
	Restoration
	known fsm.LineageParams // what the image and the witnesses show
	// image that the plan's lineage begins with, and what it is as a stream; set when the plan is chosen.
	image    *fsm.Image
	snapshot *quorumv1.PlanSnapshot
	// running are the nodes of the quorum whose place it takes, if a majority of them runs.
	running []int32
}

// check gives the greatest numbers that image and witnesses show, or refuses.
func (r *Restoration) check(clusterID string) (fsm.LineageParams, error) {
	own := r.Image.ClusterID()
	switch {
	case r.Replace && clusterID != "" && clusterID != own:
		return fsm.LineageParams{}, fmt.Errorf("%w: it shall replace cluster %s and have the cluster id %s", ErrRestoration, own, clusterID)
	case !r.Replace && clusterID == own:
		return fsm.LineageParams{}, fmt.Errorf("%w: the cluster id %s is that of the snapshot, and only a restore that replaces that cluster may have it", ErrRestoration, own)
	}
	known := fsm.LineageParams{Number: r.Image.Lineage().ID.Number + 1}
	for _, w := range r.Witnesses {
		if w.ClusterID != own {
			return fsm.LineageParams{}, fmt.Errorf("%w: %s is of cluster %s, the snapshot of cluster %s", ErrRestoration, w.Name, w.ClusterID, own)
		}
		known.Number = max(known.Number, w.Lineage.ID.Number+1)
		known.KnownNextOffset = max(known.KnownNextOffset, w.NextOffset)
		known.KnownEpoch = max(known.KnownEpoch, w.Epoch)
		if !r.Replace { // another cluster takes nobody's place
			continue
		}
		for _, a := range r.Image.Lineage().Unrelated(w.Lineage, r.Image.NextOffset()) {
			if !knows(known.Replaced, a) {
				known.Replaced = append(known.Replaced, a)
			}
		}
	}
	return known, nil
}

func knows(list []fsm.Ancestor, a fsm.Ancestor) bool {
	return slices.ContainsFunc(list, func(k fsm.Ancestor) bool { return k.UUID == a.UUID })
}

// knewLess tells whether a plan was made without some of what the witnesses show.
func (r *rebirth) knewLess(plan *quorumv1.Plan) bool {
	s := plan.GetSnapshot()
	replaced, err := fsm.AncestorsFromProto(s.GetReplaced())
	return err != nil || plan.GetLineage().GetNumber() < r.known.Number || s.GetKnownNextMetadataOffset() < r.known.KnownNextOffset ||
		s.GetKnownControllerEpoch() < r.known.KnownEpoch ||
		slices.ContainsFunc(r.known.Replaced, func(a fsm.Ancestor) bool { return !knows(replaced, a) })
}

// differs tells what a plan has that this restore would not make; empty when the plan is of this restore. Whether its
// bytes are the same is for adopt to say.
func (r *rebirth) differs(plan *quorumv1.Plan) string {
	digest := r.Image.Digest()
	switch s := plan.GetSnapshot(); {
	case s == nil:
		return "an init, which began with an empty cluster"
	case string(s.GetSourceDigest()) != string(digest[:]):
		return fmt.Sprintf("the restore of another snapshot, with the digest %x and not %s", s.GetSourceDigest(), digest)
	case r.Replace && plan.GetClusterId() != r.Image.ClusterID():
		return fmt.Sprintf("a restore as the new cluster %s, not in the place of cluster %s", plan.GetClusterId(), r.Image.ClusterID())
	case !r.Replace && plan.GetClusterId() == r.Image.ClusterID():
		return fmt.Sprintf("a restore in the place of cluster %s, not as a new cluster", plan.GetClusterId())
	case r.knewLess(plan):
		return "a restore that knew less of what the lost cluster had done than the witnesses that are named now"
	}
	return ""
}

// adopt makes the plan's image from the snapshot and tells whether it is, byte for byte, what the plan says.
func (r *rebirth) adopt(plan *quorumv1.Plan) (bool, error) {
	s := plan.GetSnapshot()
	lineage, err := fsm.LineageIDFromProto(plan.GetLineage())
	if err != nil {
		return false, fmt.Errorf("the plan's lineage: %w", err)
	}
	replaced, err := fsm.AncestorsFromProto(s.GetReplaced())
	if err != nil {
		return false, fmt.Errorf("the lineages that the plan replaces: %w", err)
	}
	birth := fsm.LineageParams{
		ClusterID: plan.GetClusterId(), UUID: lineage.UUID, Number: lineage.Number,
		KnownNextOffset: s.GetKnownNextMetadataOffset(), KnownEpoch: s.GetKnownControllerEpoch(), Replaced: replaced,
	}
	if err := r.bear(birth); err != nil {
		return false, err
	}
	return proto.Equal(r.snapshot, s), nil
}

// bear makes the image that the lineage begins with, and describes it. Every voter checks all its invariants before it
// accepts it; here, beside the image that it comes from, that would take the most memory of all.
func (r *rebirth) bear(birth fsm.LineageParams) error {
	img, err := fsm.StartLineage(r.Image, birth)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRestoration, err)
	}
	measure := measured{hash: sha256.New()}
	if err := fsm.WriteSnapshot(img, &measure); err != nil {
		return fmt.Errorf("encode the new lineage's first snapshot: %w", err)
	}
	source, digest := r.Image.Digest(), img.Digest()
	r.image, r.snapshot = img, &quorumv1.PlanSnapshot{
		Digest: digest[:], SizeBytes: measure.size, Checksum: measure.hash.Sum(nil), NextMetadataOffset: img.NextOffset(),
		SourceDigest: source[:], KnownNextMetadataOffset: birth.KnownNextOffset, KnownControllerEpoch: birth.KnownEpoch,
		Replaced: fsm.AncestorsProto(birth.Replaced),
	}
	return nil
}
