package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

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

func (f *finder) brokerDescribe() *cobra.Command {
	return &cobra.Command{
		Use: "describe ID", Short: "Describe one broker and its partitions", Args: oneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := parseBroker(args[0])
			if err != nil {
				return err
			}
			img, err := f.publicImage(cmd)
			if err != nil {
				return err
			}
			b, ok := img.Broker(id)
			if !ok {
				return exit.Failed("skiff broker list", "no broker %d is registered", id)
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
