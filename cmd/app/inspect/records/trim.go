package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// PlanTrim returns the offsets before a position, for each of the named partitions that has any. It fails for an offset
// beyond the end, because a mistyped offset must not select all records.
func (t *Topic) PlanTrim(ctx context.Context, named []int32, at Position) ([]Span, error) {
	partitions, err := t.Select(named)
	if err != nil {
		return nil, err
	}
	if err := t.checkDeletable(ctx); err != nil {
		return nil, err
	}
	spans, err := t.Extents(ctx, partitions, ReadUncommitted)
	if err != nil {
		return nil, err
	}
	ends, err := t.Locate(ctx, spans, at)
	if err != nil {
		return nil, err
	}
	for i, s := range spans {
		if at.Kind == AtOffset && at.Value > s.To {
			return nil, t.CheckOffset(spans[i:i+1], at)
		}
		spans[i].To = ends[i]
	}
	return slices.DeleteFunc(spans, func(s Span) bool { return s.From == s.To }), nil
}

// checkDeletable lets a dry run fail as DeleteRecords would.
// A user who may not read the configs gets only the broker's error.
func (t *Topic) checkDeletable(ctx context.Context) error {
	if t.Name == fsm.OffsetsTopic || t.Name == fsm.TransactionsTopic {
		return exit.Failed("the brokers compact it; `skiff group delete` removes the offsets of a group",
			"topic %s is internal, and cannot be trimmed", t.Name)
	}
	if policy := t.Config(ctx, "cleanup.policy"); policy != "" && !strings.Contains(policy, "delete") {
		return exit.Failed("delete a key with `skiff topic produce NAME --key KEY --tombstones`, or set cleanup.policy=compact,delete",
			"topic %s has cleanup.policy=%s, which does not allow deleting records by offset", t.Name, policy)
	}
	return nil
}

// Unread returns a warning for each group with a committed offset before the end of one of the spans. It sees only
// the groups that the user may describe. If it cannot read some, a warning says so.
func (t *Topic) Unread(ctx context.Context, spans []Span) (warnings []string) {
	listed, err := t.Admin.ListGroups(ctx)
	if len(listed) > 0 {
		fetched := t.Admin.FetchManyOffsets(ctx, listed.Groups()...)
		for _, group := range slices.Sorted(slices.Values(listed.Groups())) {
			if failed := fetched[group].Err; failed != nil && !errors.Is(failed, kerr.GroupIDNotFound) {
				err = failed
			} else if n := t.unread(fetched[group].Fetched, spans); n > 0 {
				warnings = append(warnings, fmt.Sprintf("group %s has not read %d of these offsets", group, n))
			}
		}
	}
	if err != nil {
		warnings = append(warnings, "cannot check whether all groups have read these records: "+advice.KafkaMessage(err, ""))
	}
	return warnings
}

// unread counts the offsets of the spans that a group has not committed.
// It returns 0 if the group does not read the topic.
func (t *Topic) unread(committed kadm.OffsetResponses, spans []Span) (n int64) {
	if len(committed[t.Name]) == 0 {
		return 0
	}
	for _, s := range spans {
		n += max(0, s.To-max(s.From, committed[t.Name][s.Partition].At))
	}
	return n
}
