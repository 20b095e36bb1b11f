package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// resetTarget is the position to reset a group to. Exactly one field is set.
type resetTarget struct {
	earliest, latest bool
	offset           int64 // -1 if unset
	time             string
}

// check verifies that exactly one valid target is set.
func (r resetTarget) check() error {
	given := 0
	for _, is := range []bool{r.earliest, r.latest, r.offset >= 0, r.time != ""} {
		if is {
			given++
		}
	}
	const ways = "--to-earliest, --to-latest, --to-offset N and --to-time TIME"
	switch {
	case given == 0:
		return exit.Usage("pass one of "+ways, "missing reset target")
	case given > 1:
		return exit.Usage("choose one of "+ways, "want one reset target, got %d", given)
	}
	if r.time != "" {
		_, err := pastTime(r.time, time.Now())
		return err
	}
	return nil
}

// pastTime parses an RFC 3339 time, or a duration that is subtracted from now.
func pastTime(text string, now time.Time) (time.Time, error) {
	if t, ok := human.ParseTime(text, now); ok {
		return t, nil
	}
	return time.Time{}, exit.Usage("use a time (2026-01-31T15:04:05Z) or a duration (15m means 15 minutes ago)",
		"invalid time %q", text)
}

// movedOffset is one partition in the output of reset. Before is nil if the group had no committed offset.
type movedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Before    *int64 `json:"before"`
	After     int64  `json:"after"`
}

func groupReset(s *session.Session) *cobra.Command {
	to := resetTarget{offset: -1}
	dryRun, create := false, false
	cmd := &cobra.Command{
		Use: "reset GROUP [TOPIC[-PARTITION]...]", Short: "Reset the committed offsets of an inactive group",
		Long: `Reset a group's committed offsets in the named topics or partitions. If none are named, reset all of
its committed offsets.

Stop the group's consumers first, because they would overwrite the new offsets. The group must
exist, unless you pass --create.`,
		Example: "  skiff group reset readers --to-earliest --dry-run\n  skiff group reset readers orders --to-time 15m\n  skiff group reset readers orders-0 --to-offset 1200",
		Args: func(cmd *cobra.Command, args []string) error {
			if err := session.AtLeastOneArg(cmd, args); err != nil {
				return err
			}
			_, err := parsePartitionSet(args[1:], func(string) bool { return true })
			return err
		},
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("to-offset") && to.offset < 0 {
			return exit.Usage("pass an offset of 0 or more, or use --to-earliest",
				"--to-offset %d: the offset must not be negative", to.offset)
		}
		if err := to.check(); err != nil {
			return err
		}
		return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
			topics, err := admin.ListTopics(ctx)
			if err != nil {
				return err
			}
			named, err := parsePartitionSet(args[1:], func(topic string) bool { _, ok := topics[topic]; return ok })
			if err != nil {
				return err
			}
			moved, err := resetGroup(ctx, admin, reset{group: args[0], named: named, to: to, create: create, dryRun: dryRun})
			if err != nil {
				return err
			}
			table := output.Rows{Head: []string{"topic", "partition", "before", "after"}}
			for _, m := range moved {
				table.Add(m.Topic, m.Partition, offsetText(m.Before), m.After)
			}
			if dryRun {
				fmt.Fprintln(cmd.ErrOrStderr(), "nothing was changed")
			}
			return output.Print(cmd.OutOrStdout(), s.Format, moved, table)
		})
	}
	flags := cmd.Flags()
	flags.BoolVar(&create, "create", false, "create the group if it does not exist; requires TOPIC arguments")
	flags.BoolVar(&to.earliest, "to-earliest", false, "reset to the oldest available record")
	flags.BoolVar(&to.latest, "to-latest", false, "reset to the end of each partition")
	flags.Int64Var(&to.offset, "to-offset", -1, "reset to `OFFSET`, limited to the range of each partition")
	flags.StringVar(&to.time, "to-time", "",
		"reset to the first record at or after `TIME`: RFC 3339, or a duration (15m means 15 minutes ago)")
	return session.DryRunFlag(cmd, &dryRun)
}

// partitionSet maps topics to selected partitions. A nil value selects the whole topic.
type partitionSet map[string]map[int32]bool

// parsePartitionSet parses topic and partition names. It uses exists to resolve ambiguous names such as orders-0.
func parsePartitionSet(words []string, exists func(topic string) bool) (partitionSet, error) {
	named := partitionSet{}
	for _, word := range words {
		topic, partition, err := session.ParseSubject(word)
		if err != nil {
			return nil, err
		}
		if partition == nil {
			topic, partition = inspect.PartitionOf(topic, exists)
		}
		if partition == nil {
			named[topic] = nil
			continue
		}
		named.add(topic, *partition)
	}
	return named, nil
}

