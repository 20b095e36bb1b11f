package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// historyLine is one change in the output of history.
type historyLine struct {
	Time            string `json:"time"`
	MetadataOffset  int64  `json:"metadata_offset"`
	ControllerEpoch int64  `json:"controller_epoch"`
	Kind            string `json:"kind"`
	Subject         string `json:"subject"`
	Change          string `json:"change"`
	Before          string `json:"before"`
	After           string `json:"after"`
	ReasonCode      string `json:"reason_code"`
	Reason          string `json:"reason"`
	Principal       string `json:"principal"`
	ClientAddress   string `json:"client_address"`
	Request         string `json:"request"`
}

func historyCommand() *cobra.Command {
	var since, until moment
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
	f := addFinder(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req, err := historyRequest(args, since, until)
		if err != nil {
			return err
		}
		req.Newest, req.Principal = newest, by
		ctx, cancel := f.withTimeout(cmd)
		defer cancel()
		if err := f.findPartition(ctx, req); err != nil {
			return err
		}
		result, err := f.history(ctx, req)
		if err != nil {
			return err
		}
		return f.printHistory(cmd, req, result)
	}
	cmd.Flags().Var(&since, "since", "start at this `MOMENT`: a metadata offset, a time, or a duration such as 15m")
	cmd.Flags().Var(&until, "until", "stop at this `MOMENT`: a metadata offset, a time, or a duration such as 15m")
	cmd.Flags().StringVar(&by, "by", "", "show only the changes that this `PRINCIPAL` requested, for example User:alice")
	cmd.Flags().Int32Var(&newest, "newest", newest, "show only this many of the newest events")
	return cmd
}

// printHistory prints the events, and notes about the events that are missing.
func (f *finder) printHistory(cmd *cobra.Command, req *quorumv1.HistoryRequest, result historyResult) error {
	if by := req.GetPrincipal(); by != "" { // an older quorum node ignores this filter
		result.events = slices.DeleteFunc(result.events, func(e *quorumv1.HistoryEvent) bool { return e.GetCause().GetPrincipal() != by })
	}
	for _, g := range result.gaps {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: node %d has no events from metadata offset %d to %d: %s\n", result.end.GetNodeId(), g.GetFrom(), g.GetNext()-1, g.GetReason())
	}
	if first := result.end.GetFirstMetadataOffset(); result.beginsLate(req) {
		fmt.Fprintf(cmd.ErrOrStderr(), "the history of node %d starts at metadata offset %d\n", result.end.GetNodeId(), first)
	}
	if n := result.end.GetLeftOut(); n > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "%d older events are not shown; raise --newest or use --until\n", n)
	}
	note, err := explainEmpty(req, result)
	if err != nil {
		return err
	}
	if note != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	}
	lines, table := historyLines(result.events, req.GetTopic())
	return output.Print(cmd.OutOrStdout(), f.format, lines, table)
}

// historyRequest builds a request from the arguments, --since and --until.
func historyRequest(args []string, since, until moment) (*quorumv1.HistoryRequest, error) {
	req := &quorumv1.HistoryRequest{}
	if err := setRange(req, since, until, time.Now()); err != nil {
		return nil, err
	}
	switch {
	case len(args) > 2:
		return nil, exit.Usage("specify one topic, partition or broker", "want TOPIC, TOPIC-PARTITION or broker ID, got %q", args)
	case len(args) == 2 && args[0] == "broker":
		id, err := parseBroker(args[1])
		if err != nil {
			return nil, err
		}
		req.BrokerId = &id
	case len(args) == 2:
		return nil, exit.Usage("for a topic, pass only its name: "+args[1], "want TOPIC, TOPIC-PARTITION or broker ID, got %q", args)
	case len(args) == 1:
		topic, partition, err := parseSubject(args[0])
		if err != nil {
			return nil, err
		}
		req.Topic, req.PartitionId = topic, partition
	}
	return req, nil
}

