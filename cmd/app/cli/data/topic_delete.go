package data

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func topicDelete(s *session.Session) *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "delete NAME...", Short: "Delete topics and all their records", Args: session.AtLeastOneArg,
		RunE: func(cmd *cobra.Command, names []string) error {
			if dryRun {
				return dryRunDelete(s, cmd, names)
			}
			if err := s.CheckProfile(); err != nil { // the profile must appear before the question
				return err
			}
			if !yes {
				if err := session.Confirm(cmd, fmt.Sprintf("delete %s with all records?", strings.Join(names, ", "))); err != nil {
					return err
				}
			}
			return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				results, err := admin.DeleteTopics(ctx, names...)
				if err != nil {
					return err
				}
				deleted := []string{}
				var failed session.Failures
				table := output.Rows{Head: []string{"deleted"}}
				for _, a := range results.Sorted() {
					if a.Err != nil {
						failed.Add(a.Topic, a.Err, a.ErrMessage)
						continue
					}
					deleted = append(deleted, a.Topic)
					table.Add(a.Topic)
				}
				return failed.Report(cmd.OutOrStdout(), s.Format, deleted, table)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &dryRun)
}

// dryRunDelete sends the dry run directly to the controller, because Kafka's DeleteTopics has no validate-only mode.
func dryRunDelete(s *session.Session, cmd *cobra.Command, names []string) error {
	return s.Mutate(cmd, true, session.Mutation{Verb: "delete topics", Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
		req := &controllerv1.DeleteTopicsRequest{Context: session.RequestContext("DeleteTopics"), ValidateOnly: dryRun}
		for _, name := range names {
			req.Topics = append(req.Topics, &controllerv1.DeletableTopic{Name: name})
		}
		resp, err := c.DeleteTopics(ctx, req)
		var out session.Outcome
		for _, t := range resp.GetTopics() {
			out.Items = append(out.Items, session.Item(fmt.Sprintf("topic %s", t.GetName()), t.GetError()))
		}
		out.DryRun = resp.GetDryRun()
		return out, err
	}})
}
