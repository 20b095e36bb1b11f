package brokers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// BrokerCommand returns `skiff broker`.
func BrokerCommand() *cobra.Command {
	cmd := session.ParentCommand("broker", "Inspect, drain, fence and remove brokers")
	s := session.New(cmd)
	cmd.AddCommand(s.AsOfFlag(brokerList(s)), s.AsOfFlag(brokerDescribe(s)),
		brokerDrain(s), brokerFence(s), brokerResume(s), brokerRemove(s), brokerUnregister(s),
		brokerWait(s), brokerAdopt(s), brokerPurge(s))
	return cmd
}

func brokerList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the registered brokers", Args: session.NoArgs,
		Long: `List the registered brokers. SIZE is the size of a broker's replicas, and FREE the free space of its
fullest log directory. -o wide adds the listeners.

With only --bootstrap-server, the counts cover the topics that you may describe, and the command cannot
show whether a broker is drained. SIZE and FREE need Describe on the cluster.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			list, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]inspect.Broker], error) { return c.Brokers(ctx, s.AsOf) })
			if err != nil {
				return err
			}
			table := output.Rows{
				Head: []string{"id", "state", "broker epoch", "rack", "led", "replicas", "out of isr", "size", "free", "hold", "directories", "connections", "listeners"},
				Wide: []string{"broker epoch", "directories", "connections", "listeners"},
			}
			for _, b := range list {
				free := ""
				if d := b.FullestDisk(); d != nil {
					free = freeText(*d)
				}
				table.Add(b.ID, b.State, session.OrEmpty(b.Epoch), b.Rack, b.Led,
					b.Replicas, b.OutOfISR, session.KnownSize(b.SizeBytes), free, b.Hold,
					directoryCount(b), session.OrEmpty(b.Connections), strings.Join(b.Listeners, " "))
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, session.WithoutEmpty(table, "size", "free", "hold"))
		},
	}
}

// freeText returns for example "1.5 GiB (3%)". The disk's size must be known.
func freeText(d inspect.Disk) string {
	return fmt.Sprintf("%s (%d%%)", human.Bytes(d.FreeBytes), 100*d.FreeBytes/d.TotalBytes)
}

// directoryCount formats the number of online log directories, for example "3 (1 cordoned)".
func directoryCount(b inspect.Broker) string {
	switch {
	case b.Directories == nil:
		return ""
	case len(b.Cordoned) == 0:
		return strconv.Itoa(len(b.Directories))
	}
	return fmt.Sprintf("%d (%d cordoned)", len(b.Directories), len(b.Cordoned))
}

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

func brokerDrain(s *session.Session) *cobra.Command {
	return holdCommand(s, metadatav1.BrokerHold_BROKER_HOLD_DRAINED, &cobra.Command{
		Use: "drain ID", Short: "Move partition leadership away from a broker",
		Long: `Move partition leadership away from a broker. The broker keeps replicating and stays in its ISRs,
but gets no new replicas. It leads a partition only if no other replica can.

The broker stays drained, even after a restart, until you run "skiff broker resume ID". To move its
replicas too, use "skiff broker remove ID". If you have fenced the broker, resume
it first.`,
	})
}

func brokerFence(s *session.Session) *cobra.Command {
	return holdCommand(s, metadatav1.BrokerHold_BROKER_HOLD_FENCED, &cobra.Command{
		Use: "fence ID", Short: "Take a broker out of service without stopping its process",
		Long: `Take a broker out of service. It leaves its ISRs and stops leading partitions. Partitions with no
other in-sync replica go offline.

The broker stays fenced, even after a restart, until you run "skiff broker resume ID".`,
	})
}

func brokerResume(s *session.Session) *cobra.Command {
	return holdCommand(s, metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED, &cobra.Command{
		Use: "resume ID", Short: "Return a drained or fenced broker to service",
		Long: `Return a drained or fenced broker to service. A fenced broker first has to catch up. Leadership
returns at the next automatic rebalance, or at once with "skiff elect --preferred".`,
	})
}

// holdCommand completes a command that sets or clears a broker's hold.
func holdCommand(s *session.Session, hold metadatav1.BrokerHold, cmd *cobra.Command) *cobra.Command {
	dryRun := false
	cmd.Args = session.OneArg
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := session.ParseBroker(args[0])
		if err != nil {
			return err
		}
		return s.Mutate(cmd, dryRun, session.Mutation{Verb: cmd.Name(),
			Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				resp, err := c.HoldBroker(ctx, &controllerv1.HoldBrokerRequest{Context: session.RequestContext("HoldBroker"), BrokerId: id, Hold: hold, ValidateOnly: dryRun})
				if err == nil {
					noteHold(cmd, id, resp)
				}
				return session.Outcome{Items: []session.ItemOutcome{session.Item(fmt.Sprintf("broker %d", id), resp.GetError())}, DryRun: resp.GetDryRun()}, err
			}})
	}
	return session.DryRunFlag(cmd, &dryRun)
}

// noteHold prints a note if draining, fencing or resuming changed nothing, or if the broker still leads partitions.
func noteHold(cmd *cobra.Command, id int32, resp *controllerv1.HoldBrokerResponse) {
	if resp.GetAlready() {
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d is already in that state; nothing was changed\n", id)
	}
	if n := resp.GetRemainingLeaders(); n > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "broker %d still leads %d partitions that have no other in-sync replica; see `skiff broker describe %d`\n", id, n, id)
	}
}

func brokerUnregister(s *session.Session) *cobra.Command {
	var dryRun, keepCertificate bool
	cmd := &cobra.Command{
		Use:   "unregister ID",
		Short: "Delete a stopped broker's registration, and leave its replicas assigned", Args: session.OneArg,
		Long: `Remove a broker's registration. The broker leaves all ISRs and stops leading partitions, but stays
in their replica lists.

The command refuses a running broker. To take a broker out of the cluster for good, use
"skiff broker remove", which moves its replicas first.

With TLS, the command also denies the broker's certificate. Pass --keep-certificate if the broker
will return, for example with an empty disk.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := session.ParseBroker(args[0])
			if err != nil {
				return err
			}
			return s.Mutate(cmd, dryRun, session.Mutation{Verb: "unregister",
				Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
					resp, err := c.UnregisterBroker(ctx, &controllerv1.UnregisterBrokerRequest{
						Context: session.RequestContext("UnregisterBroker"), BrokerId: id,
						ValidateOnly: dryRun, KeepCertificate: keepCertificate,
					})
					out := session.Outcome{Items: []session.ItemOutcome{session.Item(fmt.Sprintf("broker %d", id), resp.GetError())}, DryRun: resp.GetDryRun()}
					if warning := resp.GetWarning(); warning != "" {
						out.Notes = append(out.Notes, "warning: "+human.Printable(warning))
					}
					if name := human.Printable(resp.GetDenied()); name != "" && !dryRun {
						out.Notes = append(out.Notes,
							fmt.Sprintf("the certificates of %[1]s are denied; `skiff pki allow %[1]s` undoes that", name))
					}
					return out, err
				}})
		},
	}
	cmd.Flags().BoolVar(&keepCertificate, "keep-certificate", false,
		"do not deny the broker's certificate, so that it can register again")
	return session.DryRunFlag(cmd, &dryRun)
}
