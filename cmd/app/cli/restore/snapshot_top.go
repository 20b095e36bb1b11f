package restore

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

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
				u := objectUsage{Object: o.Object, Bytes: o.Bytes, Share: fmt.Sprintf("%.1f%%", 100*float64(o.Bytes)/float64(info.Bytes)), Partitions: o.Partitions, Records: o.Records}
				list = append(list, u)
				table.Add(u.Object, u.Bytes, u.Share, u.Partitions, u.Records)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 10, "number of objects to list")
	return cmd
}
