package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Change is one change of the metadata.
type Change struct {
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

// ChangesOf returns the changes of one event.
func ChangesOf(e *quorumv1.HistoryEvent) (list []Change) {
	for _, c := range e.GetChanges() {
		list = append(list, Change{
			Time: TimeText(e.GetTimeMs()), MetadataOffset: e.GetMetadataOffset(),
			ControllerEpoch: e.GetControllerEpoch(), Kind: c.GetKind(), Subject: c.GetSubject(),
			Change: c.GetText(), Before: c.GetBefore(), After: c.GetAfter(),
			ReasonCode: e.GetReason().GetCode(), Reason: e.GetReason().GetText(),
			Principal:     e.GetCause().GetPrincipal(),
			ClientAddress: e.GetCause().GetClientAddress(), Request: e.GetCause().GetRequestKind(),
		})
	}
	return list
}

// History holds the changes that match a request, oldest first.
type History struct {
	Changes []Change
	// Events are the same changes, grouped by their entry of the metadata log.
	Events []*quorumv1.HistoryEvent
	// Topic is the requested topic, also if the request named one of its partitions as orders-0.
	Topic string
	// Notes say why there are no older changes, or none at all.
	Notes []string
}

// History returns the changes that match req. A topic such as orders-0 means a partition, unless a topic has that name.
func (c *Cluster) History(ctx context.Context, req *quorumv1.HistoryRequest) (r Result[History], _ error) {
	if _, _, may := CutPartition(req.GetTopic()); may && req.PartitionId == nil {
		img, err := c.ImageAt(ctx, "")
		if r.Warnings = img.Warnings; err != nil {
			return r, err
		}
		req = proto.CloneOf(req)
		req.Topic, req.PartitionId = PartitionOf(req.GetTopic(), TopicIn(img.Value))
	}
	t, err := c.Events(ctx, req)
	if err != nil {
		return r, err
	}
	for _, g := range t.Gaps {
		r.Warnings = append(r.Warnings, fmt.Sprintf("node %d has no events from metadata offset %d to %d: %s",
			t.end.GetNodeId(), g.GetFrom(), g.GetNext()-1, g.GetReason()))
	}
	h := History{Changes: []Change{}, Events: t.List, Topic: req.GetTopic()}
	for _, e := range t.List {
		h.Changes = append(h.Changes, ChangesOf(e)...)
	}
	if t.beginsLate(req) {
		h.Notes = append(h.Notes, fmt.Sprintf("the history of node %d starts at metadata offset %d",
			t.end.GetNodeId(), t.end.GetFirstMetadataOffset()))
	}
	if n := t.end.GetLeftOut(); n > 0 {
		h.Notes = append(h.Notes, fmt.Sprintf("%d older events are not shown; raise --newest or use --until", n))
	}
	note, err := explainEmpty(req, t)
	if note != "" {
		h.Notes = append(h.Notes, note)
	}
	r.Value = h
	return r, err
}

// Events is one quorum node's response to a history request.
type Events struct {
	List []*quorumv1.HistoryEvent
	Gaps []*quorumv1.HistoryGap
	end  *quorumv1.HistoryEnd
}

// missing returns the number of metadata offsets in the gaps.
func (t Events) missing() int64 {
	n := int64(0)
	for _, g := range t.Gaps {
		n += g.GetNext() - g.GetFrom()
	}
	return n
}

// beginsLate reports whether the node's history starts after the start of the requested range.
func (t Events) beginsLate(req *quorumv1.HistoryRequest) bool {
	first, from := t.end.GetFirstMetadataOffset(), req.GetFrom()
	if first <= 1 || t.end.GetFromMetadataOffset() > first || t.end.GetLeftOut() > 0 {
		return false
	}
	return from == nil || !IsOffset(from) || from.GetMetadataOffset() < first
}

// errHistoryGaps makes tryNodes continue with the next node, which may have the missing events.
var errHistoryGaps = errors.New("the history has gaps in the requested range")

// Events returns the first complete response of a quorum node, or else the response with the smallest gaps.
func (c *Cluster) Events(ctx context.Context, req *quorumv1.HistoryRequest) (Events, error) {
	var best *Events
	err := c.tryNodes(ctx, "history", func(address string) error {
		t := Events{}
		var err error
		t.end, err = c.quorum.History(ctx, address, req, func(part *quorumv1.HistoryResponse) error {
			if e := part.GetEvent(); e != nil {
				t.List = append(t.List, e)
			} else if g := part.GetGap(); g != nil {
				t.Gaps = append(t.Gaps, g)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if best == nil || t.missing() < best.missing() {
			best = &t
		}
		if len(t.Gaps) > 0 {
			return errHistoryGaps
		}
		return nil
	})
	if best != nil {
		return *best, nil
	}
	return Events{}, err
}

// explainEmpty returns a note for a result without events. It returns an error if the subject or offset never existed.
func explainEmpty(req *quorumv1.HistoryRequest, t Events) (string, error) {
	end := t.end
	from := req.GetFrom()
	if IsOffset(from) && from.GetMetadataOffset() >= end.GetNextMetadataOffset() && len(t.List) == 0 {
		return "", exit.Failed(fmt.Sprintf("pass --since %d or less", end.GetNextMetadataOffset()-1),
			"metadata offset %d does not exist yet: the newest is %d (%s)",
			from.GetMetadataOffset(), end.GetNextMetadataOffset()-1, TimeText(end.GetNextTimeMs()))
	}
	searched := fmt.Sprintf("between metadata offsets %d and %d (%s to %s)",
		end.GetFromMetadataOffset(), end.GetNextMetadataOffset()-1,
		TimeText(end.GetFromTimeMs()), TimeText(end.GetNextTimeMs()))
	if end.GetFromMetadataOffset() >= end.GetNextMetadataOffset() {
		searched = fmt.Sprintf("in that range; the newest metadata offset is %d (%s)",
			end.GetNextMetadataOffset()-1, TimeText(end.GetNextTimeMs()))
	}
	switch {
	case !end.GetKnown() && len(t.List) == 0:
		return "", exit.Failed("check the name with `skiff topic list` or `skiff broker list`; `skiff history` without arguments shows all changes",
			"%s not found %s", subjectOf(req), searched)
	case len(t.List) == 0 && req.GetPrincipal() != "":
		return fmt.Sprintf("no changes to %s by %s %s", subjectOf(req), req.GetPrincipal(), searched), nil
	case len(t.List) == 0:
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
		return fmt.Sprintf("partition %s-%d", req.GetTopic(), req.GetPartitionId())
	case req.GetTopic() != "":
		return "topic " + req.GetTopic()
	}
	return "the metadata"
}

// tryNodes calls send for each reachable quorum node until it succeeds, starting with the active controller.
func (c *Cluster) tryNodes(ctx context.Context, what string, send func(address string) error) error {
	if err := c.Identify(ctx); err != nil {
		return err
	}
	status := FetchQuorum(ctx, c.quorum, c.cfg.Controllers)
	if !slices.ContainsFunc(status.Nodes, Node.Reachable) {
		return status.whyUnusable(what)
	}
	var faults error
	for _, wantActive := range []bool{true, false} {
		for _, n := range status.Nodes {
			if n.Active != wantActive || n.Silent() {
				continue
			}
			err := send(n.Address)
			if err == nil {
				return nil
			}
			if client.IsDenial(err) {
				return advice.QuorumError(what, err)
			}
			faults = errors.Join(faults, err)
		}
	}
	return advice.QuorumError(what, faults)
}

// whyUnusable says whether the nodes refuse this client or do not answer.
func (s QuorumStatus) whyUnusable(what string) error {
	var reasons []string
	for _, n := range s.Nodes {
		if denial := client.DenialOf(n.Response.Err); denial != nil {
			return advice.QuorumError(what, denial)
		}
		reasons = append(reasons, n.Address+": "+n.Trouble)
	}
	return exit.Failed("check that the nodes run and that this machine can reach them, or pass other addresses with --controllers",
		"%s: no answer from the quorum at %s", what, strings.Join(reasons, "; "))
}

// UpTo limits a history request to the events that the image includes.
func UpTo(img *fsm.Image, req *quorumv1.HistoryRequest) *quorumv1.HistoryRequest {
	req.Until = &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: img.AppliedOffset()}}
	return req
}
