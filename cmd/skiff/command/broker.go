package command

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// brokerCommand reads from the quorum, because Kafka's Metadata response omits brokers that are down.
func brokerCommand() *cobra.Command {
	cmd := parentCommand("broker", "Inspect, drain, fence and unregister brokers")
	f := addFinder(cmd)
	cmd.AddCommand(f.asOfFlag(f.brokerList()), f.asOfFlag(f.brokerDescribe()), f.brokerDrain(), f.brokerFence(), f.brokerResume(), f.brokerUnregister(),
		f.brokerWait(), f.brokerAdopt(), f.brokerPurge())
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

func parseBroker(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, exit.Usage("skiff broker list", "%q is not a valid broker id", text)
	}
	return int32(id), nil
}
