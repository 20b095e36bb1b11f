package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// saved is what save prints.
type saved struct {
	File           string `json:"file"`
	Source         string `json:"source"`
	ClusterID      string `json:"cluster_id"`
	Lineage        string `json:"lineage"`
	MetadataOffset int64  `json:"metadata_offset"`
	// KnownCommitted is the last offset known to be committed. Later records may exist only on the source's disk.
	KnownCommitted int64  `json:"known_committed_offset"`
	Digest         string `json:"digest"`
	Bytes          int64  `json:"bytes"`
}

func (s saved) table() output.Rows {
	return output.Fields("file", s.File, "source", s.Source, "cluster id", s.ClusterID, "lineage", s.Lineage,
		"metadata offset", s.MetadataOffset, "known committed",
		s.KnownCommitted, "digest", session.ShortDigest(s.Digest), "size", human.Bytes(s.Bytes))
}

// statusTimeout bounds the status requests that select the source node.
const statusTimeout = 5 * time.Second

// saving holds the flags and state of `skiff snapshot save`.
type saving struct {
	session   *session.Session
	from      string
	asOf      session.Moment
	dataDir   string
	committed bool
	overwrite bool
	stdout    io.Writer
	stderr    io.Writer
	// incomplete is set if only part of the disk was readable. The snapshot is still valid.
	incomplete error
}

func snapshotSave(s *session.Session) *cobra.Command {
	save := &saving{session: s}
	cmd := &cobra.Command{
		Use:   "save FILE|-",
		Short: "Save a snapshot of the metadata to a file",
		Long: `Save the cluster's metadata to a file. A snapshot does not contain the records of topics.

By default the snapshot comes from the active controller. It is verified while it is written, and
FILE appears only when it is complete. If FILE is -, the snapshot goes to standard output; check the
exit code before you use it.

With --as-of, the snapshot has the metadata of an earlier moment, from the node's history.

With --data-dir, the snapshot is read from the disk of a broker or a stopped quorum node. The disk
is not modified. A quorum node's last log entries may be uncommitted. They are included unless you
pass --committed.`,
		Example: "  skiff snapshot save nightly.snapshot --controllers c1:9093\n  skiff snapshot save - | ssh backup 'cat > nightly.snapshot'\n" +
			"  skiff snapshot save before.snapshot --as-of 2026-12-28T09:00:00Z\n" +
			"  skiff snapshot save rescue.snapshot --data-dir /var/lib/skiff/quorum",
		Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			save.stdout, save.stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
			ctx, _, stop := session.UntilSignal(cmd.Context())
			defer stop()
			return save.run(ctx, args[0])
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&save.from, "from", "",
		"save from the quorum node at `HOST:PORT`, even if it lags (default: the active controller)")
	flags.Var(&save.asOf, "as-of",
		"save the state at an earlier `MOMENT`: a metadata offset, a time (RFC 3339), or a duration (15m means 15 minutes ago)")
	flags.StringVar(&save.dataDir, "data-dir", "", "save from the data `DIRECTORY` of a broker or a stopped quorum node")
	flags.BoolVar(&save.committed, "committed", false, "with --data-dir: omit entries that may be uncommitted")
	flags.BoolVar(&save.overwrite, "overwrite", false, "replace FILE if it exists (follows symbolic links)")
	return cmd
}

func (s *saving) run(ctx context.Context, path string) error {
	if s.from != "" && s.dataDir != "" {
		return exit.Usage("pass only one of them", "--from and --data-dir cannot be combined")
	}
	if s.asOf != "" && s.dataDir != "" {
		return exit.Usage("omit --data-dir: only a running quorum node reads its history",
			"--as-of and --data-dir cannot be combined")
	}
	if s.committed && s.dataDir == "" {
		return exit.Usage("omit --committed: a running node sends only committed metadata", "--committed requires --data-dir")
	}
	sink, err := createSnapshot(path, s.stdout, s.overwrite)
	if err != nil {
		return err
	}
	result, err := s.fill(ctx, sink)
	if err != nil {
		return errors.Join(err, sink.abandon())
	}
	result.File, result.Bytes, result.Digest = path, sink.bytes, sink.verifier.Digest().String()
	report := s.stdout
	if path == session.StandardOutput {
		report = s.stderr
	}
	if err := output.Print(report, s.session.Format, result, result.table()); err != nil {
		return err
	}
	if s.incomplete != nil {
		return &exit.Error{
			Code: exit.CodeFailed, Cause: fmt.Sprintf("saved %s, but it may lack recent changes: %v", path, s.incomplete),
			Fix: "save from the disk of another node too, and compare with skiff snapshot diff", Err: s.incomplete,
		}
	}
	return nil
}

