package bootstrap

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// Restoration holds the inputs of a restore.
type Restoration struct {
	// Image is the validated snapshot to restore.
	Image *fsm.Image
	// Replace keeps the snapshot's cluster id, so that the existing brokers join the new quorum. Otherwise the result
	// is a separate cluster, for example for a drill.
	Replace bool
	// Witnesses show how far the lost cluster advanced after the snapshot. The restore starts its offsets and epochs
	// above theirs.
	Witnesses []recovery.Witness
	// Controllers lists extra addresses to check for running nodes of the old quorum.
	Controllers []string
	// AskBroker checks whether brokers still reach the old quorum. If it is nil, that check is skipped.
	AskBroker AskBroker
	// EndRunning allows the restore even if a majority of the old quorum is running.
	EndRunning bool
	// GoBack allows the restore even if a broker, a node or a witness has newer metadata.
	GoBack bool
	// DryRun computes the result without changing any node.
	DryRun bool
}

// Restored is the result of a restore or a dry run.
type Restored struct {
	Result
	// Before is the snapshot's image. After is the first image of the new lineage.
	Before, After *fsm.Image
	// Running lists the running nodes of the old quorum, which the restore stops permanently.
	Running []int32
	// Newer describes the newer copies of the metadata that GoBack drops.
	Newer []string
	// NotAsked lists the brokers of the snapshot that have not responded and are not witnesses.
	// They may have newer metadata.
	NotAsked []int32
}

// ErrRestoration is returned when the inputs of a restore contradict each other.
var ErrRestoration = errors.New("cannot restore")

// Restore creates a quorum from a snapshot, or resumes an interrupted attempt. It works like Init, but first uploads
// the new lineage's first image to every voter.
func Restore(ctx context.Context, voters []Voter, r Restoration, opts Options) (Restored, error) {
	if err := CheckVoters(voters); err != nil {
		return Restored{}, err
	}
	known, err := r.check(opts.ClusterID)
	if err != nil {
		return Restored{}, err
	}
	f := newFlow(voters, opts)
	defer f.close()
	f.restore = &restoreState{Restoration: r, known: known}
	f.addAddresses(r.Controllers...)
	for _, w := range append([]recovery.Witness{recovery.FromImage("snapshot", recovery.NoBroker, r.Image)},
		r.Witnesses...) {
		f.addAddresses(w.Controllers...)
	}
	err = f.run(ctx, r.DryRun)
	return Restored{Result: f.result, Before: r.Image, After: f.restore.image, Running: f.restore.running, Newer: f.restore.newer, NotAsked: f.restore.notAsked}, err
}

// restoreState is the restore-specific state of a flow.
type restoreState struct {
	Restoration
	known fsm.LineageParams // lower bounds from the snapshot and the witnesses
	// image is the new lineage's first image, and snapshot describes its encoding. Both are set when the plan is
	// chosen.
	image    *fsm.Image
	snapshot *quorumv1.PlanSnapshot
	// running lists the old quorum's nodes if a majority of them is running.
	running  []int32
	newer    []string // see Restored.Newer
	notAsked []int32  // see Restored.NotAsked
	// inPlace is true for a recovery, in which voters may be members of the old quorum.
	inPlace bool
}

// refuseIfRunning looks for the quorum that a restore replaces. It also runs before a restore resumes, because the old
// nodes may have returned since the interruption.
func (f *flow) refuseIfRunning(ctx context.Context) (err error) {
	committed := len(slices.DeleteFunc(slices.Clone(f.voters), func(v Voter) bool { return !f.formatted(v) }))
	// With a majority, the new quorum may be running.
	if f.restore == nil || !f.restore.Replace || committed > len(f.voters)/2 {
		return nil
	}
	e := recovery.RestoreEvidence{Plan: f.plan, Committed: committed > 0, EndRunning: f.restore.EndRunning}
	if e.Nodes, err = f.running(ctx, f.restore.Image.ClusterID()); err != nil {
		return err
	}
	if f.restore.running, err = recovery.CheckRestore(e); err != nil || e.Permitted() {
		return err // asking the brokers would change nothing, and takes seconds for each that is down
	}
	if e.Sighting, err = f.askBrokers(ctx, f.restore.Image, f.restore.AskBroker); err != nil {
		return err
	}
	_, err = recovery.CheckRestore(e)
	return err
}

