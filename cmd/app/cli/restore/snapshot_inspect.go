package restore

import (
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// inspected is what inspect prints.
type inspected struct {
	File            string             `json:"file"`
	Bytes           int64              `json:"bytes"`
	Format          uint32             `json:"format"`
	FeatureLevel    int32              `json:"feature_level"`
	ClusterID       string             `json:"cluster_id"`
	Lineage         string             `json:"lineage"`
	Ancestors       []ancestor         `json:"ancestors"`
	Confirmed       bool               `json:"confirmed"`
	MetadataOffset  int64              `json:"metadata_offset"`
	ControllerEpoch int64              `json:"controller_epoch"`
	EpochBase       int64              `json:"epoch_base"`
	ClaimOffset     int64              `json:"claim_offset"`
	ClaimedBy       int32              `json:"claimed_by"`
	LastChange      string             `json:"last_change"`
	NextProducerID  int64              `json:"next_producer_id"`
	Digest          string             `json:"digest"`
	Kinds           []kindUsage        `json:"kinds"`
	Topics          []inspectedTopic   `json:"topics,omitempty"`
	Brokers         []inspect.Broker   `json:"brokers,omitempty"`
	ControllerNodes []inspectedQuorumd `json:"quorum_nodes,omitempty"`
}

// ancestor is an earlier lineage from which this one was restored.
type ancestor struct {
	UUID       string `json:"uuid"`
	ForkOffset int64  `json:"fork_offset"`
}

// kindUsage is the count and size of the records of one kind.
type kindUsage struct {
	Kind    string `json:"kind"`
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
}

func snapshotInspect(s *session.Session) *cobra.Command {
	var topics, brokers bool
	cmd := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Show a summary of a snapshot",
		Long: `Show a snapshot's cluster id, metadata offset and time of the last change, and the count and size of
each kind of record. The whole file is read and verified.

The lineage identifies one history of the metadata: its number grows with each restore. The digest
is a checksum of the metadata.`,
		Example: "  skiff snapshot inspect nightly.snapshot\n  skiff snapshot inspect nightly.snapshot --topics --brokers -o json",
		Args:    session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			info, err := inspectFile(args[0], 0, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			v := inspectedOf(args[0], info)
			if topics || brokers {
				img, err := readSnapshotFile(args[0], cmd.ErrOrStderr())
				if err != nil {
					return err
				}
				v.list(img, topics, brokers)
			}
			return v.print(cmd.OutOrStdout(), s.Format)
		},
	}
	cmd.Flags().BoolVar(&topics, "topics", false, "also list the topics")
	cmd.Flags().BoolVar(&brokers, "brokers", false, "also list the brokers and quorum nodes")
	return cmd
}

// inspectFile verifies a snapshot and returns its statistics.
func inspectFile(path string, top int, stderr io.Writer) (*fsm.SnapshotInfo, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, exit.Failed("pass a file written by `skiff snapshot save`", "%v", err)
	}
	defer f.Close()
	progress := output.ProgressOf(stderr)
	defer progress.Clear()
	info, err := fsm.InspectSnapshot(readWithProgress(f, progress), top)
	switch {
	case err == nil:
		return info, nil
	case info == nil:
		return nil, badSnapshot(path, err)
	}
	return nil, badSnapshot(path, errDamaged(info.Bytes, err))
}

func inspectedOf(path string, info *fsm.SnapshotInfo) *inspected {
	v := &inspected{
		File: path, Bytes: info.Bytes, Format: info.Format, FeatureLevel: info.FeatureLevel, ClusterID: info.ClusterID,
		Lineage: info.Lineage.ID.String(), Ancestors: []ancestor{},
		Confirmed: info.Confirmed, MetadataOffset: info.NextOffset - 1,
		ControllerEpoch: info.ControllerEpoch, EpochBase: info.EpochBase, ClaimOffset: info.ClaimOffset, ClaimedBy: -1,
		NextProducerID: info.NextProducerID, Digest: hex.EncodeToString(info.Digest[:]), Kinds: []kindUsage{},
	}
	if info.ClaimOffset >= 0 {
		v.ClaimedBy = info.Claim.NodeID
	}
	if info.LastBatchTimeMs > 0 {
		v.LastChange = time.UnixMilli(info.LastBatchTimeMs).UTC().Format(time.RFC3339)
	}
	for _, a := range info.Lineage.Ancestors {
		v.Ancestors = append(v.Ancestors, ancestor{UUID: a.UUID.String(), ForkOffset: a.ForkOffset})
	}
	for _, k := range info.Kinds {
		v.Kinds = append(v.Kinds, kindUsage{Kind: k.Name, Records: k.Records, Bytes: k.Bytes})
	}
	return v
}

// print writes the result. The table format has a summary, followed by one table per list.
func (v *inspected) print(w io.Writer, format output.Format) error {
	if !format.IsTable() {
		return output.Print(w, format, v, output.Rows{})
	}
	for i, table := range []output.Rows{v.summary(), v.kinds(), v.brokerTable(), v.quorumTable(), v.topicTable()} {
		if len(table.Lines) == 0 {
			continue
		}
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := output.Print(w, format, v, table); err != nil {
			return err
		}
	}
	return nil
}