// fill writes the snapshot from the selected source and commits the file.
func (s *saving) fill(ctx context.Context, sink *snapshotSink) (saved, error) {
	progress := output.ProgressOf(s.stderr)
	defer progress.Clear()
	get := s.live
	if s.dataDir != "" {
		get = s.offline
	} else if s.asOf != "" {
		get = s.past
	}
	result, err := get(ctx, io.MultiWriter(sink, progress.Counter("saving", 0)))
	if err != nil {
		return result, err
	}
	if err := sink.commit(); err != nil {
		return result, exit.Failed("repeat the command", "cannot finish writing the snapshot %s: %v", sink.path, err)
	}
	return result, nil
}

// live saves from a quorum node.
func (s *saving) live(ctx context.Context, sink io.Writer) (saved, error) {
	ctx, cancel := context.WithTimeout(ctx, s.session.Timeout)
	defer cancel()
	c, source, err := s.source(ctx)
	if err != nil {
		return saved{}, err
	}
	defer c.Close()
	begin, err := c.SaveSnapshot(ctx, source, sink, func(b *client.SavedSnapshot) {
		fmt.Fprintf(s.stderr, "saving from node %d at %s: %s, %d partitions\n",
			b.GetNodeId(), source, position(lineageOf(b), b.GetNextMetadataOffset()-1), b.GetPartitions())
	})
	if err != nil {
		return saved{}, saveError(source, err)
	}
	return saved{
		Source: fmt.Sprintf("node %d at %s",
			begin.GetNodeId(), source), ClusterID: begin.GetClusterId(), Lineage: lineageOf(begin).String(),
		MetadataOffset: begin.GetNextMetadataOffset() - 1, KnownCommitted: begin.GetNextMetadataOffset() - 1,
	}, nil
}

// past saves an earlier state from the history of a quorum node. It prints the time of the last change in that state,
// because a node that lags answers a recent time with an older state.
func (s *saving) past(ctx context.Context, sink io.Writer) (saved, error) {
	at, err := inspect.ParseAsOf(string(s.asOf), time.Now())
	if err != nil {
		return saved{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.session.Timeout)
	defer cancel()
	c, source, err := s.source(ctx)
	if err != nil {
		return saved{}, err
	}
	defer c.Close()
	img, err := c.ImageAsOf(ctx, source, at)
	const fix = "`skiff history` shows the available offsets and times; no file was written"
	switch refused, ok := errors.AsType[*client.Error](err); {
	case ok && refused.Code == controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST:
		return saved{}, exit.Failed(fix, "save the metadata as of %s: %s", s.asOf, refused.Message)
	case err != nil:
		return saved{}, saveError(source, err)
	case img.ClaimOffset() < 0: // the empty or restored image that starts the history was not the state at that time
		return saved{}, exit.Failed(fix,
			"save the metadata as of %s: that is before the cluster was created or last restored", s.asOf)
	}
	fmt.Fprintf(s.stderr, "saving the metadata as of %s: its last change is from %s\n",
		s.asOf, inspect.TimeText(img.LastBatchTimeMs()))
	return writeImage(img, "the history of "+source, sink)
}

// writeImage writes a snapshot of img.
func writeImage(img *fsm.Image, source string, sink io.Writer) (saved, error) {
	if err := fsm.WriteSnapshot(img, sink); err != nil {
		return saved{}, exit.Failed("free disk space, or save to another disk", "%v", err)
	}
	return saved{
		Source: source, ClusterID: img.ClusterID(), Lineage: img.Lineage().ID.String(),
		MetadataOffset: img.AppliedOffset(), KnownCommitted: img.AppliedOffset(),
	}, nil
}

// source selects the node to save from: --from, the active controller, or the most up-to-date node, in that order.
func (s *saving) source(ctx context.Context) (*client.Client, string, error) {
	if s.from != "" {
		c, err := s.session.DialQuorum([]string{s.from})
		return c, s.from, err
	}
	c, controllers, err := s.session.Quorum(ctx)
	if err != nil {
		return nil, "", err
	}
	statusCtx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	status := inspect.FetchQuorum(statusCtx, c, controllers)
	best := bestSource(status)
	if best == nil {
		c.Close()
		return nil, "", exit.Failed("choose a node with --from, or save from a stopped node's disk with --data-dir",
			"no quorum node at %s can provide a snapshot: %s", strings.Join(controllers, ", "), troubles(status))
	}
	if !best.Active {
		fmt.Fprintf(s.stderr,
			"warning: no controller is active; saving from node %d, which may lack the latest changes\n", best.ID)
	}
	return c, best.Address, nil
}

// bestSource returns the active controller, or else the node with the newest usable metadata, or nil.
func bestSource(s inspect.QuorumStatus) *inspect.Node {
	var best *inspect.Node
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Lineage == "" || n.Frozen {
			continue
		}
		if n.Active {
			return n
		}
		if best == nil || n.MetadataOffset > best.MetadataOffset {
			best = n
		}
	}
	return best
}

