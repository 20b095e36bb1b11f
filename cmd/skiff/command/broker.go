package command

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
)

// brokerCommand reads from the quorum, because Kafka's Metadata response omits brokers that are down.
func brokerCommand() *cobra.Command {
	cmd := parentCommand("broker", "Inspect, drain, fence and unregister brokers")
	f := addFinder(cmd)
	cmd.AddCommand(f.asOfFlag(f.brokerList()), f.asOfFlag(f.brokerDescribe()), f.brokerDrain(), f.brokerFence(), f.brokerResume(), f.brokerUnregister(),
		f.brokerAdopt(), f.brokerPurge())
	return cmd
}

// brokerSummary is one broker in the output of list.
type brokerSummary struct {
	ID        int32    `json:"id"`
	State     string   `json:"state"`
	Epoch     int64    `json:"broker_epoch"`
	Listeners []string `json:"listeners"`
	Rack      string   `json:"rack"`
	Replicas  int      `json:"replicas"`
	Led       int      `json:"led"`
	OutOfISR  int      `json:"out_of_isr"`
	// Hold is the restriction set by an operator: "drained", "fenced" or empty.
	Hold string `json:"hold"`
	// Directories are the online log directories. Cordoned is the subset that gets no new replicas.
	Directories []string `json:"directories"`
	Cordoned    []string `json:"cordoned_directories"`
}

// describedBroker is the output of describe.
type describedBroker struct {
	brokerSummary
	Incarnation string          `json:"incarnation_id"`
	Features    []brokerFeat    `json:"features"`
	Partitions  []brokerReplica `json:"partitions"`
}

type brokerFeat struct {
	Name string `json:"name"`
	Min  int32  `json:"min"`
	Max  int32  `json:"max"`
}

type brokerReplica struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	Leader      int32  `json:"leader"`
	LeaderEpoch int32  `json:"leader_epoch"`
	InISR       bool   `json:"in_isr"`
	// Directory is the id of the replica's log directory, or empty if unknown. Offline is set if it has failed.
	Directory string `json:"directory"`
	Offline   bool   `json:"offline"`
}

func (f *finder) brokerList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the registered brokers", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			img, err := f.image(cmd)
			if err != nil {
				return err
			}
			list := []brokerSummary{}
			table := output.Rows{Head: []string{"id", "state", "broker epoch", "rack", "listeners", "led", "replicas", "out of isr", "hold", "directories"}}
			for b := range img.Brokers() {
				s := summariseBroker(img, b)
				list = append(list, s)
				table.Add(s.ID, s.State, s.Epoch, s.Rack, strings.Join(s.Listeners, " "), s.Led, s.Replicas, s.OutOfISR, s.Hold, s.directories())
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	}
}

// image returns the cluster's current metadata, or its metadata at the time of --as-of.
func (f *finder) image(cmd *cobra.Command) (*fsm.Image, error) {
	ctx, cancel := f.withTimeout(cmd)
	defer cancel()
	return f.imageIn(ctx)
}

func (f *finder) imageIn(ctx context.Context) (*fsm.Image, error) {
	if f.asOf != "" {
		return f.imageAsOf(ctx, f.asOf)
	}
	c, controllers, err := f.quorum()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return f.currentImage(ctx, c, controllers)
}

func summariseBroker(img *fsm.Image, b *fsm.Broker) brokerSummary {
	s := brokerSummary{ID: b.ID, State: brokerState(b), Epoch: b.Epoch, Rack: b.Rack, Replicas: img.NumReplicasOf(b.ID), Led: img.NumLedBy(b.ID)}
	s.Hold, s.Directories, s.Cordoned = brokerHold(b), directoryNames(b.Directories), directoryNames(b.CordonedDirectories)
	for _, l := range b.Listeners {
		s.Listeners = append(s.Listeners, l.Name+"://"+l.Address())
	}
	for id := range img.PartitionsOf(b.ID) {
		if p, ok := img.Partition(id); ok && !slices.Contains(p.ISR, b.ID) {
			s.OutOfISR++
		}
	}
	return s
}