// check validates the inputs and returns the bounds that the new lineage must exceed.
func (r *Restoration) check(clusterID string) (fsm.LineageParams, error) {
	own := r.Image.ClusterID()
	switch {
	case r.Replace && clusterID != "" && clusterID != own:
		return fsm.LineageParams{}, fmt.Errorf("%w: a restore that replaces cluster %s cannot use the different cluster id %s", ErrRestoration, own, clusterID)
	case !r.Replace && clusterID == own:
		return fsm.LineageParams{}, fmt.Errorf("%w: cluster id %s is the snapshot's own; use it only to replace that cluster",
			ErrRestoration, own)
	}
	known := fsm.LineageParams{Number: r.Image.Lineage().ID.Number + 1}
	for _, w := range r.Witnesses {
		if w.ClusterID != own {
			return fsm.LineageParams{}, fmt.Errorf("%w: witness %s belongs to cluster %s, but the snapshot belongs to cluster %s", ErrRestoration, w.Name, w.ClusterID, own)
		}
		known.Number = max(known.Number, w.Lineage.Number+1)
		known.KnownNextOffset = max(known.KnownNextOffset, w.Reached.Next)
		known.KnownEpoch = max(known.KnownEpoch, w.Reached.Epoch)
		if !r.Replace { // a separate cluster supersedes no lineage
			continue
		}
		for _, a := range r.Image.Lineage().Unrelated(fsm.Lineage{ID: w.Lineage, Ancestors: w.Ancestors},
			r.Image.NextOffset()) {
			if !hasLineage(known.Replaced, a) {
				known.Replaced = append(known.Replaced, a)
			}
		}
	}
	return known, nil
}

func hasLineage(list []fsm.Ancestor, a fsm.Ancestor) bool {
	return slices.ContainsFunc(list, func(k fsm.Ancestor) bool { return k.UUID == a.UUID })
}

// missesWitnesses reports whether a witness is ahead of the plan, or has a lineage that the plan lacks.
func (r *restoreState) missesWitnesses(plan *quorumv1.Plan) bool {
	s := plan.GetSnapshot()
	replaced, err := fsm.AncestorsFromProto(s.GetReplaced())
	return err != nil || plan.GetLineage().GetNumber() < r.known.Number ||
		s.GetKnownNextMetadataOffset() < r.known.KnownNextOffset ||
		s.GetKnownControllerEpoch() < r.known.KnownEpoch ||
		slices.ContainsFunc(r.known.Replaced, func(a fsm.Ancestor) bool { return !hasLineage(replaced, a) })
}

// differs describes how plan conflicts with this restore, or returns "". It does not compare the encoded snapshot;
// adopt does.
func (r *restoreState) differs(plan *quorumv1.Plan) string {
	digest := r.Image.Digest()
	switch s := plan.GetSnapshot(); {
	case s == nil:
		return "an init of an empty cluster"
	case string(s.GetSourceDigest()) != string(digest[:]):
		return fmt.Sprintf("the restore of another snapshot (digest %x, not %s)", s.GetSourceDigest(), digest)
	case r.Replace && plan.GetClusterId() != r.Image.ClusterID():
		return fmt.Sprintf("a restore as the new cluster %s, not as a replacement of cluster %s",
			plan.GetClusterId(), r.Image.ClusterID())
	case !r.Replace && plan.GetClusterId() == r.Image.ClusterID():
		return fmt.Sprintf("a restore that replaced cluster %s instead of creating a new one", plan.GetClusterId())
	case r.missesWitnesses(plan):
		return "a restore that did not account for all of these witnesses"
	}
	return ""
}

// adopt rebuilds the first image with the plan's parameters and reports whether its bytes match the plan.
func (r *restoreState) adopt(plan *quorumv1.Plan) (bool, error) {
	s := plan.GetSnapshot()
	lineage, err := fsm.LineageIDFromProto(plan.GetLineage())
	if err != nil {
		return false, fmt.Errorf("the plan's lineage: %w", err)
	}
	replaced, err := fsm.AncestorsFromProto(s.GetReplaced())
	if err != nil {
		return false, fmt.Errorf("read the list of replaced lineages: %w", err)
	}
	params := fsm.LineageParams{
		ClusterID: plan.GetClusterId(), UUID: lineage.UUID, Number: lineage.Number,
		KnownNextOffset: s.GetKnownNextMetadataOffset(), KnownEpoch: s.GetKnownControllerEpoch(), Replaced: replaced,
	}
	if err := r.buildFirstImage(params); err != nil {
		return false, err
	}
	return proto.Equal(r.snapshot, s), nil
}

