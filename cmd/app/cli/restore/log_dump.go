package restore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// LogCommand returns `skiff log`.
func LogCommand() *cobra.Command {
	cmd := session.ParentCommand("log", "Inspect the metadata log or the records on a node's disk")
	cmd.AddCommand(logDump())
	return cmd
}

// dump prints log entries as they are read, so that memory use does not grow with the log.
type dump struct {
	w       io.Writer
	json    bool
	from    int64        // metadata offset
	to      int64        // metadata offset; 0 for the end
	topic   *topicFilter // nil for all entries
	limit   int          // entries; 0 for all
	printed int
}

// errEnough stops reading when --limit or --to is reached.
var errEnough = errors.New("enough")

func logDump() *cobra.Command {
	format := output.Table
	data := session.DataDefault()
	d := &dump{}
	var topic string
	cmd := &cobra.Command{
		Use:   "dump NODE|DIRECTORY|FILE",
		Short: "Print a node's metadata log, or the records of a replica",
		Long: `Print the Raft log of a quorum node, or the metadata log of a broker. Pass a data directory, or the
name of a node in a local cluster, such as c1 or b1.

The command only reads, so the node may be running. The last entries of a Raft log may be
uncommitted, and may be replaced later.

--topic finds a topic by name only if its creation is still in the log. Otherwise pass the topic id.

Pass a .tail file in a broker's stray/ directory to print the records that a replica has truncated,
or the directory of a replica to print all its records. --from, --to and --limit then refer to
records. JSON shows keys, values and header values in base64, so that no byte is lost.`,
		Example: "  skiff log dump c1 --from 20\n  skiff log dump b1 --topic orders\n  skiff log dump /var/lib/skiff/quorum -o json\n  skiff log dump /var/lib/skiff/broker/stray/NAME.given-up.tail -o json",
		Args:    session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			d.w, d.json = cmd.OutOrStdout(), format == output.JSON
			if format == output.YAML {
				return exit.Usage("use table or json", "log dump does not print YAML")
			}
			if d.to > 0 && d.to < d.from {
				return exit.Usage("swap the two values", "--from %d is after --to %d", d.from, d.to)
			}
			if topic != "" {
				d.topic = newTopicFilter(topic)
			}
			err := d.path(nodeDirectory(args[0], data), cmd.ErrOrStderr())
			if errors.Is(err, errEnough) {
				return nil
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&data, "data", data, "`DIRECTORY` of a local cluster started by skiff up (env SKIFF_DATA)")
	f.Int64Var(&d.from, "from", 0, "start at this metadata `OFFSET`")
	f.Int64Var(&d.to, "to", 0, "stop at this metadata `OFFSET`; 0 means the end of the log")
	f.StringVar(&topic, "topic", "", "print only entries about the topic with this `NAME` or id")
	f.IntVar(&d.limit, "limit", 0, "maximum number of entries; 0 means no limit")
	f.VarP(&format, "output", "o", "output format: table, or json (one entry per line)")
	return cmd
}

// nodeDirectory resolves the name of a local cluster's node, such as c1. It returns other arguments unchanged.
func nodeDirectory(arg, data string) string {
	if !strings.ContainsRune(arg, filepath.Separator) {
		if named := filepath.Join(data, arg); isDirectory(named) {
			return named
		}
	}
	return arg
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// path prints a tail, a replica or the log of a node.
func (d *dump) path(path string, notes io.Writer) error {
	_, err := os.Stat(filepath.Join(path, "partition.meta"))
	// A replica that never had a record has no files, so only its name identifies it.
	name, _, _ := strings.Cut(filepath.Base(path), "@")
	_, unnamed := stray.ParsePartitionName(name)
	isReplica, isTail := err == nil || unnamed == nil, strings.HasSuffix(path, ".tail")
	switch {
	case d.topic != nil && (isReplica || isTail):
		return exit.Usage("remove --topic",
			"--topic applies only to a metadata log, but %s holds the records of one partition", path)
	case isTail:
		return d.tail(path, notes)
	case isReplica:
		return d.replica(path, notes)
	default:
		return d.directory(path)
	}
}

// directory prints the log in the data directory of a quorum node or a broker.
func (d *dump) directory(dir string) error {
	if !isDirectory(dir) {
		return exit.Usage("pass a node name (c1, b1) or a data directory", "%s is not a directory", dir)
	}
	err := raftstore.ReadLog(dir, 0, d.raftEntry)
	if !errors.Is(err, raftstore.ErrNoRaftLog) {
		return d.readError(err)
	}
	for _, sub := range []string{"metadata", "."} {
		logs, err := filepath.Glob(filepath.Join(dir, sub, "*.log"))
		if err == nil && len(logs) > 0 {
			return d.readError(metadata.ReadLog(filepath.Join(dir, sub), d.brokerEntry))
		}
	}
	return exit.Failed("pass the data directory of a quorum node or a broker",
		"%s contains neither a Raft log nor a metadata log", dir)
}

func (d *dump) readError(err error) error {
	if err == nil || errors.Is(err, errEnough) {
		return err
	}
	return &exit.Error{Code: exit.CodeFailed, Cause: err.Error(), Fix: "the readable part of the log is printed above", Err: err}
}

// dumped is one entry in the output.
type dumped struct {
	Index           uint64          `json:"index,omitempty"`
	Term            uint64          `json:"term,omitempty"`
	Kind            string          `json:"kind"`
	ControllerEpoch int64           `json:"controller_epoch,omitempty"`
	FirstOffset     int64           `json:"first_metadata_offset,omitempty"`
	Time            string          `json:"time,omitempty"`
	Envelope        json.RawMessage `json:"envelope,omitempty"`
	Trouble         string          `json:"trouble,omitempty"`
	batches         []*metadatav1.Batch
}

func (d *dump) raftEntry(e raftstore.LogEntry) error {
	out := dumped{Index: e.Index, Term: e.Term, Kind: e.Kind}
	if !e.AppendedAt.IsZero() {
		out.Time = e.AppendedAt.UTC().Format(time.RFC3339Nano)
	}
	if len(e.Data) > 0 && e.Kind == "LogCommand" {
		out.decode(e.Data)
	}
	return d.printEntry(out)
}

func (d *dump) brokerEntry(_ string, e *controllerv1.EntryApplied) error {
	out := dumped{Kind: "applied"}
	out.decode(e.GetEnvelope())
	out.ControllerEpoch, out.FirstOffset = e.GetControllerEpoch(), e.GetFirstMetadataOffset()
	return d.printEntry(out)
}

// decode parses an envelope. It records errors in the entry instead of failing, because damaged logs are the main
// reason to run this command.
func (o *dumped) decode(data []byte) {
	envelope, err := fsm.DecodeEnvelope(data)
	if err != nil {
		o.Trouble = err.Error()
		return
	}
	fsm.RedactEnvelope(envelope)
	o.ControllerEpoch, o.FirstOffset = envelope.GetControllerEpoch(), envelope.GetFirstMetadataOffset()
	o.batches = envelope.GetBatches()
	if o.Envelope, err = protojson.Marshal(envelope); err != nil {
		o.Trouble = err.Error()
	}
}

// last returns the metadata offset of the entry's last record, or -1 if the entry has no offsets, as in a claim.
func (o *dumped) last() int64 {
	if o.FirstOffset == 0 {
		return -1
	}
	records := 0
	for _, b := range o.batches {
		records += len(b.GetRecords())
	}
	return o.FirstOffset + int64(records) - 1
}

func (d *dump) printEntry(o dumped) error {
	switch {
	case d.topic != nil && !d.topic.concerns(o.batches):
		return nil
	case d.from > 0 && o.last() < d.from:
		return nil
	case d.to > 0 && o.FirstOffset > d.to:
		return errEnough
	}
	if d.limit > 0 && d.printed >= d.limit {
		return errEnough
	}
	d.printed++
	if d.json {
		return d.failed(json.NewEncoder(output.Escape(d.w)).Encode(o))
	}
	return d.failed(o.text(output.Escape(d.w)))
}

func (d *dump) failed(err error) error {
	if err != nil {
		return exit.Failed("", "print: %v", err)
	}
	return nil
}

// text prints one line for the entry, one per batch, and one per record.
func (o *dumped) text(w io.Writer) error {
	var b strings.Builder
	if o.Index > 0 {
		fmt.Fprintf(&b, "index %d term %d ", o.Index, o.Term)
	}
	fmt.Fprintf(&b, "%s", o.Kind)
	if o.ControllerEpoch > 0 {
		fmt.Fprintf(&b, " controller epoch %d", o.ControllerEpoch)
	}
	if o.Time != "" {
		fmt.Fprintf(&b, " %s", o.Time)
	}
	if o.Trouble != "" {
		fmt.Fprintf(&b, " TROUBLE: %s", o.Trouble)
	}
	b.WriteByte('\n')
	offset := o.FirstOffset
	for _, batch := range o.batches {
		cause, reason := batch.GetCause(), batch.GetReason()
		line := fmt.Sprintf("  %s %s by %s %s: %s %s", time.UnixMilli(batch.GetTimeMs()).UTC().Format(time.RFC3339Nano),
			cause.GetRequestKind(), cause.GetPrincipal(), cause.GetClientAddress(), reason.GetCode(), reason.GetText())
		fmt.Fprintln(&b, human.Printable(line))
		for _, r := range batch.GetRecords() {
			if offset > 0 {
				fmt.Fprintf(&b, "    %d ", offset)
				offset++
			} else {
				b.WriteString("    ? ")
			}
			fmt.Fprintf(&b, "%s\n", recordText(r))
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// recordText formats a record as compact JSON.
func recordText(r *metadatav1.Record) string {
	data, err := protojson.Marshal(r)
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// topicFilter selects the log entries about one topic. It must see the log from the start, to learn the topic's id.
type topicFilter struct {
	name string
	// ids has several entries if the topic was deleted and created again.
	ids map[string]bool
}

// newTopicFilter accepts a topic name or a topic id.
func newTopicFilter(topic string) *topicFilter {
	w := &topicFilter{name: topic, ids: make(map[string]bool)}
	if id, err := fsm.ParseUUID(topic); err == nil {
		w.ids[string(id.Bytes())] = true
	}
	return w
}

// concerns reports whether any record in the batches is about the topic.
func (w *topicFilter) concerns(batches []*metadatav1.Batch) (found bool) {
	for _, b := range batches {
		for _, r := range b.GetRecords() {
			if t := r.GetTopic(); t.GetName() == w.name && t != nil {
				w.ids[string(t.GetTopicId())] = true
			}
			found = found || w.about(r)
		}
	}
	return found
}

// about reports whether a record is about the topic.
func (w *topicFilter) about(r *metadatav1.Record) bool {
	if c := r.GetConfig(); c != nil {
		return c.GetResourceType() == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC &&
			c.GetResourceName() == w.name
	}
	return w.ids[string(topicIDOf(r))]
}

// topicIDOf returns the topic id in a record, or nil.
func topicIDOf(r *metadatav1.Record) []byte {
	for _, k := range []interface{ GetTopicId() []byte }{
		r.GetTopic(), r.GetRemoveTopic(), r.GetPartition(), r.GetPartitionChange(), r.GetRecoveryElected(),
	} {
		if id := k.GetTopicId(); len(id) > 0 {
			return id
		}
	}
	return nil
}
