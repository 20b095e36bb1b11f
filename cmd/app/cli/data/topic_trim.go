package data

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// trimmed is one partition in the output of trim. Before and After are its start offsets.
type trimmed struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    int64  `json:"before"`
	After     int64  `json:"after"`
}

// trim is a request to delete the oldest records of a topic.
type trim struct {
	topic, before string
	partitions    []int32
	yes, dryRun   bool
	// id is set by planTrim.
	id [16]byte
}

func topicTrim(s *session.Session) *cobra.Command {
	var t trim
	cmd := &cobra.Command{
		Use: "trim NAME --before OFFSET|TIME", Short: "Delete the oldest records of a topic", Args: session.OneArg,
		Long: `Delete the records before an offset or a time. This cannot be undone.

--before takes an offset (1200), a time (2026-01-31T15:04:05Z), a duration (24h means 24 hours ago),
a distance from the end (-1000 keeps the last 1000 offsets), or end. An offset needs --partition
if the topic has several partitions.

The command warns about groups that have not read the records yet. It sees only the groups that you
may describe.`,
		Example: "  skiff topic trim orders --before 24h --dry-run\n  skiff topic trim orders --partition 3 --before 1200",
		RunE: func(cmd *cobra.Command, args []string) error {
			t.topic = args[0]
			spans, err := planTrim(s, cmd, &t)
			if err != nil {
				return err
			}
			var offsets int64
			for _, span := range spans {
				offsets += span.To - span.From
			}
			if offsets > 0 && !t.yes && !t.dryRun {
				err := session.Confirm(cmd, fmt.Sprintf("delete the records at %d offsets of %s?", offsets, t.topic))
				if err != nil {
					return err
				}
			}
			return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				return trimPartitions(ctx, s, cmd, admin, t, spans)
			})
		},
	}
	cmd.Flags().StringVar(&t.before, "before", "",
		"delete the records before `POSITION`: an offset, a time, a duration, -N or end")
	cmd.Flags().Int32SliceVarP(&t.partitions, "partition", "p", nil, "trim only the partitions `N,...`")
	cmd.Flags().BoolVar(&t.yes, "yes", false,
		"skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &t.dryRun)
}

// planTrim returns the offsets to delete, and prints the warnings. Records that arrive during the prompt are kept.
func planTrim(s *session.Session, cmd *cobra.Command, t *trim) (spans []records.Span, _ error) {
	if t.before == "" {
		return nil, exit.Usage("pass --before with an offset or a time", "missing --before")
	}
	now := time.Now()
	at, err := records.ParsePosition(t.before, now)
	if err != nil {
		return nil, err
	}
	if at.Kind == records.AtTime && at.Value > now.UnixMilli() {
		return nil, exit.Usage("pass --before end to delete all records",
			"--before %s is in the future: the current time is %s", t.before, human.Time(now))
	}
	err = s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
		topic, err := records.Open(ctx, admin, t.topic)
		if err != nil {
			return err
		}
		t.id = topic.ID
		if at.Kind == records.AtOffset && len(t.partitions) == 0 && topic.Partitions() > 1 {
			return exit.Usage("pass --partition, or a time", "topic %s has %d partitions, and each has its own offsets",
				t.topic, topic.Partitions())
		}
		if spans, err = topic.PlanTrim(ctx, t.partitions, at); err != nil || len(spans) == 0 {
			return err
		}
		for _, warning := range topic.Unread(ctx, spans) {
			fmt.Fprintln(s.Stderr, "warning:", warning)
		}
		return nil
	})
	return spans, err
}

func trimPartitions(ctx context.Context, s *session.Session, cmd *cobra.Command, admin *inspect.Admin, t trim, spans []records.Span) (err error) {
	var deleted kadm.DeleteRecordsResponses
	if len(spans) == 0 {
		fmt.Fprintf(s.Stderr, "topic %s has no records before %s\n", t.topic, t.before)
	} else if t.dryRun {
		fmt.Fprintln(s.Stderr, "nothing was changed")
	} else {
		if err := t.checkSameTopic(ctx, admin); err != nil {
			return err
		}
		offsets := kadm.Offsets{}
		for _, span := range spans {
			offsets.AddOffset(t.topic, span.Partition, span.To, -1)
		}
		deleted, err = admin.DeleteRecords(ctx, offsets)
	}
	done := []trimmed{}
	var failed session.Failures
	table := output.Rows{Head: []string{"topic", "partition", "start before", "start after", "deleted offsets"}}
	for _, span := range spans {
		result, responded := deleted.Lookup(t.topic, span.Partition)
		if !t.dryRun && !responded {
			result.Err = cmp.Or[error](err, kerr.UnknownTopicOrPartition)
		}
		if result.Err != nil {
			failed.Add(session.PartitionText(t.topic, span.Partition), result.Err, "")
			continue
		}
		done = append(done, trimmed{t.topic, span.Partition, span.From, span.To})
		table.Add(t.topic, span.Partition, span.From, span.To, span.To-span.From)
	}
	return failed.Report(cmd.OutOrStdout(), s.Format, done, table)
}

// checkSameTopic is needed because DeleteRecords has only the name, and the prompt can stay open for hours.
func (t trim) checkSameTopic(ctx context.Context, admin *inspect.Admin) error {
	topic, err := records.Open(ctx, admin, t.topic)
	if err == nil && topic.ID != t.id {
		return exit.Failed("nothing was changed; run the command again",
			"topic %s was deleted and created again meanwhile", t.topic)
	}
	return err
}
