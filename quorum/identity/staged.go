package identity

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// A restore stages its snapshot in the data directory before it prepares the plan.
const (
	// stagedPrefix followed by a plan id is the file name of a verified snapshot.
	stagedPrefix = "staged-"
	// StagingFile receives an upload. A leftover from a crash is overwritten.
	StagingFile = "staging.tmp"
	// stagedBytesMax is enough for several hundred million partitions.
	stagedBytesMax    = 16 << 30
	stagedBufferBytes = 256 << 10
)

// Snapshot describes the image that a restore starts from. Its checksum ensures that all voters get the same bytes.
type Snapshot struct {
	// Digest is the image's digest, in hex.
	Digest string `json:"digest"`
	// SizeBytes is the size of the file.
	SizeBytes int64 `json:"size_bytes"`
	// Checksum is the file's SHA-256, in hex.
	Checksum string `json:"sha256"`
	// NextOffset is the image's next metadata offset.
	NextOffset int64 `json:"next_metadata_offset"`
	// SourceDigest is the digest of the backup that was restored, in hex.
	SourceDigest string `json:"source_digest"`
	// KnownNextOffset and KnownEpoch are the highest values found on witnesses, or 0. An interrupted restore reuses
	// them.
	KnownNextOffset int64 `json:"known_next_metadata_offset"`
	KnownEpoch      int64 `json:"known_controller_epoch"`
	// Replaced lists further lineages that this restore supersedes, such as an earlier attempt.
	Replaced []ReplacedLineage `json:"replaced,omitempty"`
	// EndsRunning means that the old quorum must stop even if it has a leader.
	EndsRunning bool `json:"ends_running,omitempty"`
}

// ReplacedLineage is a superseded lineage and the metadata offset at which it diverges.
type ReplacedLineage struct {
	UUID       string `json:"uuid"`
	ForkOffset int64  `json:"fork_offset"`
}

func (s *Snapshot) equal(o Snapshot) bool { return reflect.DeepEqual(*s, o) }

// check validates the fields.
func (s *Snapshot) check() error {
	for what, hexed := range map[string]string{"digest": s.Digest, "source digest": s.SourceDigest} {
		if raw, err := hex.DecodeString(hexed); err != nil || len(raw) != len(fsm.Digest{}) {
			return fmt.Errorf("invalid %s %q", what, hexed)
		}
	}
	if raw, err := hex.DecodeString(s.Checksum); err != nil || len(raw) != sha256.Size {
		return fmt.Errorf("invalid SHA-256 checksum %q", s.Checksum)
	}
	if s.SizeBytes <= 0 || s.SizeBytes > stagedBytesMax {
		return fmt.Errorf("the snapshot has %d bytes, want 1 to %d", s.SizeBytes, int64(stagedBytesMax))
	}
	if s.NextOffset <= 0 || s.KnownNextOffset < 0 || s.KnownEpoch < 0 {
		return fmt.Errorf("invalid snapshot position: next metadata offset %d, witness offset %d, witness controller epoch %d", s.NextOffset, s.KnownNextOffset, s.KnownEpoch)
	}
	for _, r := range s.Replaced {
		if _, err := fsm.ParseUUID(r.UUID); err != nil || r.ForkOffset < 0 {
			return fmt.Errorf("invalid replaced lineage %q with fork offset %d", r.UUID, r.ForkOffset)
		}
	}
	return nil
}

// SnapshotFromProto converts and validates a description. It returns nil for nil.
func SnapshotFromProto(p *quorumv1.PlanSnapshot) (*Snapshot, error) {
	if p == nil {
		return nil, nil
	}
	s := &Snapshot{
		Digest: hex.EncodeToString(p.GetDigest()), SizeBytes: p.GetSizeBytes(), Checksum: hex.EncodeToString(p.GetChecksum()),
		NextOffset: p.GetNextMetadataOffset(), SourceDigest: hex.EncodeToString(p.GetSourceDigest()),
		KnownNextOffset: p.GetKnownNextMetadataOffset(),
		KnownEpoch:      p.GetKnownControllerEpoch(), EndsRunning: p.GetEndsRunning(),
	}
	replaced, err := fsm.AncestorsFromProto(p.GetReplaced())
	if err != nil {
		return nil, err
	}
	for _, a := range replaced {
		s.Replaced = append(s.Replaced, ReplacedLineage{UUID: a.UUID.String(), ForkOffset: a.ForkOffset})
	}
	return s, s.check()
}

func (s *Snapshot) toProto() *quorumv1.PlanSnapshot {
	if s == nil {
		return nil
	}
	p := &quorumv1.PlanSnapshot{
		Digest: hexBytes(s.Digest), SizeBytes: s.SizeBytes, Checksum: hexBytes(s.Checksum), NextMetadataOffset: s.NextOffset,
		SourceDigest:            hexBytes(s.SourceDigest),
		KnownNextMetadataOffset: s.KnownNextOffset, KnownControllerEpoch: s.KnownEpoch,
		EndsRunning: s.EndsRunning,
	}
	for _, r := range s.Replaced {
		if uuid, err := fsm.ParseUUID(r.UUID); err == nil { // always true after check
			p.Replaced = append(p.Replaced, &metadatav1.LineageAncestor{Uuid: uuid.Bytes(), ForkOffset: r.ForkOffset})
		}
	}
	return p
}

// hexBytes decodes a string that has already been validated.
func hexBytes(text string) []byte {
	raw, err := hex.DecodeString(text)
	if err != nil {
		return nil
	}
	return raw
}

// staged describes a snapshot file that has been verified against its plan.
type staged struct {
	planID    string
	snapshot  Snapshot
	clusterID string
	lineage   fsm.Lineage
}

func stagedPath(dir, planID string) string { return filepath.Join(dir, stagedPrefix+planID) }

