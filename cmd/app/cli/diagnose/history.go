package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// HistoryCommand returns `skiff history`.
func HistoryCommand() *cobra.Command {
	var since, until session.Moment
	newest, by := int32(100), ""
	cmd := &cobra.Command{
		Use:   "history [TOPIC[-PARTITION] | broker ID]",
		Short: "Show metadata changes with their time and reason",
		Long: `Show metadata changes, oldest first. An argument limits the output to one topic, one partition, or
one broker and its partitions.

If many partitions of a topic changed at once, the table summarises them in one line. To see each
one, name the topic or use -o json.

--since and --until accept a metadata offset, a time (RFC 3339), or a duration (15m means 15 minutes
ago).`,
		Example: "  skiff history\n  skiff history orders-3 --since 1h\n  skiff history broker 2 -o json\n  skiff history --by User:alice",
		Args: func(_ *cobra.Command, args []string) error {
			_, err := historyRequest(args, "", "")
			return err
		},
	}
	s := session.New(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req, err := historyRequest(args, since, until)
		if err != nil {
			return err
		}
		req.Newest, req.Principal = newest, by
		ctx, cancel := s.WithTimeout(cmd)
		defer cancel()
		history, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[inspect.History], error) { return c.History(ctx, req) })
		for _, note := range history.Notes {
			fmt.Fprintln(s.Stderr, note)
		}
		if err != nil {
			return err
		}
		return output.Print(cmd.OutOrStdout(), s.Format, history.Changes, historyTable(history.Events, history.Topic))
	}
	cmd.Flags().Var(&since, "since", "start at this `MOMENT`: a metadata offset, a time, or a duration such as 15m")
	cmd.Flags().Var(&until, "until", "stop at this `MOMENT`: a metadata offset, a time, or a duration such as 15m")
	cmd.Flags().StringVar(&by, "by", "", "show only the changes that this `PRINCIPAL` requested, for example User:alice")
	cmd.Flags().Int32Var(&newest, "newest", newest, "show only this many of the newest events")
	return cmd
}

// historyRequest builds a request from the arguments, --since and --until.
func historyRequest(args []string, since, until session.Moment) (*quorumv1.HistoryRequest, error) {
	req := &quorumv1.HistoryRequest{}
	if err := setRange(req, since, until, time.Now()); err != nil {
		return nil, err
	}
	switch {
	case len(args) > 2:
		return nil, exit.Usage("specify one topic, partition or broker",
			"want TOPIC, TOPIC-PARTITION or broker ID, got %q", args)
	case len(args) == 2 && args[0] == "broker":
		id, err := session.ParseBroker(args[1])
		if err != nil {
			return nil, err
		}
		req.BrokerId = &id
	case len(args) == 2:
		return nil, exit.Usage("for a topic or a partition, pass only its name: "+args[1],
			"want TOPIC, TOPIC-PARTITION or broker ID, got %q", args)
	case len(args) == 1:
		topic, partition, err := session.ParseSubject(args[0])
		if err != nil {
			return nil, err
		}
		req.Topic, req.PartitionId = topic, partition
	}
	return req, nil
}

// setRange parses --since and --until into the request.
func setRange(req *quorumv1.HistoryRequest, since, until session.Moment, now time.Time) (err error) {
	if since != "" {
		if req.From, err = inspect.ParseMoment(string(since), now); err != nil {
			return err
		}
	}
	if until != "" {
		if req.Until, err = inspect.ParseMoment(string(until), now); err != nil {
			return err
		}
	}
	from, last := req.GetFrom(), req.GetUntil()
	if from == nil || last == nil || inspect.IsOffset(from) != inspect.IsOffset(last) {
		return nil
	}
	if from.GetMetadataOffset() > last.GetMetadataOffset() || from.GetTimeMs() > last.GetTimeMs() {
		return exit.Usage("swap the two values", "--since %s is after --until %s", since, until)
	}
	return nil
}

// collapseMin is the number of partition changes of one topic and event from which the table shows a single row.
const collapseMin = 4

// historyTable collapses the partitions of all topics except the requested one, because they would bury
// a broker's own events.
func historyTable(events []*quorumv1.HistoryEvent, topic string) output.Rows {
	table := output.Rows{Head: []string{"time", "offset", "epoch", "change"}, Wide: []string{"epoch"}}
	for _, e := range events {
		for rest := inspect.ChangesOf(e); len(rest) > 0; {
			l, n := collapse(rest, topic)
			table.Add(l.Time, l.MetadataOffset, l.ControllerEpoch, l.Change)
			rest = rest[n:]
		}
		addEventNotes(&table, e)
	}
	return table
}

// addEventNotes adds the reason and the request below the changes of an event. As columns they would be repeated for
// every change, and make the table several screens wide.
func addEventNotes(table *output.Rows, e *quorumv1.HistoryEvent) {
	note := func(text string) { table.Lines = append(table.Lines, []string{"", "", "", "  " + text}) }
	if n := e.GetChangesLeftOut(); n > 0 {
		note(fmt.Sprintf("and %d more changes", n))
	}
	if len(e.GetChanges()) == 0 {
		return
	}
	if reason := e.GetReason().GetText(); reason != "" {
		note("reason: " + reason)
	}
	if request := strings.TrimSpace(e.GetCause().GetRequestKind() + " " + e.GetCause().GetClientAddress()); request != "" {
		if principal := e.GetCause().GetPrincipal(); strings.Contains(principal, ":") { // automatic changes have no Type:name
			request += " by " + principal
		}
		note("request: " + request)
	}
}

// collapse merges the leading lines that concern partitions of one topic. It also returns how many lines it consumed.
func collapse(lines []inspect.Change, topic string) (inspect.Change, int) {
	first := lines[0]
	of, _, _ := inspect.CutPartition(first.Subject)
	if first.Kind != "partition" || of == topic {
		return first, 1
	}
	n := slices.IndexFunc(lines, func(l inspect.Change) bool {
		its, _, _ := inspect.CutPartition(l.Subject)
		return l.Kind != "partition" || its != of
	})
	if n < 0 {
		n = len(lines)
	}
	if n < collapseMin {
		return first, 1
	}
	first.Change = fmt.Sprintf("%d partitions of %s, the first: %s", n, of, first.Change)
	return first, n
}