func (n partitionSet) add(topic string, partition int32) {
	set, known := n[topic]
	if !known {
		set = map[int32]bool{}
		n[topic] = set
	}
	if set != nil {
		set[partition] = true
	}
}

// covers reports whether the set includes a partition.
func (n partitionSet) covers(topic string, partition int32) bool {
	set, ok := n[topic]
	return ok && (set == nil || set[partition])
}

// reset is a request to reset a group's offsets.
type reset struct {
	group  string
	named  partitionSet
	all    bool // no partitions were specified, so named holds all partitions with a committed offset
	to     resetTarget
	create bool // accept a group that does not exist
	dryRun bool
}

// resetGroup commits new offsets for an empty group. It returns the old and the new offsets.
func resetGroup(ctx context.Context, admin *inspect.Admin, r reset) ([]movedOffset, error) {
	var committed kadm.OffsetResponses
	err := checkEmpty(ctx, admin, r.group)
	if err == nil {
		err = admin.RetryDial(ctx, func() (err error) {
			committed, err = admin.FetchOffsets(ctx, r.group)
			return err
		})
	}
	if err != nil && (!r.create || len(r.named) == 0 || !errors.Is(err, kerr.GroupIDNotFound)) {
		return nil, err
	}
	if r.all = len(r.named) == 0; r.all {
		committed.Each(func(o kadm.OffsetResponse) { r.named.add(o.Topic, o.Partition) })
	}
	targets, err := r.targets(ctx, admin.Client)
	if err != nil {
		return nil, err
	}
	moved := []movedOffset{}
	for _, o := range targets.Sorted() {
		m := movedOffset{Topic: o.Topic, Partition: o.Partition, After: o.At}
		if before, ok := committed.Lookup(o.Topic, o.Partition); ok && before.At >= 0 {
			m.Before = &before.At
		}
		moved = append(moved, m)
	}
	if r.dryRun || len(moved) == 0 {
		return moved, nil
	}
	err = admin.RetryDial(ctx, func() error { return admin.CommitAllOffsets(ctx, r.group, targets) })
	if errors.Is(err, kerr.UnknownMemberID) {
		err = kerr.NonEmptyGroup // a consumer joined after the check above
	}
	return moved, err
}

// targets returns the offsets to commit.
func (r reset) targets(ctx context.Context, admin *kadm.Client) (kadm.Offsets, error) {
	if len(r.named) == 0 {
		return nil, nil
	}
	topics := slices.Sorted(maps.Keys(r.named))
	start, err := admin.ListStartOffsets(ctx, topics...)
	end, endErr := admin.ListEndOffsets(ctx, topics...)
	if err := cmp.Or(err, endErr, r.listError(start), r.listError(end)); err != nil {
		return nil, err
	}
	chosen := end
	switch {
	case r.to.earliest:
		chosen = start
	case r.to.time != "":
		at, err := pastTime(r.to.time, time.Now())
		if err != nil {
			return nil, err
		}
		if chosen, err = admin.ListOffsetsAfterMilli(ctx, at.UnixMilli(),
			topics...); cmp.Or(err, r.listError(chosen)) != nil {
			return nil, cmp.Or(err, r.listError(chosen))
		}
	}
	targets := kadm.Offsets{}
	chosen.Each(func(o kadm.ListedOffset) {
		if o.Err != nil || !r.named.covers(o.Topic, o.Partition) {
			return
		}
		if r.to.offset >= 0 {
			first, _ := start.Lookup(o.Topic, o.Partition)
			o.Offset, o.LeaderEpoch = min(max(r.to.offset, first.Offset), o.Offset), -1
		}
		targets.AddOffset(o.Topic, o.Partition, o.Offset, o.LeaderEpoch)
	})
	return targets, nil
}

// listError returns the first ListOffsets error of the selected partitions. A deleted partition is an error only if the
// user named it.
func (r reset) listError(listed kadm.ListedOffsets) error {
	for _, topic := range slices.Sorted(maps.Keys(r.named)) {
		partitions := r.named[topic]
		if partitions == nil {
			partitions = map[int32]bool{}
			for p := range listed[topic] {
				partitions[p] = true
			}
		}
		for _, p := range slices.Sorted(maps.Keys(partitions)) {
			o, ok := listed.Lookup(topic, p)
			if !ok {
				o.Err = kerr.UnknownTopicOrPartition
			}
			if o.Err == nil || r.all && errors.Is(o.Err, kerr.UnknownTopicOrPartition) {
				continue
			}
			name := topic
			if p >= 0 {
				name = session.PartitionText(topic, p)
			}
			return exit.Failed(advice.ForError(o.Err), "%s: %s", name, advice.KafkaMessage(o.Err, ""))
		}
	}
	return nil
}