// directories formats the number of log directories, for example "3 (1 cordoned)".
func (s brokerSummary) directories() string {
	if len(s.Cordoned) == 0 {
		return strconv.Itoa(len(s.Directories))
	}
	return fmt.Sprintf("%d (%d cordoned)", len(s.Directories), len(s.Cordoned))
}

func directoryNames(list []fsm.UUID) []string {
	names := make([]string, len(list))
	for i, d := range list {
		names[i] = d.String()
	}
	return names
}

func brokerState(b *fsm.Broker) string {
	switch {
	case b.Fenced:
		return "fenced"
	case b.InControlledShutdown:
		return "shutting down"
	}
	return "active"
}

func (f *finder) brokerDescribe() *cobra.Command {
	return &cobra.Command{
		Use: "describe ID", Short: "Describe one broker and its partitions", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseBroker(args[0])
			if err != nil {
				return err
			}
			img, err := f.image(cmd)
			if err != nil {
				return err
			}
			b, ok := img.Broker(id)
			if !ok {
				return config.Failed("skiff broker list", "no broker %d is registered", id)
			}
			d := describeBroker(img, b)
			return output.Print(cmd.OutOrStdout(), f.format, d, d.table())
		},
	}
}

func describeBroker(img *fsm.Image, b *fsm.Broker) describedBroker {
	d := describedBroker{brokerSummary: summariseBroker(img, b), Incarnation: b.IncarnationID.String(), Partitions: []brokerReplica{}}
	for _, feature := range b.Features {
		d.Features = append(d.Features, brokerFeat{Name: feature.Name, Min: feature.Min, Max: feature.Max})
	}
	for id := range img.PartitionsOf(b.ID) {
		p, _ := img.Partition(id)
		topic, ok := img.Topic(id.Topic)
		if !ok {
			continue
		}
		d.Partitions = append(d.Partitions, brokerReplica{
			Topic: topic.Name(), Partition: id.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, InISR: slices.Contains(p.ISR, b.ID),
			Directory: replicaDirectory(b, &p), Offline: !b.Online(p.DirectoryOf(b.ID)),
		})
	}
	return d
}

// replicaDirectory returns the id of the log directory that holds the broker's replica, or "" if it is unknown.
func replicaDirectory(b *fsm.Broker, p *fsm.Partition) string {
	d := p.DirectoryOf(b.ID)
	if d == fsm.UnassignedDirectory {
		d = b.OnlyDirectory()
	}
	if d == fsm.UnassignedDirectory {
		return ""
	}
	return d.String()
}

func (d describedBroker) table() output.Rows {
	var t output.Rows
	t.Add("id", d.ID)
	t.Add("state", d.State)
	if d.Hold != "" {
		t.Add("hold", fmt.Sprintf("%s; undo with `skiff broker resume %d`", d.Hold, d.ID))
	}
	t.Add("broker epoch", d.Epoch)
	t.Add("incarnation", d.Incarnation)
	t.Add("listeners", strings.Join(d.Listeners, " "))
	t.Add("rack", d.Rack)
	for _, directory := range d.Directories {
		t.Add("directory", directory+cordonWord(slices.Contains(d.Cordoned, directory)))
	}
	t.Add("replicas", d.Replicas)
	t.Add("led", d.Led)
	for _, p := range d.Partitions {
		role := "follower of " + strconv.Itoa(int(p.Leader))
		if p.Leader == d.ID {
			role = "leader"
		}
		if !p.InISR {
			role += ", out of ISR"
		}
		if p.Offline {
			role += ", its directory " + p.Directory + " is offline"
		} else if len(d.Directories) > 1 && p.Directory != "" {
			role += ", in " + p.Directory
		}
		t.Add(p.Topic+"-"+strconv.Itoa(int(p.Partition)), role)
	}
	return t
}

func cordonWord(cordoned bool) string {
	if cordoned {
		return " (cordoned: gets no new replicas)"
	}
	return ""
}
