package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

// SyncedOffset is an offset that a group takes over from the source.
type SyncedOffset struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Old is the offset in this cluster before, or -1.
	Old      int64 `json:"old"`
	New      int64 `json:"new"`
	metadata string
}

func (o *SyncedOffset) limit(end int64) {
	if o.New > end {
		o.New, o.metadata = end, "" // the metadata describes another offset
	}
}

// SyncOptions configure [Mirror.SyncGroups]. Force allows a lower offset than a group has here.
type SyncOptions struct{ Force, DryRun bool }

// SyncGroups waits until the groups have stopped on the source, and the mirror has reached their offsets. It then
// commits them here, so that no later copy replaces them. It gives up when ctx ends.
func (m *Mirror) SyncGroups(ctx context.Context, groups []string, o SyncOptions) (offsets []SyncedOffset, err error) {
	for waiting := error(nil); ; sleep.For(ctx, 5*pause) {
		if offsets, err = m.finalOffsets(ctx, groups); err == nil {
			break
		} else if _, final := errors.AsType[*exit.Error](err); ctx.Err() != nil {
			return nil, exit.Failed("repeat the command, with a longer --timeout if necessary",
				"gave up, because %w; nothing was changed", cmp.Or(waiting, err))
		} else if waiting = err; final {
			return nil, err
		}
	}
	if err := m.checkSameRecords(ctx, offsets); err != nil {
		return nil, err
	}
	_, err = m.Cluster.WithAdminAt(ctx, m.Image, func(ctx context.Context, a *inspect.Admin) error {
		return commitOffsets(ctx, a, offsets, o)
	})
	return offsets, err
}

// sourceGroup is a group of the source with its coordinator.
type sourceGroup struct {
	kmsg.ListGroupsResponseGroup
	broker int32
}

// groups lists the groups that the login may describe. With an error it returns those of the other brokers.
func (s *Source) groups(ctx context.Context) (map[string]sourceGroup, error) {
	all := map[string]sourceGroup{}
	_, failed := s.Topics(ctx, []string{}) // it updates the list of brokers
	for _, broker := range s.Brokers() {
		list, err := s.Groups(ctx, broker)
		if err != nil {
			failed = fmt.Errorf("the source's broker %d does not list its groups: %w", broker, err)
		}
		for _, g := range list {
			all[g.Group] = sourceGroup{g, broker}
		}
	}
	return all, failed
}

// stoppedGroup returns the offsets of a group without members. It prefers the state in ListGroups (Kafka 2.6), because
// DescribeGroups calls a KIP-848 or streams group dead.
func (s *Source) stoppedGroup(ctx context.Context, g sourceGroup) ([]kmsg.OffsetFetchResponseGroupTopic, error) {
	if g.GroupState == "" {
		resp, err := s.Request(ctx, g.broker, &kmsg.DescribeGroupsRequest{Version: 2, Groups: []string{g.Group}})
		if err != nil {
			return nil, err
		}
		for _, described := range resp.(*kmsg.DescribeGroupsResponse).Groups {
			g.GroupState = described.State
		}
	}
	if g.GroupState != "Empty" {
		return nil, fmt.Errorf("group %s is not empty on the source, but in the state %q", g.Group, g.GroupState)
	}
	found, err := s.GroupOffsets(ctx, g.broker, []string{g.Group})
	if err != nil {
		return nil, err
	} else if err = kerr.ErrorForCode(found[0].ErrorCode); errors.Is(err, kerr.GroupAuthorizationFailed) {
		return nil, exit.Failed("grant Describe on the group there", "the source hides the offsets of group %s", g.Group)
	}
	return found[0].Topics, err
}

