package data

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

func groupDelete(s *session.Session) *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "delete GROUP...", Short: "Delete inactive groups and their committed offsets", Args: session.AtLeastOneArg,
		RunE: func(cmd *cobra.Command, names []string) error {
			if !yes && !dryRun {
				if err := session.Confirm(cmd, fmt.Sprintf("delete %s with all committed offsets?", strings.Join(names, ", "))); err != nil {
					return err
				}
			}
			return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				deleted := []string{}
				var failed session.Failures
				table := output.Rows{Head: []string{"deleted"}}
				if dryRun {
					table.Head = []string{"would be deleted"}
				}
				for _, name := range names {
					if err := deleteGroup(ctx, admin, name, dryRun); err != nil {
						failed.Add(name, err, "")
						continue
					}
					deleted = append(deleted, name)
					table.Add(name)
				}
				if dryRun {
					fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
				}
				return failed.Report(cmd.OutOrStdout(), s.Format, deleted, table)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &dryRun)
}

// deleteGroup deletes a group. A dry run only checks that the group exists and is empty.
func deleteGroup(ctx context.Context, admin *inspect.Admin, name string, dryRun bool) error {
	if err := checkEmpty(ctx, admin, name); err != nil || dryRun {
		return err
	}
	return admin.RetryDial(ctx, func() error {
		resp, err := admin.DeleteGroup(ctx, name)
		return cmp.Or(err, resp.Err)
	})
}
