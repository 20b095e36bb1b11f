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

// subject names an object in the history. part selects its configs, or a change of a topic's partitions.
type subject struct{ name, part string }

// partConfigs is the kind of a change of configs in the history.
const partConfigs = "config"

// mention is one change in the history.
type mention struct {
	event  *quorumv1.HistoryEvent
	change *quorumv1.HistoryChange
}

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
	mentions := map[subject][]mention{}
	for _, e := range slices.Backward(events.List) {
		for _, c := range e.GetChanges() {
			mentions[subjectOf(e, c)] = append(mentions[subjectOf(e, c)], mention{e, c})
		}
	}
	for _, s := range p.Steps {
		for _, c := range s.Changes {
			if s.Action != plan.Create || c.Key == plan.KeyState {
				c.Author = authorOf(mentions, s, c)
			}
		}
	}
	for i, skipped := range p.Skipped {
		p.Skipped[i].Author = authorOf(mentions, skipped.Step, skipped.Step.Changes[0])
	}
}

func subjectOf(e *quorumv1.HistoryEvent, c *quorumv1.HistoryChange) subject {
	topic, _, _ := inspect.CutPartition(c.GetSubject())
	switch kind := c.GetKind(); {
	case kind == partConfigs:
		return subject{c.GetSubject(), kind}
	case kind == "acl":
		return subject{cmp.Or(c.GetAfter(), c.GetBefore()), plan.KeyState}
	case kind == "credential":
		return subject{c.GetSubject(), plan.KeyState}
	case kind == "topic":
		return subject{fsm.TopicResource(c.GetSubject()).String(), plan.KeyState}
	case kind == "partition" && c.GetBefore() == "":
		return subject{fsm.TopicResource(topic).String(), plan.KeyPartitions}
	case kind == "partition" && e.GetReason().GetCode() == "reassignment_started":
		return subject{fsm.TopicResource(topic).String(), plan.KeyReplicationFactor}
	}
	return subject{}
}

// authorOf returns the last change of the value. If there is none, the difference comes from the file.
func authorOf(mentions map[subject][]mention, s *plan.Step, c *plan.Change) *plan.Author {
	key := subject{s.Object.String(), c.Key}
	if _, isConfig := s.Object.(fsm.ConfigResource); isConfig && s.Action == plan.Configure {
		key.part = partConfigs
	} else if _, isQuota := s.Object.(fsm.QuotaEntity); isQuota {
		return nil
	}
	for _, m := range mentions[key] {
		if key.part != partConfigs || valueIn(m.change.GetBefore(), c.Key) != valueIn(m.change.GetAfter(), c.Key) {
			return &plan.Author{
				Principal: cmp.Or(m.event.GetCause().GetPrincipal(), "the controller"),
				Address:   m.event.GetCause().GetClientAddress(),
				Time:      inspect.TimeText(m.event.GetTimeMs()), MetadataOffset: m.event.GetMetadataOffset(),
			}
		}
	}
	return nil
}

// valueIn returns the word "key=value" from the list of configs in the history, or "".
func valueIn(configs, key string) string {
	for word := range strings.FieldsSeq(configs) {
		if strings.HasPrefix(word, key+"=") {
			return word
		}
	}
	return ""
}