// troubles lists the problems of all nodes on one line.
func troubles(s inspect.QuorumStatus) string {
	var list []string
	for _, n := range s.Nodes {
		if n.Trouble != "" {
			list = append(list, fmt.Sprintf("%s: %s", n.Address, n.Trouble))
		}
	}
	return strings.Join(list, "; ")
}

// lineageOf returns the lineage in the header of a snapshot stream.
func lineageOf(b *client.SavedSnapshot) fsm.LineageID {
	uuid, err := fsm.UUIDFromBytes(b.GetLineage().GetUuid())
	if err != nil {
		return fsm.LineageID{Number: b.GetLineage().GetNumber()}
	}
	return fsm.LineageID{Number: b.GetLineage().GetNumber(), UUID: uuid}
}

// saveError adds a next step to a failed snapshot download.
func saveError(source string, err error) error {
	fix := "repeat the command, or choose another node with --from; no file was written"
	if errors.Is(err, context.DeadlineExceeded) {
		fix = "repeat the command with a longer --timeout; no file was written"
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("save from %s: %s", source, client.Reason(err)), Fix: fix, Err: err}
}

// offline saves a snapshot from a data directory. If only part of it is readable, it saves that part and sets
// s.incomplete.
func (s *saving) offline(_ context.Context, sink io.Writer) (saved, error) {
	from, err := readDirectory(s.dataDir)
	if err != nil {
		return saved{}, err
	}
	s.warn(from)
	img := from.image
	if s.committed {
		img = from.committed
	}
	if from.trouble != nil {
		s.incomplete = fmt.Errorf("the disk could not be read beyond metadata offset %d: %w",
			from.image.AppliedOffset(), from.trouble)
	}
	result, err := writeImage(img, from.source, sink)
	result.KnownCommitted = from.committed.AppliedOffset()
	return result, err
}

// warn explains the risk if the disk has entries that may be uncommitted.
func (s *saving) warn(from *diskMetadata) {
	known, last := from.committed.AppliedOffset(), from.image.AppliedOffset()
	if known == last {
		return
	}
	fmt.Fprintf(s.stderr, "metadata offsets up to %d are committed; offsets %d to %d (%d entries) may be uncommitted\n",
		known, known+1, last, from.unknown)
	if s.committed {
		fmt.Fprintln(s.stderr, "--committed omits those entries, so the snapshot may lack acknowledged changes")
		return
	}
	fmt.Fprintln(s.stderr,
		"the snapshot includes those entries, so it may contain unacknowledged changes; pass --committed to omit them")
}

// snapshotPerm makes snapshots private, because they contain credentials.
const snapshotPerm = 0o600

// snapshotSink verifies a snapshot while writing it. It writes to NAME.tmp, and renames the file only when it is
// complete, valid and synced. An interrupted save therefore never leaves a file that looks like a backup.
type snapshotSink struct {
	path     string   // as given on the command line
	target   string   // path with symbolic links resolved
	temp     *os.File // nil for standard output
	out      io.Writer
	verifier *fsm.SnapshotVerifier
	bytes    int64
}

// createSnapshot opens a sink. It replaces an existing file only if overwrite is set.
func createSnapshot(path string, stdout io.Writer, overwrite bool) (*snapshotSink, error) {
	s := &snapshotSink{path: path, out: stdout, verifier: fsm.NewSnapshotVerifier()}
	if path == session.StandardOutput {
		return s, nil
	}
	var err error
	if s.target, err = output.Target(path); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(path); err == nil && !overwrite {
		return nil, exit.Usage("choose another name, or pass --overwrite", "%s already exists", path)
	}
	temp := s.target + ".tmp"
	if at, err := output.Target(temp); err != nil || at != temp {
		return nil, exit.Usage("move it away, or choose another name",
			"cannot use %s as the temporary file: it exists and is not a regular file", temp)
	}
	if s.temp, err = os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, snapshotPerm); err != nil {
		return nil, exit.Failed("check that the directory exists and that this user may write to it",
			"create the snapshot: %v", err)
	}
	s.out = s.temp
	return s, nil
}

// Write verifies the next bytes and writes them.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if _, err := s.verifier.Write(p); err != nil {
		return 0, err
	}
	n, err := s.out.Write(p)
	s.bytes += int64(n)
	return n, err
}

// commit checks that the snapshot is complete, and then syncs and renames the file.
func (s *snapshotSink) commit() error {
	if err := s.verifier.Close(); err != nil {
		return err
	}
	if s.temp == nil {
		return nil
	}
	if err := s.temp.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", s.temp.Name(), err)
	}
	if err := s.temp.Close(); err != nil {
		return err
	}
	if err := os.Rename(s.temp.Name(), s.target); err != nil {
		return err
	}
	s.temp = nil
	return disk.SyncDir(filepath.Dir(s.target))
}

// abandon removes the temporary file. It does nothing after a successful commit.
func (s *snapshotSink) abandon() error {
	if s.temp == nil {
		return nil
	}
	s.temp.Close()
	if err := os.Remove(s.temp.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