func (v *inspected) summary() output.Rows {
	var t output.Rows
	t.Add("file", fmt.Sprintf("%s (%s)", v.File, human.Bytes(v.Bytes)))
	t.Add("format", fmt.Sprintf("%d, skiff.version %d", v.Format, v.FeatureLevel))
	t.Add("cluster id", v.ClusterID)
	t.Add("lineage", v.Lineage)
	ancestors := make([]string, 0, len(v.Ancestors))
	for _, a := range v.Ancestors {
		ancestors = append(ancestors, fmt.Sprintf("%s forked at %d", a.UUID, a.ForkOffset))
	}
	t.Add("ancestors", strings.Join(ancestors, ", "))
	t.Add("confirmed", v.Confirmed)
	t.Add("metadata offset", v.MetadataOffset)
	t.Add("last change", v.LastChange)
	t.Add("controller epoch", fmt.Sprintf("%d, base %d", v.ControllerEpoch, v.EpochBase))
	claim := "none"
	if v.ClaimOffset >= 0 {
		claim = fmt.Sprintf("node %d, since offset %d", v.ClaimedBy, v.ClaimOffset)
	}
	t.Add("last controller", claim)
	t.Add("next producer id", v.NextProducerID)
	t.Add("digest", v.Digest)
	return t
}

func (v *inspected) kinds() output.Rows {
	t := output.Rows{Head: []string{"kind", "records", "bytes"}}
	for _, k := range v.Kinds {
		t.Add(k.Kind, k.Records, k.Bytes)
	}
	return t
}

// inspectedTopic is one topic in the output of inspect.
type inspectedTopic struct {
	inspect.ListedTopic
	Configs map[string]string `json:"configs"`
}

// inspectedQuorumd is one quorum node in the output of inspect.
type inspectedQuorumd struct {
	ID          int32    `json:"id"`
	DirectoryID string   `json:"directory_id"`
	Listeners   []string `json:"listeners"`
}

// list adds the lists selected by --topics and --brokers.
func (v *inspected) list(img *fsm.Image, topics, brokers bool) {
	if topics {
		for t := range img.Topics() {
			topic := inspect.TopicOf(img, t)
			v.Topics = append(v.Topics, inspectedTopic{topic.Listed(), topic.Configs})
		}
	}
	if !brokers {
		return
	}
	for b := range img.Brokers() {
		v.Brokers = append(v.Brokers, inspect.BrokerOf(img, b).Broker)
	}
	for c := range img.Controllers() {
		v.ControllerNodes = append(v.ControllerNodes,
			inspectedQuorumd{ID: c.ID, DirectoryID: c.DirectoryID.String(), Listeners: listenerTexts(c.Listeners)})
	}
}

func listenerTexts(list []fsm.Listener) []string {
	out := make([]string, 0, len(list))
	for _, l := range list {
		out = append(out, l.Name+"://"+l.Address())
	}
	return out
}

func (v *inspected) topicTable() output.Rows {
	t := output.Rows{
		Head: []string{"topic", "id", "partitions", "replication", "leaderless", "under-replicated", "configs"},
		Wide: []string{"id", "configs"},
	}
	for _, l := range v.Topics {
		t.Add(l.Name, l.ID, l.Partitions, l.Replicas, l.Leaderless, l.UnderReplicated, len(l.Configs))
	}
	return t
}

func (v *inspected) brokerTable() output.Rows {
	t := output.Rows{
		Head:  []string{"broker", "broker epoch", "state", "rack", "listeners", "replicas", "led"},
		Below: []string{"listeners"},
	}
	for _, b := range v.Brokers {
		t.Add(b.ID, session.OrEmpty(b.Epoch), b.State, b.Rack, strings.Join(b.Listeners, " "), b.Replicas, b.Led)
	}
	return t
}

func (v *inspected) quorumTable() output.Rows {
	t := output.Rows{Head: []string{"quorum node", "directory", "listeners"}, Below: []string{"listeners"}}
	for _, c := range v.ControllerNodes {
		t.Add(c.ID, c.DirectoryID, strings.Join(c.Listeners, " "))
	}
	return t
}

// objectUsage is the space that one object uses in a snapshot.
type objectUsage struct {
	Object     string `json:"object"`
	Bytes      uint64 `json:"bytes"`
	Share      string `json:"share"`
	Partitions uint64 `json:"partitions"`
	Records    uint64 `json:"records"`
}

func snapshotTop(s *session.Session) *cobra.Command {
	limit := 0
	cmd := &cobra.Command{
		Use:   "top FILE",
		Short: "List the largest objects in a snapshot",
		Long: `List the largest objects in a snapshot, such as topics, configs and broker registrations. The whole
file is read and verified.`,
		Example: "  skiff snapshot top nightly.snapshot --limit 20",
		Args:    session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > 100_000 {
				return exit.Usage("use a number from 1 to 100000", "--limit %d is out of range", limit)
			}
			info, err := inspectFile(args[0], limit, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			list := make([]objectUsage, 0, len(info.Top))
			table := output.Rows{Head: []string{"object", "bytes", "share", "partitions", "records"}}
			for _, o := range info.Top {
				u := objectUsage{Object: o.Object, Bytes: o.Bytes, Share: fmt.Sprintf("%.1f%%",
					100*float64(o.Bytes)/float64(info.Bytes)), Partitions: o.Partitions, Records: o.Records}
				list = append(list, u)
				table.Add(u.Object, u.Bytes, u.Share, u.Partitions, u.Records)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 10, "number of objects to list")
	return cmd
}
