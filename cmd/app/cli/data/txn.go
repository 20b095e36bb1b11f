package data

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// TxnCommand shows and repairs transactions over the Kafka protocol.
func TxnCommand() *cobra.Command {
	cmd := session.ParentCommand("txn", "List and describe transactions, and end hanging ones")
	s := session.New(cmd)
	cmd.AddCommand(txnList(s), txnDescribe(s), txnHanging(s), txnResolve(s, false), txnResolve(s, true))
	return cmd
}

func txnList(s *session.Session) *cobra.Command {
	var states []string
	cmd := &cobra.Command{
		Use: "list", Short: "List transactional ids", Args: session.NoArgs,
		Example: "  skiff txn list --state Ongoing",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			list, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]txn.ListedTransaction], error) {
				return txn.List(ctx, c, states)
			})
			if err != nil {
				return err
			}
			table := output.Rows{Head: []string{"transactional id", "state", "producer id", "coordinator"}}
			for _, t := range list {
				table.Add(t.TransactionalID, t.State, t.ProducerID, t.Coordinator)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
	cmd.Flags().StringSliceVar(&states, "state", nil,
		"list only ids in these `STATES`, in any case: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort or Blocked")
	return cmd
}

func txnDescribe(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "describe ID...", Short: "Show the producer, state and partitions of transactional ids",
		Args:    session.AtLeastOneArg,
		Example: "  skiff txn describe billing-1",
		RunE: func(cmd *cobra.Command, ids []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			all, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]txn.Transaction], error) {
				return txn.Describe(ctx, c, nil, ids)
			})
			if err != nil {
				return err
			}
			var failed session.Failures
			list := []txn.Transaction{}
			table := output.Rows{
				Head: []string{"transactional id", "state", "producer id", "epoch", "timeout", "started", "coordinator", "partitions"},
				Wide: []string{"producer id", "epoch", "coordinator"},
			}
			for _, t := range all {
				if t.Err != nil {
					failed.Add(t.TransactionalID, t.Err, "")
					continue
				}
				list = append(list, t)
				started := "-"
				if t.StartMs != nil {
					started = timestampText(*t.StartMs)
				}
				table.Add(t.TransactionalID, t.State, t.ProducerID, t.ProducerEpoch, t.Timeout(), started,
					t.Coordinator, strings.Join(t.Partitions, " "))
			}
			return failed.Report(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
}

func timestampText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func txnHanging(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "hanging [TOPIC...]", Short: "Find transactions that no coordinator will end", Args: session.NonEmptyArgs,
		Long: `Find transactions that are open in a partition, although their coordinator does not have them. Consumers with
read_committed and compaction stop at their first record. That happens only after records were lost, or after an undelete.

The command searches all topics by default. It needs Read on them, and Describe on __transaction_state and on all
transactional ids.`,
		Example: "  skiff txn hanging\n  skiff txn hanging orders __consumer_offsets",
		RunE: func(cmd *cobra.Command, topics []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			list, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]txn.OpenTransaction], error) {
				return txn.Hanging(ctx, c, topics)
			})
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, openTransactionTable("partition", list...))
		},
	}
}

// openTransactionTable names the first column after what happens to the transactions.
func openTransactionTable(first string, list ...txn.OpenTransaction) output.Rows {
	table := output.Rows{
		Head: []string{first, "start offset", "producer id", "epoch", "last write", "transactional id", "coordinator has"},
		Wide: []string{"epoch", "last write"}, Spill: []string{"transactional id"},
	}
	for _, t := range list {
		id, state := "-", "-"
		if t.Owner != nil {
			id, state = t.Owner.TransactionalID, fmt.Sprintf("%s, epoch %d", t.Owner.State, t.Owner.ProducerEpoch)
		}
		table.Add(t.PartitionName(), t.StartOffset, t.ProducerID, t.ProducerEpoch, timestampText(t.LastWriteMs), id, state)
	}
	return table
}

// txnResolve returns `txn commit` or `txn abort`.
func txnResolve(s *session.Session, commit bool) *cobra.Command {
	verb, title, done, effect := "abort", "Abort", "aborted", "Consumers with read_committed then skip its records."
	if commit {
		verb, title, done, effect = "commit", "Commit", "committed", "Consumers with read_committed then read its records."
	}
	how, yes := txn.Resolution{Commit: commit}, false
	cmd := &cobra.Command{
		Use:   verb + " TOPIC-PARTITION --start-offset OFFSET",
		Short: title + " a hanging transaction in one partition", Args: session.OneArg,
		Long: title + " a hanging transaction in one partition. " + effect + ` This cannot be undone.
Stop its producer first, and choose the outcome that the transaction has in its other partitions.

The command refuses a transaction that a coordinator still has. It needs the rights of ` +
			"`skiff txn hanging`" + `, and Alter
on the cluster.`,
		Example: "  skiff txn " + verb + " orders-0 --start-offset 1200 --dry-run",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if how.Topic, how.Partition, err = session.ParsePartition(args[0]); err != nil {
				return err
			}
			if !cmd.Flags().Changed("start-offset") || how.StartOffset < 0 {
				return exit.Usage("`skiff txn hanging` shows the start offset",
					"%s needs a --start-offset of 0 or more", cmd.CommandPath())
			}
			if !yes && !how.DryRun {
				err := session.Confirm(cmd, fmt.Sprintf("%s the transaction at offset %d of %s?", verb, how.StartOffset, args[0]))
				if err != nil {
					return err
				}
			}
			return resolveTransaction(s, cmd, how, done)
		},
	}
	cmd.Flags().Int64Var(&how.StartOffset, "start-offset", 0,
		"`OFFSET` of the transaction's first record in the partition (required)")
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &how.DryRun)
}

func resolveTransaction(s *session.Session, cmd *cobra.Command, how txn.Resolution, done string) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	t, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[txn.OpenTransaction], error) {
		return txn.Resolve(ctx, c, how)
	})
	if err != nil {
		return err
	}
	if how.DryRun {
		done = "would be " + done
		fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
	}
	return output.Print(cmd.OutOrStdout(), s.Format, t, openTransactionTable(done+" in", t))
}
