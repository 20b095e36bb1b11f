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
	"github.com/skiffmq/skiff/fsm/disk"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Files of a snapshot that a plan begins with, before the plan is carried out.
const (
	// stagedPrefix and a plan id name a snapshot that is on disk, whole and verified.
	stagedPrefix = "staged-"
	// StagingFile is one that is being received. What a crash leaves of it is overwritten.
	StagingFile = "staging.tmp"
	// stagedBytesMax bounds a staged snapshot: some hundred million partitions.
	stagedBytesMax = 16 << 30
	// stagedBufferBytes is how much of one is read from the disk at a time.
	stagedBufferBytes = 256 << 10
)

// Snapshot says what the lineage of a plan begins with. Two plans with the same one begin with the same bytes.
type Snapshot struct {
	// Digest of the image, hexadecimal.
	Digest string `json:"digest"`
	// SizeBytes of the stream.
	SizeBytes int64 `json:"size_bytes"`
	// Checksum is the SHA-256 of the stream, hexadecimal.
	Checksum string `json:"sha256"`
	// NextOffset of the image.
	NextOffset int64 `json:"next_metadata_offset"`
	// SourceDigest of the image that the lineage was born from, hexadecimal.
	SourceDigest string `json:"source_digest"`
	// KnownNextOffset and KnownEpoch are what the witnesses showed; 0 for none. The tool reads them back when it resumes.
	KnownNextOffset int64 `json:"known_next_metadata_offset"`
	KnownEpoch      int64 `json:"known_controller_epoch"`
	// Replaced are the lineages whose place the new one takes besides those that the snapshot continues.
	Replaced []ReplacedLineage `json:"replaced,omitempty"`
}

// ReplacedLineage is one of them.
type ReplacedLineage struct {
	UUID       string `json:"uuid"`
	ForkOffset int64  `json:"fork_offset"`
}

// equal tells whether two plans begin with the same.
func (s *Snapshot) equal(o Snapshot) bool { return reflect.DeepEqual(*s, o) }

// check tells whether the description can be of any snapshot.
func (s *Snapshot) check() error {
	for what, hexed := range map[string]string{"digest": s.Digest, "source digest": s.SourceDigest} {
		if raw, err := hex.DecodeString(hexed); err != nil || len(raw) != len(fsm.Digest{}) {
			return fmt.Errorf("%s %q is none", what, hexed)
		}
	}
	if raw, err := hex.DecodeString(s.Checksum); err != nil || len(raw) != sha256.Size {
		return fmt.Errorf("checksum %q is no SHA-256", s.Checksum)
	}
	if s.SizeBytes <= 0 || s.SizeBytes > stagedBytesMax {
		return fmt.Errorf("a snapshot of %d bytes; it may have 1 to %d", s.SizeBytes, int64(stagedBytesMax))
	}
	if s.NextOffset <= 0 || s.KnownNextOffset < 0 || s.KnownEpoch < 0 {
		return fmt.Errorf("next metadata offset %d, known %d, known controller epoch %d are not possible", s.NextOffset, s.KnownNextOffset, s.KnownEpoch)
	}
	for _, r := range s.Replaced {
		if _, err := fsm.ParseUUID(r.UUID); err != nil || r.ForkOffset < 0 {
			return fmt.Errorf("replaced lineage %q, forked at %d, is none", r.UUID, r.ForkOffset)
		}
	}
	return nil
}

