package brokers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

func brokerDescribe(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "describe ID", Short: "Describe one broker, its disks and its partitions", Args: session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := session.ParseBroker(args[0])
			if err != nil {
				return err
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			d, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[inspect.BrokerDetails], error) {
				return c.DescribeBroker(ctx, s.AsOf, id)
			})
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), s.Format, d, brokerTable(d))
		},
	}
}

func brokerTable(d inspect.BrokerDetails) (t output.Rows) {
	addKnown := func(name, value string) {
		if value != "" {
			t.Add(name, value)
		}
	}
	t.Add("id", d.ID)
	t.Add("state", d.State)
	if d.Hold != "" {
		t.Add("hold", fmt.Sprintf("%s; undo with `skiff broker resume %d`", d.Hold, d.ID))
	}
	addKnown("broker epoch", session.OrEmpty(d.Epoch))
	addKnown("incarnation", d.Incarnation)
	t.Add("listeners", strings.Join(d.Listeners, " "))
	t.Add("rack", d.Rack)
	addKnown("connections", session.OrEmpty(d.Connections))
	for _, disk := range d.Disks {
		t.Add("directory", diskText(disk))
	}
	for _, id := range d.Directories {
		if !slices.ContainsFunc(d.Disks, func(disk inspect.Disk) bool { return disk.ID == id || disk.ID == "" }) {
			t.Add("directory", diskText(inspect.Disk{ID: id, State: inspect.DiskOK, Cordoned: slices.Contains(d.Cordoned, id)}))
		}
	}
	t.Add("replicas", d.Replicas)
	t.Add("led", d.Led)
	addKnown("size", session.KnownSize(d.SizeBytes))
	for _, p := range d.Partitions {
		t.Add(fmt.Sprintf("%s-%d", p.Topic, p.Partition), roleText(d, p))
	}
	return t
}

func diskText(d inspect.Disk) string {
	parts := []string{strings.TrimSpace(d.Path + " " + d.ID)}
	if d.State != inspect.DiskOK {
		parts = append(parts, strings.TrimSuffix(d.State+": "+d.Error, ": "))
	}
	if d.SizeBytes != nil {
		parts = append(parts, "holds "+human.Bytes(*d.SizeBytes))
	}
	if d.TotalBytes > 0 {
		parts = append(parts, freeText(d)+" free")
	}
	if d.Cordoned {
		parts = append(parts, "cordoned: gets no new replicas")
	}
	return strings.Join(parts, ", ")
}

func roleText(d inspect.BrokerDetails, p inspect.BrokerReplica) string {
	text := fmt.Sprint("follower of ", p.Leader)
	if p.Leader == d.ID {
		text = "leader"
	} else if p.Leader < 0 {
		text = "no leader"
	}
	if !p.InISR {
		text += ", out of ISR"
	}
	if p.SizeBytes != nil {
		text += ", " + human.Bytes(*p.SizeBytes)
	}
	if place := cmp.Or(p.Path, p.Directory); p.Offline {
		text += ", " + strings.TrimSpace("its directory "+place) + " is offline"
	} else if max(len(d.Directories), len(d.Disks)) > 1 && place != "" {
		text += ", in " + place
	}
	return text
}