// buildFirstImage builds the new lineage's first image and computes its size and checksum. It leaves the invariant
// check to the voters, because this process already holds two images in memory.
func (r *restoreState) buildFirstImage(params fsm.LineageParams) error {
	img, err := fsm.StartLineage(r.Image, params)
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
		SourceDigest: source[:], KnownNextMetadataOffset: params.KnownNextOffset, KnownControllerEpoch: params.KnownEpoch,
		Replaced: fsm.AncestorsProto(params.Replaced), EndsRunning: r.EndRunning,
	}
	return nil
}

// refuseDeniedVoters refuses a voter whose certificate the restored metadata denies. The other voters and the brokers
// would not connect to it, and only an active controller can undo a denial.
func (f *flow) refuseDeniedVoters() error {
	list := access.DenyList(f.restore.Image)
	for _, v := range f.voters {
		certificate, err := x509.ParseCertificate(f.status[v.NodeID].GetTls().GetCertificate())
		if err != nil || f.opts.TLS == nil {
			continue // a node without TLS
		}
		holder, err := f.opts.TLS.Holder(certificate)
		if name, denied := list.Covers(holder); err == nil && denied {
			return exit.Refused("nothing was changed; give the node an unused id and a new certificate, or leave it out of --voters and add it after `skiff pki allow "+name+"`",
				"the metadata denies %s, which covers the certificate of node %d", name, v.NodeID)
		}
	}
	return nil
}

// ErrNewerMetadata is returned when a restore would drop metadata that still exists, and Restoration.GoBack is not set.
var ErrNewerMetadata = errors.New("the restore would drop newer metadata")

// refuseIfNewer looks for copies of the metadata that are newer than the snapshot. Going back can delete records, for
// example with an earlier retention.ms. Once a voter has committed the plan, the choice has been made.
func (f *flow) refuseIfNewer(ctx context.Context) error {
	r := f.restore
	if r == nil || !r.Replace || slices.ContainsFunc(f.voters, f.formatted) {
		return nil
	}
	var down []int32
	for b := range r.Image.Brokers() {
		if !slices.Contains(f.brokersRunning, b.ID) {
			down = append(down, b.ID)
		}
	}
	for deadline := time.Now().Add(BrokerWatch); ; {
		last := !time.Now().Before(deadline)
		copies, uptime, err := f.reportedCopies(ctx)
		if err != nil {
			return err
		}
		newer, silent := recovery.Newer(r.Image, slices.Concat(r.Witnesses, copies), f.brokersRunning)
		_, r.notAsked = recovery.Newer(r.Image, slices.Concat(r.Witnesses, copies), down)
		if last && len(silent) > 0 {
			newer = append(newer,
				"these brokers are running, but do not report their metadata to the new voters: "+recovery.JoinIDs(silent))
		}
		switch {
		case r.GoBack && (!r.DryRun || len(newer) > 0): // only a dry run waits for reports
			r.newer = newer
			return nil
		case len(newer) > 0:
			return fmt.Errorf("%w: the snapshot ends at offset %d; %s",
				ErrNewerMetadata, r.Image.AppliedOffset(), strings.Join(newer, "; "))
		case len(silent) == 0 && (!f.opts.WatchForBrokers || uptime >= BrokerWatch):
			return nil
		case !sleep.For(ctx, surveyInterval):
			return ctx.Err()
		}
	}
}

// reportedCopies returns the positions of the old members that respond, and of the brokers that report to them or to
// the voters. uptime is that of the node that started last, because a broker may know only that address.
func (f *flow) reportedCopies(ctx context.Context) (copies []recovery.Witness, uptime time.Duration, _ error) {
	uptime = BrokerWatch
	for _, address := range slices.Concat(addressesOf(f.voters), f.oldMembers) {
		node, err := f.nodes.inspect(ctx, address, false)
		if err != nil {
			return nil, 0, inspectFailed(address, err)
		}
		uptime = min(uptime, time.Duration(node.GetUptimeMs())*time.Millisecond)
		if s := node.GetStatus(); recovery.IsOldMember(s, f.plan) && s.GetLineage() != nil {
			lineage, err := fsm.LineageIDFromProto(s.GetLineage())
			if err != nil {
				return nil, 0, inspectFailed(address, err)
			}
			copies = append(copies, recovery.Witness{
				Name: fmt.Sprintf("node %d", s.GetNodeId()), BrokerID: recovery.NoBroker, ClusterID: s.GetPlan().GetClusterId(),
				Lineage: lineage, Committed: recovery.Position{Next: s.GetNextMetadataOffset()},
			})
		}
		for _, b := range node.GetBrokers() {
			w, err := recovery.FromBroker(b)
			if err != nil {
				return nil, 0, inspectFailed(address, err)
			}
			copies = append(copies, w)
		}
	}
	return copies, uptime, nil
}