// finalOffsets returns the offsets of the groups if the mirror has reached them. It is worth another call unless its
// error is an [exit.Error].
func (m *Mirror) finalOffsets(ctx context.Context, groups []string) (offsets []SyncedOffset, _ error) {
	listed, incomplete := m.Source.groups(ctx)
	var warnings []string
	for _, id := range groups {
		g, exists := listed[id]
		if !exists {
			return nil, cmp.Or[error](incomplete, exit.Failed("check the name, and that the login may describe the group",
				"the source has no group %q", id))
		}
		topics, err := m.Source.stoppedGroup(ctx, g)
		if err != nil {
			return nil, err
		}
		before := len(offsets)
		for _, t := range topics {
			_, recorded := m.Image.TopicMirror(t.Topic)
			if _, exists := m.Image.TopicByName(t.Topic); !exists && !recorded && m.Selector.Topic(t.Topic) {
				return nil, cmp.Or(m.Reload(ctx), fmt.Errorf("topic %s is not created here yet", t.Topic))
			} else if _, copied := m.Topic(t.Topic); !copied {
				warnings = append(warnings,
					fmt.Sprintf("group %s also reads topic %s, which mirror %s has not copied", id, t.Topic, m.Name))
				continue
			}
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return nil, fmt.Errorf("the offset of group %s for %s-%d is not final on the source: %w",
						id, t.Topic, p.Partition, err)
				} else if p.Offset >= 0 && p.Partition >= 0 {
					offsets = append(offsets, SyncedOffset{id, t.Topic, p.Partition, -1, p.Offset, *cmp.Or(p.Metadata, new(""))})
				}
			}
		}
		if len(offsets) == before {
			return nil, exit.Failed("skiff mirror status "+m.Name, "group %s has no offsets in the topics of mirror %s",
				id, m.Name)
		}
	}
	slices.SortFunc(offsets, func(a, b SyncedOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	err := m.checkReached(ctx, offsets)
	if err == nil {
		m.Warnings = append(m.Warnings, warnings...)
	}
	return offsets, err
}

func topicsOf(offsets []SyncedOffset) (names []string) {
	for _, o := range offsets {
		names = append(names, o.Topic)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkReached fails while a mirrored partition ends before an offset. It lowers those beyond the source's own end.
func (m *Mirror) checkReached(ctx context.Context, offsets []SyncedOffset) error {
	p, err := m.describe(ctx, topicsOf(offsets))
	if err != nil {
		return err
	}
	for i, o := range offsets {
		if int(o.Partition) >= len(p.there[o.Topic]) {
			return exit.Failed("skiff mirror status "+m.Name, "the source no longer has %s-%d", o.Topic, o.Partition)
		}
		there := p.there[o.Topic][o.Partition]
		here, exists := p.copyOf(there)
		offsets[i].limit(there.High)
		if t, _ := m.Topic(o.Topic); !t.Promoted && (!exists || here.High < offsets[i].New) {
			return fmt.Errorf("%s is copied up to offset %d, and group %s is at %d", there.ID(), here.High, o.Group, o.New)
		}
	}
	return nil
}

// checkSameRecords fails unless the offsets mean the same records on both sides.
func (m *Mirror) checkSameRecords(ctx context.Context, offsets []SyncedOffset) error {
	topics, fix := topicsOf(offsets), "see `skiff mirror status "+m.Name+"`, and choose offsets with `skiff group reset`"
	if late, err := m.LateWrites(ctx, topics); err != nil {
		return err
	} else if len(late) > 0 {
		return exit.Failed(fix, "%s, although it is promoted; nothing was changed", late[0])
	}
	p, err := m.describe(ctx, topics)
	if err != nil {
		return err
	}
	compacted, err := m.compacted(ctx, p)
	if err != nil {
		return err
	}
	limits, err := eachLog(ctx, flatten(p.there), func(ctx context.Context, there Log) (*Log, error) {
		here, _ := p.copyOf(there)
		t, _ := m.Topic(there.Topic)
		if t.Promoted {
			return m.sharedPart(ctx, here, there)
		}
		r, err := committed.CompareTail(ctx, m.here.side(here, tailBytes), m.Source.side(there, tailBytes),
			committed.Options{
				To: min(here.Stable, there.Stable), Compacted: compacted[there.Topic], PlainBytesMax: batchBytesMax,
			})
		if r.Difference != committed.None || there.End < here.High || !t.SameSource(there.TopicID) {
			err = exit.Failed(fix, "%s has other records on the source than here; nothing was changed", there.ID())
		}
		return nil, err
	})
	for _, limit := range limits {
		for i, o := range offsets {
			if o.Topic == limit.Topic && o.Partition == limit.Number {
				offsets[i].limit(limit.High)
			}
		}
	}
	return err
}

// sharedPart returns a promoted partition up to the source's last record, if the source has since used more offsets for
// aborted records and markers. A group that has passed those there would skip this cluster's own records.
func (m *Mirror) sharedPart(ctx context.Context, here, there Log) (*Log, error) {
	last, _, err := m.Source.lastRecord(ctx, there, 0)
	if err != nil {
		return nil, err
	}
	end := max(last+1, there.Start)
	here.Stable = min(here.Stable, there.High)
	own, _, err := m.here.lastRecord(ctx, here, end)
	if err != nil || own < 0 && here.Stable == there.High {
		return nil, err
	}
	there.High = min(end, here.High)
	return &there, nil
}

// commitOffsets sets Old, and commits without leader epochs. It checks all groups before it changes one.
func commitOffsets(ctx context.Context, a *inspect.Admin, offsets []SyncedOffset, options SyncOptions) error {
	var groups []string
	var old kadm.OffsetResponses
	targets := map[string]*kadm.Offsets{}
	for i, o := range offsets {
		if targets[o.Group] == nil {
			groups, targets[o.Group] = append(groups, o.Group), &kadm.Offsets{}
			if err := a.RetryDial(ctx, func() (err error) { old, err = a.FetchOffsets(ctx, o.Group); return err }); err != nil {
				return err
			}
		}
		if was, exists := old.Lookup(o.Topic, o.Partition); exists {
			offsets[i].Old = was.At
		}
		if offsets[i].Old > o.New && !options.Force {
			return exit.Failed("pass --force to read those records again",
				"group %s is at offset %d of %s-%d here, and only at %d on the source; nothing was changed",
				o.Group, offsets[i].Old, o.Topic, o.Partition, o.New)
		}
		targets[o.Group].Add(kadm.Offset{
			Topic: o.Topic, Partition: o.Partition, At: o.New, LeaderEpoch: -1, Metadata: o.metadata,
		})
	}
	for i := 0; i < len(groups) && !options.DryRun; i++ {
		err := a.RetryDial(ctx, func() error { return a.CommitAllOffsets(ctx, groups[i], *targets[groups[i]]) })
		if errors.Is(err, kerr.UnknownMemberID) {
			return exit.Failed("stop its consumers, and repeat the command",
				"group %s has members in this cluster; %d of %d groups are done", groups[i], i, len(groups))
		} else if err != nil {
			return err
		}
	}
	return nil
}
