package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// diffSide is one side of a diff.
type diffSide struct {
	Source          string `json:"source"`
	ClusterID       string `json:"cluster_id"`
	Lineage         string `json:"lineage"`
	MetadataOffset  int64  `json:"metadata_offset"`
	ControllerEpoch int64  `json:"controller_epoch"`
	Digest          string `json:"digest"`
}

// diffed is what diff prints.
type diffed struct {
	A diffSide `json:"a"`
	B diffSide `json:"b"`
	// Equal ignores the fields listed in positions.
	Equal   bool         `json:"equal"`
	Changes []diffChange `json:"changes"`
}

// diffChange is one difference. If Field is empty, the whole object was added (A is empty) or removed (B is empty).
type diffChange struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	Field string `json:"field"`
	A     string `json:"a"`
	B     string `json:"b"`
}

// positions are the fields that diff ignores, because every controller election changes them.
var positions = []string{"next metadata offset", "epoch base", "controller epoch", "claim offset"}

// differences returns the changes from a to b.
func differences(a, b *fsm.Image) []diffChange {
	list := []diffChange{}
	if a.Digest() == b.Digest() {
		return list // the digest covers the whole image
	}
	for c := range fsm.Changes(a, b) {
		if c.Kind == "cluster" && slices.Contains(positions, c.Field) {
			continue
		}
		list = append(list, diffChange{Kind: c.Kind, Name: c.Name, Field: c.Field, A: c.Old, B: c.New})
	}
	return list
}

func snapshotDiff(s *session.Session) *cobra.Command {
	live := false
	cmd := &cobra.Command{
		Use:   "diff A B | diff A --live",
		Short: "Compare two snapshots, or a snapshot with the live cluster",
		Long: `Compare topics, partitions, leaders, ISRs, configs, brokers and quorum nodes. A and B are snapshot
files or data directories; a quorum node must be stopped first. Metadata offsets and controller
epochs are shown, but do not count as differences.

Exits like diff: 0 if there are no differences, 1 if there are, and 2 on an error.`,
		Example: "  skiff snapshot diff monday.snapshot tuesday.snapshot\n  skiff snapshot diff nightly.snapshot --live -o json",
		Args: func(cmd *cobra.Command, args []string) error {
			if want := 2 - boolToInt(live); len(args) != want {
				return exit.Usage(cmd.CommandPath()+" --help", "%s takes %d arguments here, got %d",
					cmd.CommandPath(), want, len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			return printDiff(ctx, s, cmd.OutOrStdout(), cmd.ErrOrStderr(), args, live)
		},
	}
	cmd.Flags().BoolVar(&live, "live", false, "compare A with the live cluster")
	return cmd
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func printDiff(ctx context.Context, s *session.Session, w, progress io.Writer, args []string, live bool) error {
	a, sideA, err := imageOf(args[0], progress)
	if err != nil {
		return cannotCompare(err)
	}
	var b *fsm.Image
	var sideB diffSide
	if live {
		b, sideB, err = liveImage(ctx, s)
	} else {
		b, sideB, err = imageOf(args[1], progress)
	}
	if err != nil {
		return cannotCompare(err)
	}
	result := diffed{A: sideA, B: sideB, Changes: differences(a, b)}
	result.Equal = len(result.Changes) == 0
	if err := result.printChanges(w, s.Format); err != nil {
		return err
	}
	if result.Equal {
		return nil
	}
	return exit.Failed("", "%s and %s differ in %s", sideA.Source, sideB.Source, result.summary())
}

func (d diffed) printChanges(w io.Writer, format output.Format) error {
	if !format.IsTable() {
		return output.Print(w, format, d, output.Rows{})
	}
	table := output.Rows{
		Head: []string{"", "source", "cluster id", "lineage", "metadata offset", "controller epoch", "digest"},
		Wide: []string{"controller epoch"}, Below: []string{"source"},
	}
	table.Add("a", d.A.Source, d.A.ClusterID, d.A.Lineage,
		d.A.MetadataOffset, d.A.ControllerEpoch, session.ShortDigest(d.A.Digest))
	table.Add("b", d.B.Source, d.B.ClusterID, d.B.Lineage,
		d.B.MetadataOffset, d.B.ControllerEpoch, session.ShortDigest(d.B.Digest))
	for _, c := range d.Changes {
		table.Add(fsm.Change{Kind: c.Kind, Name: c.Name, Field: c.Field, Old: c.A, New: c.B})
	}
	return output.Print(w, format, d, table)
}

// summary counts the changes of each kind, in one line.
func (d diffed) summary() string {
	counts := make(map[string]int)
	for _, c := range d.Changes {
		counts[c.Kind]++
	}
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s: %d", kind, counts[kind]))
	}
	return strings.Join(parts, ", ")
}

// cannotCompare changes an error's exit code to 2, because diff uses 1 for "the inputs differ".
func cannotCompare(err error) error {
	var stop *exit.Error
	if !errors.As(err, &stop) {
		return &exit.Error{Code: exit.CodeUsage, Cause: err.Error(), Err: err}
	}
	return &exit.Error{Code: exit.CodeUsage, Cause: stop.Cause, Fix: stop.Fix, Err: err}
}

// imageOf reads the metadata of a snapshot file or a data directory.
func imageOf(path string, progress io.Writer) (*fsm.Image, diffSide, error) {
	if isDirectory(path) {
		from, err := readDirectory(path)
		if err != nil {
			return nil, diffSide{}, err
		}
		if from.trouble != nil {
			return nil, diffSide{}, exit.Failed("save the readable part with `skiff snapshot save FILE --data-dir DIR`, and compare that file", "%s: %v", path, from.trouble)
		}
		return from.image, sideOfDiff(path, from.image), nil
	}
	img, err := readSnapshotFile(path, progress)
	if err != nil {
		return nil, diffSide{}, err
	}
	return img, sideOfDiff(path, img), nil
}

func liveImage(ctx context.Context, s *session.Session) (*fsm.Image, diffSide, error) {
	img, err := s.ImageAt(ctx, "")
	if err != nil {
		return nil, diffSide{}, err
	}
	return img, sideOfDiff("the live cluster", img), nil
}

func sideOfDiff(source string, img *fsm.Image) diffSide {
	return diffSide{
		Source: source, ClusterID: img.ClusterID(), Lineage: img.Lineage().ID.String(), MetadataOffset: img.AppliedOffset(),
		ControllerEpoch: img.ControllerEpoch(), Digest: img.Digest().String(),
	}
}

// errDamaged adds the position in the file to an error.
func errDamaged(at int64, err error) error { return fmt.Errorf("at byte %d: %w", at, err) }
