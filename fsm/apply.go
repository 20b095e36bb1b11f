package fsm

import (
	"fmt"
	"strconv"

	"github.com/skiffmq/skiff/internal/invariants"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Entry is a decoded entry of the metadata log, together with its position in the log.
type Entry struct {
	// Envelope is the result of DecodeEnvelope.
	Envelope *metadatav1.Envelope
	// ControllerEpoch is epoch base + Raft term on a quorum node, and comes from the feed on a broker.
	ControllerEpoch int64
	// FirstOffset is the metadata offset of the first record. Only Follow uses it.
	FirstOffset int64
}

// Outcome classifies the result of applying an entry.
type Outcome int

const (
	// Applied means that the entry passed the guard and all its records took effect.
	Applied Outcome = iota + 1
	// Dropped means that the entry failed the guard and changed nothing, not even the metadata offset (I2). This is
	// normal after a controller failover.
	Dropped
	// Broken means that the entry is malformed, or passed the guard but cannot be folded. The node must freeze its
	// image (I3). Skipping the entry is not safe, because a node with another build may have applied it.
	Broken
)

// String returns the outcome in lower case.
func (o Outcome) String() string {
	switch o {
	case Applied:
		return "applied"
	case Dropped:
		return "dropped"
	case Broken:
		return "broken"
	default:
		return "outcome " + strconv.Itoa(int(o))
	}
}

// Mismatch is the error for an envelope field that does not match the image.
type Mismatch struct {
	// Check is the field of the envelope, for example "claim_offset".
	Check string
	// Want is the image's value, and Got is the entry's.
	Want, Got string
}

// Error returns for example "claim_offset: want 7, got 3".
func (m *Mismatch) Error() string { return fmt.Sprintf("%s: want %s, got %s", m.Check, m.Want, m.Got) }

// Result is the result of Apply or Follow.
type Result struct {
	Outcome Outcome
	// Image is the new image if the outcome is Applied, and the input image otherwise.
	Image *Image
	// Delta is what the entry changed; nil unless the outcome is Applied.
	Delta *Delta
	// Mismatch says why the entry was dropped.
	Mismatch *Mismatch
	// Err says why the entry is broken.
	Err error
	// Alarm is set if the entry passed the guard but its digest does not match the image. Either this node or the
	// controller has diverged (I1). The entry is applied anyway, so that the nodes' digests can be compared later.
	Alarm *Mismatch
	// FirstOffset and ControllerEpoch are the values that brokers need for Follow. They are set only if the outcome is
	// Applied.
	FirstOffset, ControllerEpoch int64
}

// Apply checks the guard and folds one entry on a quorum node. It does not modify img, and no entry makes it panic.
func Apply(img *Image, e Entry) Result { return apply(img, e, checkGuard) }

// Follow folds an entry that a quorum node has already applied. A follower does not know the Raft term, so it cannot
// repeat the guard. It checks only the cluster, the lineage, that no offset is skipped, and the controller epoch (I6).
func Follow(img *Image, e Entry) Result { return apply(img, e, checkFeed) }

func apply(img *Image, e Entry, check func(*Image, Entry, bool) *Mismatch) Result {
	res := checkAndFold(img, e, check)
	if invariants.Enabled {
		assertResult(img, e, res)
	}
	return res
}

// checkAndFold implements Apply and Follow, which differ only in check. The digest is compared last, because a stale
// entry is expected to have a different digest and must not raise an alarm.
func checkAndFold(img *Image, e Entry, check func(*Image, Entry, bool) *Mismatch) Result {
	if err := checkEnvelope(e.Envelope); err != nil {
		return Result{Outcome: Broken, Image: img, Err: err}
	}
	claims := isClaim(e.Envelope)
	if m := check(img, e, claims); m != nil {
		return Result{Outcome: Dropped, Image: img, Mismatch: m}
	}
	f := newFold(img, e.ControllerEpoch)
	f.claimAllowed = claims
	if err := f.batches(e.Envelope.GetBatches()); err != nil {
		return Result{Outcome: Broken, Image: img, Err: err}
	}
	next, delta := f.finish(true)
	return Result{
		Outcome:         Applied,
		Image:           next,
		Delta:           delta,
		Alarm:           checkDigest(img, e.Envelope),
		FirstOffset:     img.nextOffset,
		ControllerEpoch: e.ControllerEpoch,
	}
}

// FoldBatches folds batches that have not been proposed yet, so it skips the guard. It rejects a claim record.
//
// The active controller folds every decision before it proposes it (docs/internals/design/metadata.md#fold-first). A
// bug in a decision then fails one request. If the batch reached the log instead, it would freeze every node, again at
// every restart.
func FoldBatches(img *Image, batches []*metadatav1.Batch, controllerEpoch int64) (*Image, *Delta, error) {
	f, err := foldDecided(img, batches, controllerEpoch)
	if err != nil {
		return nil, nil, err
	}
	next, delta := f.finish(true)
	return next, delta, nil
}

// Advance is FoldBatches without the Delta. For large batches the Delta costs as much as the fold.
func Advance(img *Image, batches []*metadatav1.Batch, controllerEpoch int64) (*Image, error) {
	f, err := foldDecided(img, batches, controllerEpoch)
	if err != nil {
		return nil, err
	}
	next, _ := f.finish(false)
	return next, nil
}

// foldDecided folds batches without a guard. It applies the limits of DecodeEnvelope to each batch, so an oversized
// decision fails here and not on the nodes that read it.
func foldDecided(img *Image, batches []*metadatav1.Batch, controllerEpoch int64) (*fold, error) {
	f := newFold(img, controllerEpoch)
	for i, b := range batches {
		if err := checkBatch(b); err != nil {
			return nil, fmt.Errorf("batch %d: %w", i, err)
		}
	}
	if err := f.batches(batches); err != nil {
		return nil, err
	}
	return f, nil
}

// checkGuard checks that an entry is applied to the same state that it was decided on (I2).
//
// Raft alone does not guarantee this. Suppose that node A decides in term 5, pauses, and is elected again in term 7
// after node B has made changes in term 6. Raft will commit A's old proposal in term 7. The envelope still has the old
// epoch and offsets, so every node drops it (docs/internals/design/metadata.md#the-guard).
//
// A claim is proposed before its node knows the end of the log, so only its cluster and lineage are checked.
//
// For all other entries, each comparison catches a different case:
//
//	controller_epoch                the entry was decided in one term and appended in another
//	controller_epoch of the claim   the leader of this term has not claimed yet
//	claim_offset                    the node has claimed again within the same term
//	first_metadata_offset           an earlier entry of this claim is missing, or this one is a repeat
//
// The last one matters with several entries in flight. If the entry that creates a topic is lost, the entry that
// configures it must be dropped too.
//
// Checking leadership just before proposing would not be enough, because the node can pause between the two steps.
func checkGuard(img *Image, e Entry, claims bool) *Mismatch {
	env := e.Envelope
	if m := checkOrigin(img, env); m != nil || claims {
		return m
	}
	if img.claimOffset < 0 {
		return &Mismatch{Check: "claim_offset", Want: "a claim first", Got: optional(env.ClaimOffset)}
	}
	for _, eq := range []struct {
		check string
		want  int64
		got   *int64
	}{
		{"controller_epoch", e.ControllerEpoch, env.ControllerEpoch},
		// A leader must commit a claim in its own term before its entries count.
		{"controller_epoch of the claim", img.controllerEpoch, &e.ControllerEpoch},
		{"claim_offset", img.claimOffset, env.ClaimOffset},
		{"first_metadata_offset", img.nextOffset, env.FirstMetadataOffset},
	} {
		if eq.got == nil || *eq.got != eq.want {
			return &Mismatch{Check: eq.check, Want: strconv.FormatInt(eq.want, 10), Got: optional(eq.got)}
		}
	}
	return nil
}

// checkFeed is the follower's replacement for checkGuard.
//
// Only a claim may raise the controller epoch. A mismatch here does not mean a stale proposal, because the feed has
// none. It means that the stream does not continue this image.
func checkFeed(img *Image, e Entry, claims bool) *Mismatch {
	if m := checkOrigin(img, e.Envelope); m != nil {
		return m
	}
	if e.FirstOffset != img.nextOffset {
		return &Mismatch{Check: "first_metadata_offset", Want: strconv.FormatInt(img.nextOffset,
			10), Got: strconv.FormatInt(e.FirstOffset, 10)}
	}
	if e.ControllerEpoch < img.controllerEpoch || (!claims && e.ControllerEpoch != img.controllerEpoch) {
		return &Mismatch{Check: "controller_epoch", Want: strconv.FormatInt(img.controllerEpoch,
			10), Got: strconv.FormatInt(e.ControllerEpoch, 10)}
	}
	return nil
}

// checkOrigin verifies cluster and lineage.
func checkOrigin(img *Image, env *metadatav1.Envelope) *Mismatch {
	if env.GetClusterId() != img.clusterID {
		return &Mismatch{Check: "cluster_id", Want: img.clusterID, Got: fmt.Sprintf("%.40q", env.GetClusterId())}
	}
	got, err := LineageIDFromProto(env.GetLineage())
	if err != nil {
		return &Mismatch{Check: "lineage", Want: img.lineage.ID.String(), Got: err.Error()}
	}
	if got != img.lineage.ID {
		return &Mismatch{Check: "lineage", Want: img.lineage.ID.String(), Got: got.String()}
	}
	return nil
}

// checkDigest compares the image with the one that the entry was decided on.
//
// The envelope has the digest from before its records. So if a node folds entry 12 differently, the alarm comes with
// entry 13, or later if that is a claim. Look for the cause before the entry that raised the alarm.
func checkDigest(img *Image, env *metadatav1.Envelope) *Mismatch {
	if env.DigestBefore == nil || env.GetDigestBefore() == img.digest.Prefix() {
		return nil
	}
	return &Mismatch{
		Check: "digest_before",
		Want:  fmt.Sprintf("%016x", img.digest.Prefix()),
		Got:   fmt.Sprintf("%016x", env.GetDigestBefore()),
	}
}

func optional(v *int64) string {
	if v == nil {
		return "absent"
	}
	return strconv.FormatInt(*v, 10)
}