// SnapshotFromProto reads the description from the wire; nil for an absent one.
func SnapshotFromProto(p *quorumv1.PlanSnapshot) (*Snapshot, error) {
	if p == nil {
		return nil, nil
	}
	s := &Snapshot{
		Digest: hex.EncodeToString(p.GetDigest()), SizeBytes: p.GetSizeBytes(), Checksum: hex.EncodeToString(p.GetChecksum()),
		NextOffset: p.GetNextMetadataOffset(), SourceDigest: hex.EncodeToString(p.GetSourceDigest()),
		KnownNextOffset: p.GetKnownNextMetadataOffset(), KnownEpoch: p.GetKnownControllerEpoch(),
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

// toProto writes the description to the wire. It has passed check.
func (s *Snapshot) toProto() *quorumv1.PlanSnapshot {
	if s == nil {
		return nil
	}
	p := &quorumv1.PlanSnapshot{
		Digest: hexBytes(s.Digest), SizeBytes: s.SizeBytes, Checksum: hexBytes(s.Checksum), NextMetadataOffset: s.NextOffset,
		SourceDigest: hexBytes(s.SourceDigest), KnownNextMetadataOffset: s.KnownNextOffset, KnownControllerEpoch: s.KnownEpoch,
	}
	for _, r := range s.Replaced {
		if uuid, err := fsm.ParseUUID(r.UUID); err == nil { // check has seen that it is one
			p.Replaced = append(p.Replaced, &metadatav1.LineageAncestor{Uuid: uuid.Bytes(), ForkOffset: r.ForkOffset})
		}
	}
	return p
}

// hexBytes gives the bytes of a text that has passed check.
func hexBytes(text string) []byte {
	raw, err := hex.DecodeString(text)
	if err != nil {
		return nil
	}
	return raw
}

// staged is a snapshot on this node's disk that was read back and is what its plan says.
type staged struct {
	planID    string
	snapshot  Snapshot
	clusterID string
	lineage   fsm.LineageID
}

func stagedPath(dir, planID string) string { return filepath.Join(dir, stagedPrefix+planID) }

// readStaged reads a snapshot as a whole: its bytes must be those that the plan means, and every invariant must hold.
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
		return nil, fmt.Errorf("%s: its SHA-256 is %s, the plan's is %s", path, got, want.Checksum)
	}
	if got := img.Digest().String(); got != want.Digest || img.NextOffset() != want.NextOffset {
		return nil, fmt.Errorf("%s: digest %s and next metadata offset %d, the plan says %s and %d", path, got, img.NextOffset(), want.Digest, want.NextOffset)
	}
	return &staged{planID: planID, snapshot: want, clusterID: img.ClusterID(), lineage: img.Lineage().ID}, nil
}

// copyStaged copies the plan's snapshot and tells whether the bytes are still those that were verified.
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
		return fmt.Errorf("%w: %s: its SHA-256 is %s, the plan's is %s", disk.ErrDamaged, path, got, p.Snapshot.Checksum)
	}
	return nil
}

// AcceptSnapshot makes what was received into stagingFile the staged snapshot of a plan. A refusal is a sentence for the tool.
// It takes as long as reading the snapshot; other plans' snapshots go, but for that of the plan the node holds.
func (d *Directory) AcceptSnapshot(planID string, want Snapshot) (refusal string, err error) {
	if d.committed() != nil {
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

// checkCommitted is empty if the node's committed plan begins with that very snapshot, else the refusal.
func (d *Directory) checkCommitted(planID string, want Snapshot) (refusal string) {
	p := d.committed()
	if p.ID == planID && p.Snapshot != nil && p.Snapshot.equal(want) {
		return ""
	}
	return fmt.Sprintf("node %d is initialised by plan %s for cluster %s", d.meta.NodeID, p.ID, p.ClusterID)
}

// isStaged tells whether the plan's snapshot is on the disk, reading it if this process has not done so yet.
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
// missing. If the node is committed to a different plan, NeedsSnapshot returns a refusal.
func (d *Directory) NeedsSnapshot(planID string, want Snapshot) (needed bool, refusal string) {
	if d.committed() != nil {
		return false, d.checkCommitted(planID, want)
	}
	found, err := d.isStaged(planID, want)
	if err != nil {
		d.cfg.Logger.Warn("staged snapshot is unreadable; requesting it again", "plan", planID, "error", err)
	}
	return !found, ""
}

// checkStaged refuses a plan whose snapshot is not here or does not belong to its lineage.
func (d *Directory) checkStaged(p *Plan) (refusal string) {
	if p.Snapshot == nil {
		return ""
	}
	held, err := d.isStaged(p.ID, *p.Snapshot)
	switch {
	case err != nil:
		return err.Error()
	case !held:
		return fmt.Sprintf("node %d does not hold the snapshot of plan %s", d.meta.NodeID, p.ID)
	case d.staged.clusterID != p.ClusterID || d.staged.lineage != p.LineageID():
		return fmt.Sprintf("the snapshot of plan %s is of cluster %s, lineage %s; the plan is of cluster %s, lineage %s",
			p.ID, d.staged.clusterID, d.staged.lineage, p.ClusterID, p.LineageID())
	}
	return ""
}

// dropStaged removes the staged snapshots of all plans but those named, and what was being received.
func (d *Directory) dropStaged(keep ...string) error {
	entries, err := os.ReadDir(d.cfg.DataDir)
	if err != nil {
		return fmt.Errorf("look for staged snapshots: %w", err)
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
		if err := os.Remove(filepath.Join(d.cfg.DataDir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove a staged snapshot: %w", err))
		}
	}
	return errors.Join(errs...)
}