// readStaged loads a snapshot and checks its checksum, digest and invariants.
func readStaged(path, planID string, want Snapshot) (*staged, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := sha256.New()
	img, err := fsm.ReadSnapshot(io.TeeReader(bufio.NewReaderSize(f, stagedBufferBytes), sum))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != want.Checksum {
		return nil, fmt.Errorf("%s: SHA-256 is %s, but the plan expects %s", path, got, want.Checksum)
	}
	if got := img.Digest().String(); got != want.Digest || img.NextOffset() != want.NextOffset {
		return nil, fmt.Errorf("%s: digest %s and next metadata offset %d, but the plan expects %s and %d",
			path, got, img.NextOffset(), want.Digest, want.NextOffset)
	}
	return &staged{planID: planID, snapshot: want, clusterID: img.ClusterID(), lineage: img.Lineage()}, nil
}

// copyStaged copies the plan's snapshot and fails if its checksum no longer matches.
func copyStaged(dir string, p *Plan, to io.Writer) error {
	path := stagedPath(dir, p.ID)
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.CopyBuffer(io.MultiWriter(sum, to), f, make([]byte, stagedBufferBytes)); err != nil {
		return fmt.Errorf("copy %s: %w", path, err)
	}
	if got := hex.EncodeToString(sum.Sum(nil)); got != p.Snapshot.Checksum {
		return fmt.Errorf("%w: %s: SHA-256 is %s, but the plan expects %s", disk.ErrDamaged, path, got, p.Snapshot.Checksum)
	}
	return nil
}

// AcceptSnapshot verifies StagingFile and renames it to the plan's staged snapshot. It deletes other staged snapshots,
// except the prepared plan's. A non-empty refusal explains why the file was rejected.
func (d *Directory) AcceptSnapshot(planID string, want Snapshot, recovery bool) (refusal string, err error) {
	if d.final(planID, recovery) != nil {
		return d.checkCommitted(planID, want), nil
	}
	temp := filepath.Join(d.cfg.DataDir, StagingFile)
	found, err := readStaged(temp, planID, want)
	if err != nil {
		return err.Error(), nil
	}
	if err := os.Rename(temp, stagedPath(d.cfg.DataDir, planID)); err != nil {
		return "", err
	}
	if err := disk.SyncDir(d.cfg.DataDir); err != nil {
		return "", err
	}
	d.staged = found
	keep := []string{planID}
	if d.plan != nil {
		keep = append(keep, d.plan.Plan.ID)
	}
	return "", d.dropStaged(keep...)
}

// checkCommitted returns a refusal unless the committed plan has this id and snapshot.
func (d *Directory) checkCommitted(planID string, want Snapshot) (refusal string) {
	p := d.committed()
	if p.ID == planID && p.Snapshot != nil && p.Snapshot.equal(want) {
		return ""
	}
	return fmt.Sprintf("node %d is already initialised by plan %s for cluster %s", d.meta.NodeID, p.ID, p.ClusterID)
}

// isStaged reports whether the plan's snapshot is on disk. It verifies the file on first use.
func (d *Directory) isStaged(planID string, want Snapshot) (bool, error) {
	if s := d.staged; s != nil && s.planID == planID && s.snapshot.equal(want) {
		return true, nil
	}
	found, err := readStaged(stagedPath(d.cfg.DataDir, planID), planID, want)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	d.staged = found
	return true, nil
}

// NeedsSnapshot reports whether the plan's snapshot has to be uploaded. A staged copy that cannot be read counts as
// missing. If the node is committed to a different plan, NeedsSnapshot returns a refusal, except for a recovery.
func (d *Directory) NeedsSnapshot(planID string, want Snapshot, recovery bool) (needed bool, refusal string) {
	if d.final(planID, recovery) != nil {
		return false, d.checkCommitted(planID, want)
	}
	found, err := d.isStaged(planID, want)
	if err != nil {
		d.cfg.Logger.Warn("staged snapshot is unreadable; requesting it again", "plan", planID, "error", err)
	}
	return !found, ""
}

// checkStaged returns a refusal if the plan's snapshot is missing or belongs to another lineage.
func (d *Directory) checkStaged(p *Plan) (refusal string) {
	if p.Snapshot == nil {
		return ""
	}
	held, err := d.isStaged(p.ID, *p.Snapshot)
	switch {
	case err != nil:
		return err.Error()
	case !held:
		return fmt.Sprintf("node %d has not received the snapshot of plan %s", d.meta.NodeID, p.ID)
	case d.staged.clusterID != p.ClusterID || d.staged.lineage.ID != p.LineageID():
		return fmt.Sprintf("the snapshot of plan %s belongs to cluster %s, lineage %s, but the plan is for cluster %s, lineage %s",
			p.ID, d.staged.clusterID, d.staged.lineage.ID, p.ClusterID, p.LineageID())
	}
	return ""
}

// dropStaged deletes StagingFile and all staged snapshots except those of the plans in keep.
func (d *Directory) dropStaged(keep ...string) error {
	entries, err := os.ReadDir(d.cfg.DataDir)
	if err != nil {
		return fmt.Errorf("list staged snapshots: %w", err)
	}
	kept := map[string]bool{}
	for _, planID := range keep {
		kept[stagedPrefix+planID] = true
	}
	var errs []error
	for _, e := range entries {
		name := e.Name()
		if name != StagingFile && (!strings.HasPrefix(name, stagedPrefix) || kept[name]) {
			continue
		}
		if err := disk.RemoveIfExists(filepath.Join(d.cfg.DataDir, name)); err != nil {
			errs = append(errs, fmt.Errorf("remove a staged snapshot: %w", err))
		}
	}
	return errors.Join(errs...)
}
