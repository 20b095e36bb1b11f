package remote

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// subject is one value of an object. key is that of a [plan.Change].
type subject struct{ object, key string }

// findAuthors looks up each difference in the newest events of the history. That has no quotas, and brokers do not
// serve it.
func (r *Remote) findAuthors(ctx context.Context, p *plan.Plan) {
	if !r.Cluster.HasQuorum() || len(p.Steps)+len(p.Skipped) == 0 {
		return
	}
	ctx, cancel := r.timed(ctx)
	defer cancel()
	events, err := r.Cluster.Events(ctx, inspect.UpTo(r.image, &quorumv1.HistoryRequest{}))
	if err != nil {
		r.Warn(fmt.Sprint("cannot read who made the changes: ", err))
	}
	authors := map[subject]*plan.Author{} // a difference without an author comes from the file
	for _, e := range events.List {
		author := &plan.Author{
			Principal: cmp.Or(e.GetCause().GetPrincipal(), "the controller"), Address: e.GetCause().GetClientAddress(),
			Time: inspect.TimeText(e.GetTimeMs()), MetadataOffset: e.GetMetadataOffset(),
		}
		for _, c := range e.GetChanges() {
			for _, s := range subjectsOf(e, c) {
				authors[s] = author
			}
		}
	}
	steps := slices.Clone(p.Steps)
	for _, s := range p.Skipped {
		steps = append(steps, s.Step)
	}
	for _, s := range steps {
		for _, c := range s.Changes {
			if s.Action != plan.Create || c.Key == plan.KeyState {
				c.Author = authors[subject{s.Object.String(), c.Key}]
			}
		}
	}
}

// subjectsOf returns the values that a change has set or removed.
func subjectsOf(e *quorumv1.HistoryEvent, c *quorumv1.HistoryChange) (subjects []subject) {
	topic, _, _ := inspect.CutPartition(c.GetSubject())
	switch kind := c.GetKind(); {
	case kind == "acl":
		return []subject{{cmp.Or(c.GetAfter(), c.GetBefore()), plan.KeyState}}
	case kind == "credential":
		return []subject{{c.GetSubject(), plan.KeyState}}
	case kind == "topic":
		return []subject{{fsm.TopicResource(c.GetSubject()).String(), plan.KeyState}}
	case kind == "partition" && c.GetBefore() == "":
		return []subject{{fsm.TopicResource(topic).String(), plan.KeyPartitions}}
	case kind == "partition" && e.GetReason().GetCode() == "reassignment_started":
		return []subject{{fsm.TopicResource(topic).String(), plan.KeyReplicationFactor}}
	case kind == "config": // both sides list all configs, as key=value
		before, after := strings.Fields(c.GetBefore()), strings.Fields(c.GetAfter())
		for _, word := range slices.Concat(without(before, after...), without(after, before...)) {
			key, _, _ := strings.Cut(word, "=")
			subjects = append(subjects, subject{c.GetSubject(), key})
		}
	}
	return subjects
}
