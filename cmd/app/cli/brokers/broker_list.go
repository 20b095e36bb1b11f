package brokers

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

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
				table.Add(b.ID, b.State, session.OrEmpty(b.Epoch), b.Rack, b.Led, b.Replicas, b.OutOfISR, session.KnownSize(b.SizeBytes), free, b.Hold,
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
