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

// checkEmpty fails if a group has members. It prefers the state in ListGroups (Kafka 2.6), because DescribeGroups calls
// a KIP-848 or streams group dead.
func (s *Source) checkEmpty(ctx context.Context, g sourceGroup) error {
	if g.GroupState == "" {
		resp, err := s.Request(ctx, g.broker, &kmsg.DescribeGroupsRequest{Version: 2, Groups: []string{g.Group}})
		if err != nil {
			return err
		}
		for _, described := range resp.(*kmsg.DescribeGroupsResponse).Groups {
			g.GroupState = described.State
		}
	}
	if g.GroupState != "Empty" {
		return fmt.Errorf("group %s is not empty on the source, but in the state %q", g.Group, g.GroupState)
	}
	return nil
}

// sourceOffsets returns the offsets of a group. A request for all of them leaves out the topics that the login may not
// describe, and a first offset that a transaction has yet to commit. So an earlier request names the mirror's
// partitions, and the result also has those of them that have an error.
func (m *Mirror) sourceOffsets(ctx context.Context, g sourceGroup) (topics []kmsg.OffsetFetchResponseTopic, _ error) {
	var named []kmsg.OffsetFetchRequestTopic
	for record := range m.Image.TopicMirrors() {
		if t, exists := m.Image.Topic(record.TopicID); exists && record.Mirror == m.Name {
			numbers := make([]int32, t.NumPartitions())
			for i := range numbers {
				numbers[i] = int32(i)
			}
			named = append(named, kmsg.OffsetFetchRequestTopic{Topic: record.Topic, Partitions: numbers})
		}
	}
	for _, asked := range [][]kmsg.OffsetFetchRequestTopic{named, nil} {
		answer, err := m.Source.Request(ctx, g.broker,
			&kmsg.OffsetFetchRequest{Version: 7, Group: g.Group, Topics: asked, RequireStable: true})
		if err != nil {
			return nil, err
		}
		resp := answer.(*kmsg.OffsetFetchResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); errors.Is(err, kerr.GroupAuthorizationFailed) {
			return nil, exit.Failed("grant Describe on the group there", "the source hides the offsets of group %s", g.Group)
		} else if err != nil {
			return nil, fmt.Errorf("read the offsets of group %s on the source: %w", g.Group, err)
		}
		for _, t := range resp.Topics {
			t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.OffsetFetchResponseTopicPartition) bool {
				return asked != nil && p.ErrorCode == 0
			})
			topics = append(topics, t)
		}
	}
	return topics, nil
}

// finalOffsets returns the offsets of the groups if the mirror has reached them. It is worth another call unless its
// error is an [exit.Error].
func (m *Mirror) finalOffsets(ctx context.Context, groups []string) (offsets []SyncedOffset, _ error) {
	listed, incomplete := m.Source.groups(ctx)
	for _, id := range groups {
		g, exists := listed[id]
		if !exists {
			return nil, cmp.Or[error](incomplete, exit.Failed("check the name, and that the login may describe the group",
				"the source has no group %q", id))
		}
		if err := m.Source.checkEmpty(ctx, g); err != nil {
			return nil, err
		}
		topics, err := m.sourceOffsets(ctx, g)
		if err != nil {
			return nil, err
		}
		before := len(offsets)
		for _, t := range topics {
			_, recorded := m.Image.TopicMirror(t.Topic)
			if _, exists := m.Image.TopicByName(t.Topic); !exists && !recorded && m.Selector.Topic(t.Topic) {
				return nil, cmp.Or(m.Reload(ctx), fmt.Errorf("topic %s is not created here yet", t.Topic))
			} else if _, copied := m.Topic(t.Topic); !copied {
				m.warn("group %s also reads topic %s, which mirror %s has not copied", id, t.Topic, m.Name)
				continue
			}
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); errors.Is(err, kerr.TopicAuthorizationFailed) {
					m.warn("the source hides the offsets of group %s in topic %s; if it reads that, grant Describe", id, t.Topic)
				} else if err != nil {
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
	return offsets, m.checkReached(ctx, offsets)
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
	pairs, err := m.describe(ctx, topicsOf(offsets))
	if err != nil {
		return err
	}
	byID := map[inspect.PartitionID]*pair{}
	for _, p := range pairs {
		byID[p.ID()] = p
	}
	for i, o := range offsets {
		p := byID[inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}]
		if p == nil || !p.there.exists() {
			return exit.Failed("skiff mirror status "+m.Name, "the source no longer has %s-%d", o.Topic, o.Partition)
		}
		if offsets[i].limit(p.there.High); !p.record.Promoted && (!p.here.exists() || p.here.High < offsets[i].New) {
			return fmt.Errorf("%s is copied up to offset %d, and group %s is at %d", p.ID(), p.here.High, o.Group, o.New)
		}
	}
	return nil
}

// checkSameRecords fails unless the offsets mean the same records on both sides.
func (m *Mirror) checkSameRecords(ctx context.Context, offsets []SyncedOffset) error {
	pairs, err := m.comparable(ctx, topicsOf(offsets))
	if err != nil {
		return err
	}
	causes, err := eachLog(ctx, pairs, func(ctx context.Context, p *pair) (*string, error) {
		if p.record.Promoted {
			return p.limitToShared(ctx, offsets)
		} else if offset, err := p.diverged(ctx); offset < 0 {
			return nil, err
		}
		return new(p.ID().String() + " has other records on the source than here"), nil
	})
	if len(causes) > 0 {
		return exit.Failed("see `skiff mirror status "+m.Name+"`, and choose offsets with `skiff group reset`",
			"%s; nothing was changed", causes[0])
	}
	return err
}

// limitToShared lowers the offsets in a promoted partition to the source's last record, if the source has since used more
// offsets for aborted records and markers. A group that has passed those there would skip this cluster's own records.
// It returns a sentence if the source has records that this cluster lacks.
func (p *pair) limitToShared(ctx context.Context, offsets []SyncedOffset) (*string, error) {
	last, _, err := p.m.Source.lastRecord(ctx, p.there, 0)
	if err != nil {
		return nil, err
	}
	end, here := max(last+1, p.there.Start), p.here
	if late, err := p.lateWrite(ctx, last); err != nil {
		return nil, err
	} else if late != nil {
		return new(late.String() + ", although it is promoted"), nil
	} else if end > here.High {
		return new(fmt.Sprintf("%s starts at offset %d on the source, but ends at %d here", p.ID(), end, here.High)), nil
	}
	here.Stable = min(here.Stable, p.there.High)
	own, _, err := p.m.here.lastRecord(ctx, here, end)
	for i := 0; i < len(offsets) && (own >= 0 || here.Stable < p.there.High); i++ {
		if o := &offsets[i]; o.Topic == p.record.Topic && o.Partition == p.number {
			o.limit(end)
		}
	}
	return nil, err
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