// findPartition resolves a name such as orders-0 to a partition, unless a topic has exactly that name.
func (f *finder) findPartition(ctx context.Context, req *quorumv1.HistoryRequest) error {
	if _, _, may := cutPartition(req.GetTopic()); !may || req.PartitionId != nil {
		return nil
	}
	img, err := f.publicImageIn(ctx)
	if err == nil {
		req.Topic, req.PartitionId = partitionOf(req.GetTopic(), topicIn(img))
	}
	return err
}

// setRange parses --since and --until into the request.
func setRange(req *quorumv1.HistoryRequest, since, until moment, now time.Time) (err error) {
	if since != "" {
		if req.From, err = parseMoment(string(since), now); err != nil {
			return err
		}
	}
	if until != "" {
		if req.Until, err = parseMoment(string(until), now); err != nil {
			return err
		}
	}
	from, last := req.GetFrom(), req.GetUntil()
	if from == nil || last == nil || isOffset(from) != isOffset(last) {
		return nil
	}
	if from.GetMetadataOffset() > last.GetMetadataOffset() || from.GetTimeMs() > last.GetTimeMs() {
		return exit.Usage("swap the two values", "--since %s is after --until %s", since, until)
	}
	return nil
}

// collapseMin is the number of partition changes of one topic and event from which the table shows a single row.
const collapseMin = 4

