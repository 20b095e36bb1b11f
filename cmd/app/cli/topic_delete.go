package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func topicDelete(s *Session) *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "delete NAME...", Short: "Delete topics and all their records", Args: atLeastOneArg,
		RunE: func(cmd *cobra.Command, names []string) error {
			if dryRun {
				return dryRunDelete(s, cmd, names)
			}
			if err := s.checkProfile(); err != nil { // the profile must appear before the question
				return err
			}
			if !yes {
				if err := confirm(cmd, fmt.Sprintf("delete %s with all records?", strings.Join(names, ", "))); err != nil {
					return err
				}
			}
			return s.withAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				results, err := admin.DeleteTopics(ctx, names...)
				if err != nil {
					return err
				}
				deleted := []string{}
				var failed failures
				table := output.Rows{Head: []string{"deleted"}}
				for _, a := range results.Sorted() {
					if a.Err != nil {
						failed.add(a.Topic, a.Err, a.ErrMessage)
						continue
					}
					deleted = append(deleted, a.Topic)
					table.Add(a.Topic)
				}
				return failed.report(cmd.OutOrStdout(), s.format, deleted, table)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return dryRunFlag(cmd, &dryRun)
}

// dryRunDelete sends the dry run directly to the controller, because Kafka's DeleteTopics has no validate-only mode.
func dryRunDelete(s *Session, cmd *cobra.Command, names []string) error {
	return s.mutate(cmd, true, mutation{verb: "delete topics", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
		req := &controllerv1.DeleteTopicsRequest{Context: requestContext("DeleteTopics"), ValidateOnly: dryRun}
		for _, name := range names {
			req.Topics = append(req.Topics, &controllerv1.DeletableTopic{Name: name})
		}
		resp, err := c.DeleteTopics(ctx, req)
		var out outcome
		for _, t := range resp.GetTopics() {
			out.items = append(out.items, item(fmt.Sprintf("topic %s", t.GetName()), t.GetError()))
		}
		out.dryRun = resp.GetDryRun()
		return out, err
	}})
}