// historyLines returns every change, and a table. The table collapses the partitions of all topics except the requested
// one, because they would bury a broker's own events.
func historyLines(events []*quorumv1.HistoryEvent, topic string) ([]historyLine, output.Rows) {
	lines := []historyLine{}
	table := output.Rows{Head: []string{"time", "offset", "epoch", "change"}}
	for _, e := range events {
		start := len(lines)
		for _, c := range e.GetChanges() {
			lines = append(lines, historyLine{
				Time: timeText(e.GetTimeMs()), MetadataOffset: e.GetMetadataOffset(),
				ControllerEpoch: e.GetControllerEpoch(), Kind: c.GetKind(), Subject: c.GetSubject(), Change: c.GetText(), Before: c.GetBefore(), After: c.GetAfter(),
				ReasonCode: e.GetReason().GetCode(), Reason: e.GetReason().GetText(),
				Principal: e.GetCause().GetPrincipal(), ClientAddress: e.GetCause().GetClientAddress(), Request: e.GetCause().GetRequestKind(),
			})
		}
		for rest := lines[start:]; len(rest) > 0; {
			l, n := collapse(rest, topic)
			table.Add(l.Time, l.MetadataOffset, l.ControllerEpoch, l.Change)
			rest = rest[n:]
		}
		addEventNotes(&table, e)
	}
	return lines, table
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
func collapse(lines []historyLine, topic string) (historyLine, int) {
	first := lines[0]
	of, _, _ := cutPartition(first.Subject)
	if first.Kind != "partition" || of == topic {
		return first, 1
	}
	n := slices.IndexFunc(lines, func(l historyLine) bool {
		its, _, _ := cutPartition(l.Subject)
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

// historyResult is one quorum node's response to a history request.
type historyResult struct {
	events []*quorumv1.HistoryEvent
	gaps   []*quorumv1.HistoryGap
	end    *quorumv1.HistoryEnd
}

// missing returns the number of metadata offsets in the gaps.
func (t historyResult) missing() int64 {
	n := int64(0)
	for _, g := range t.gaps {
		n += g.GetNext() - g.GetFrom()
	}
	return n
}

// beginsLate reports whether the node's history starts after the start of the requested range.
func (t historyResult) beginsLate(req *quorumv1.HistoryRequest) bool {
	first, from := t.end.GetFirstMetadataOffset(), req.GetFrom()
	if first <= 1 || t.end.GetFromMetadataOffset() > first || t.end.GetLeftOut() > 0 {
		return false
	}
	return from == nil || !isOffset(from) || from.GetMetadataOffset() < first
}

// errHistoryGaps makes tryNodes continue with the next node, which may have the missing events.
var errHistoryGaps = errors.New("the history has gaps in the requested range")

// history returns the first complete response of a quorum node, or else the response with the smallest gaps.
func (f *finder) history(ctx context.Context, req *quorumv1.HistoryRequest) (historyResult, error) {
	var best *historyResult
	err := f.tryNodes(ctx, "history", func(c *client.Client, address string) error {
		t := historyResult{}
		var err error
		t.end, err = c.History(ctx, address, req, func(part *quorumv1.HistoryResponse) error {
			if e := part.GetEvent(); e != nil {
				t.events = append(t.events, e)
			} else if g := part.GetGap(); g != nil {
				t.gaps = append(t.gaps, g)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if best == nil || t.missing() < best.missing() {
			best = &t
		}
		if len(t.gaps) > 0 {
			return errHistoryGaps
		}
		return nil
	})
	if best != nil {
		return *best, nil
	}
	return historyResult{}, err
}

// explainEmpty returns a note for a result without events. It returns an error if the subject or offset never existed.
func explainEmpty(req *quorumv1.HistoryRequest, t historyResult) (string, error) {
	end := t.end
	if from := req.GetFrom(); isOffset(from) && from.GetMetadataOffset() >= end.GetNextMetadataOffset() && len(t.events) == 0 {
		return "", exit.Failed(fmt.Sprintf("pass --since %d or less", end.GetNextMetadataOffset()-1),
			"metadata offset %d does not exist yet: the newest is %d (%s)", from.GetMetadataOffset(), end.GetNextMetadataOffset()-1, timeText(end.GetNextTimeMs()))
	}
	searched := fmt.Sprintf("between metadata offsets %d and %d (%s to %s)", end.GetFromMetadataOffset(), end.GetNextMetadataOffset()-1,
		timeText(end.GetFromTimeMs()), timeText(end.GetNextTimeMs()))
	if end.GetFromMetadataOffset() >= end.GetNextMetadataOffset() {
		searched = fmt.Sprintf("in that range; the newest metadata offset is %d (%s)", end.GetNextMetadataOffset()-1, timeText(end.GetNextTimeMs()))
	}
	switch {
	case !end.GetKnown() && len(t.events) == 0:
		return "", exit.Failed("check the name with `skiff topic list` or `skiff broker list`; `skiff history` without arguments shows all changes",
			"%s not found %s", subjectOf(req), searched)
	case len(t.events) == 0 && req.GetPrincipal() != "":
		return fmt.Sprintf("no changes to %s by %s %s", subjectOf(req), req.GetPrincipal(), searched), nil
	case len(t.events) == 0:
		return fmt.Sprintf("no changes to %s %s", subjectOf(req), searched), nil
	}
	return "", nil
}

// subjectOf describes the subject of a request, for example "broker 2".
func subjectOf(req *quorumv1.HistoryRequest) string {
	switch {
	case req.BrokerId != nil:
		return fmt.Sprintf("broker %d", req.GetBrokerId())
	case req.PartitionId != nil:
		return "partition " + partitionText(req.GetTopic(), req.GetPartitionId())
	case req.GetTopic() != "":
		return "topic " + req.GetTopic()
	}
	return "the metadata"
}

// tryNodes calls send for each reachable quorum node until it succeeds, starting with the active controller.
func (f *finder) tryNodes(ctx context.Context, what string, send func(c *client.Client, address string) error) error {
	c, controllers, err := f.quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	status := fetchQuorumStatus(ctx, c, controllers)
	if i := slices.IndexFunc(status.Nodes, func(n nodeStatus) bool { return client.IsDenial(n.result.err) }); i >= 0 && status.reference() == nil {
		return quorumError(what, status.Nodes[i].result.err)
	}
	var faults error
	for _, wantActive := range []bool{true, false} {
		for _, n := range status.Nodes {
			if n.Active != wantActive || n.silent() {
				continue
			}
			err := send(c, n.Address)
			if err == nil {
				return nil
			}
			if client.IsDenial(err) {
				return quorumError(what, err)
			}
			faults = errors.Join(faults, err)
		}
	}
	if faults == nil {
		var reasons []string
		for _, n := range status.Nodes {
			reasons = append(reasons, n.Address+": "+n.Trouble)
		}
		return exit.Failed("check the nodes with `skiff quorum status`", "no answer from the quorum at %s", strings.Join(reasons, "; "))
	}
	return quorumError(what, faults)
}
