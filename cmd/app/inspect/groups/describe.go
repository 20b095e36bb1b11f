package groups

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// The requests for a group go straight to the coordinators. kadm caches a coordinator that is down, and fails all
// groups of a request if one of them is denied.

// Describe returns the state, members and committed offsets of a group of either type. The error of a missing
// group is GROUP_ID_NOT_FOUND, and is in Group.Err like all errors that concern only this group.
func Describe(ctx context.Context, a *inspect.Admin, name string) (lag.Group, error) {
	groups, err := findGroups(ctx, a, []string{name}, false)
	return *groups[0], err
}

// findGroups is Describe for distinct names. Unless some group is known to exist, it first checks for
// __consumer_offsets, because FindCoordinator would create that topic.
func findGroups(ctx context.Context, a *inspect.Admin, names []string, someExist bool) (groups []*lag.Group, _ error) {
	for _, name := range names {
		groups = append(groups, &lag.Group{Group: name, Err: kerr.GroupIDNotFound})
	}
	if !someExist {
		// The rights on the group are enough, as for Kafka's tool.
		if there, err := a.HasTopic(ctx, fsm.OffsetsTopic); !there && !errors.Is(err, kerr.TopicAuthorizationFailed) {
			return groups, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout*3/4) // leaves time to measure the other groups
	defer cancel()
	for pending := slices.Clone(groups); ; {
		findCoordinators(ctx, a, pending)
		describeGroups(ctx, a, pending)
		readCommitted(ctx, a, pending)
		pending = slices.DeleteFunc(pending, func(g *lag.Group) bool {
			refused, ok := errors.AsType[*kerr.Error](g.Err)
			return g.Err == nil || ok && !refused.Retriable
		})
		if len(pending) == 0 || !sleep.For(ctx, inspect.PollInterval) {
			break
		}
	}
	for _, g := range groups {
		if errors.Is(g.Err, context.DeadlineExceeded) { // the client retries FindCoordinator, and drops its error
			g.Err = kerr.CoordinatorNotAvailable
		}
	}
	return groups, nil
}

// findCoordinators resets the groups to their names and coordinators.
func findCoordinators(ctx context.Context, a *inspect.Admin, groups []*lag.Group) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = groupNames(groups)
	resp, err := req.RequestWith(ctx, a.Kafka)
	for _, g := range groups {
		*g = lag.Group{Group: g.Group, Err: cmp.Or[error](err, kerr.CoordinatorNotAvailable)}
		for i := 0; err == nil && i < len(resp.Coordinators); i++ {
			if c := resp.Coordinators[i]; c.Key == g.Group {
				g.Coordinator, g.Err = c.NodeID, kerr.ErrorForCode(c.ErrorCode)
			}
		}
	}
}

// listGroups returns what the brokers list, sorted by name. It fails only if no broker responds.
func listGroups(ctx context.Context, a *inspect.Admin) ([]*lag.Group, error) {
	lists, err := inspect.ListOnEachBroker(ctx, a, kmsg.NewPtrListGroupsRequest,
		func(resp *kmsg.ListGroupsResponse) int16 { return resp.ErrorCode })
	groups := map[string]*lag.Group{}
	for broker, resp := range lists {
		for _, g := range resp.Groups {
			groups[g.Group] = &lag.Group{Group: g.Group, Type: g.GroupType, State: g.GroupState, ProtocolType: g.ProtocolType, Coordinator: broker}
		}
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b *lag.Group) int { return cmp.Compare(a.Group, b.Group) }), err
}

func groupNames(groups []*lag.Group) (names []string) {
	for _, g := range groups {
		names = append(names, g.Group)
	}
	return names
}

// askCoordinators sends one request to each coordinator of the groups that have no error. read passes each result in a
// response to found, which returns the group to fill in, or nil. A group without a result gets an error.
func askCoordinators[R kmsg.Response](ctx context.Context, a *inspect.Admin, groups []*lag.Group,
	request func(names []string) kmsg.Request, read func(resp R, found func(name string, code int16) *lag.Group),
) {
	open, names := map[string]*lag.Group{}, map[int32][]string{}
	for _, g := range groups {
		if g.Err == nil {
			open[g.Group], names[g.Coordinator] = g, append(names[g.Coordinator], g.Group)
		}
	}
	requests := map[int32]kmsg.Request{}
	for broker, list := range names {
		requests[broker] = request(list)
	}
	responses, failed := inspect.AskEach[R](ctx, a, requests)
	for _, resp := range responses {
		read(resp, func(name string, code int16) *lag.Group {
			g := open[name]
			if delete(open, name); g != nil && code != 0 {
				g.Err = kerr.ErrorForCode(code)
				return nil
			}
			return g
		})
	}
	for _, g := range open {
		g.Err = cmp.Or[error](failed[g.Coordinator], kerr.UnknownServerError)
	}
}

// describeGroups adds the members. It tries the classic request first, unless the type is known.
func describeGroups(ctx context.Context, a *inspect.Admin, groups []*lag.Group) {
	classic := slices.DeleteFunc(slices.Clone(groups), func(g *lag.Group) bool { return g.Type == lag.TypeConsumer })
	askCoordinators(ctx, a, classic, func(names []string) kmsg.Request { return &kmsg.DescribeGroupsRequest{Groups: names} },
		func(resp *kmsg.DescribeGroupsResponse, found func(string, int16) *lag.Group) {
			for _, d := range resp.Groups {
				if g := found(d.Group, d.ErrorCode); g != nil {
					setClassicGroup(g, d)
				}
			}
		})
	var others []*lag.Group
	for _, g := range groups {
		if errors.Is(g.Err, kerr.GroupIDNotFound) || g.Type == lag.TypeConsumer {
			g.Err, others = nil, append(others, g)
		}
	}
	askCoordinators(ctx, a, others, func(names []string) kmsg.Request { return &kmsg.ConsumerGroupDescribeRequest{Groups: names} },
		func(resp *kmsg.ConsumerGroupDescribeResponse, found func(string, int16) *lag.Group) {
			for _, d := range resp.Groups {
				if g := found(d.Group, d.ErrorCode); g != nil {
					setConsumerGroup(g, d)
				}
			}
		})
	for _, g := range others {
		if g.Err != nil && g.Type == "" && !errors.Is(g.Err, kerr.GroupIDNotFound) && lacksConsumerGroups(ctx, a) {
			g.Err = kerr.GroupIDNotFound
		}
	}
}

// lacksConsumerGroups reports whether the cluster has KIP-848 turned off.
// A broker may then refuse or lack its requests.
func lacksConsumerGroups(ctx context.Context, a *inspect.Admin) bool {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "skiff", "1"
	resp, err := req.RequestWith(ctx, a.Kafka)
	return err == nil &&
		!slices.ContainsFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
			return f.Name == fsm.FeatureGroupVersion && f.MaxVersionLevel > 0
		})
}

func setClassicGroup(g *lag.Group, d kmsg.DescribeGroupsResponseGroup) {
	if d.State == "Dead" {
		g.Err = kerr.GroupIDNotFound
		return
	}
	g.Type, g.State, g.ProtocolType, g.Protocol, g.Members = lag.TypeClassic, d.State, d.ProtocolType, d.Protocol, []lag.Member{}
	for _, m := range d.Members {
		member := lag.Member{
			ID: m.MemberID, Type: lag.TypeClassic, Instance: m.InstanceID,
			ClientID: m.ClientID, Host: strings.TrimPrefix(m.ClientHost, "/"),
			Assignment: lag.Assignment{},
		}
		// Clients write these bytes, and some end them early. The topics come first, so they are valid despite an error.
		var subscription kmsg.ConsumerMemberMetadata
		var assigned kmsg.ConsumerMemberAssignment
		if d.ProtocolType == lag.TypeConsumer {
			_, _ = subscription.ReadFrom(m.ProtocolMetadata), assigned.ReadFrom(m.MemberAssignment)
		}
		member.Topics = subscription.Topics
		byTopic := map[string][]int32{} // a client can repeat a topic, and each Add sorts
		for _, t := range assigned.Topics {
			byTopic[t.Topic] = append(byTopic[t.Topic], t.Partitions...)
		}
		for topic, numbers := range byTopic {
			member.Assignment.Add(topic, numbers)
		}
		g.Members = append(g.Members, member)
	}
	slices.SortFunc(g.Members, compareMembers)
}

func setConsumerGroup(g *lag.Group, d kmsg.ConsumerGroupDescribeResponseGroup) {
	g.Type, g.State, g.ProtocolType, g.Protocol, g.Members = lag.TypeConsumer, d.State, lag.TypeConsumer, d.AssignorName, []lag.Member{}
	g.Epoch, g.AssignmentEpoch = new(d.Epoch), new(d.AssignmentEpoch)
	for _, m := range d.Members {
		member := lag.Member{
			ID: m.MemberID, Type: lag.TypeConsumer, Instance: m.InstanceID,
			ClientID: m.ClientID, Host: strings.TrimPrefix(m.ClientHost, "/"),
			Epoch: new(m.MemberEpoch), Topics: m.SubscribedTopics,
			Assignment: assignmentOf(m.Assignment), Target: assignmentOf(m.TargetAssignment),
		}
		if m.MemberType == 0 { // KIP-1099
			member.Type = lag.TypeClassic
		}
		if m.SubscribedTopicRegex != nil {
			member.TopicRegex = *m.SubscribedTopicRegex
		}
		g.Members = append(g.Members, member)
	}
	slices.SortFunc(g.Members, compareMembers)
}

func compareMembers(a, b lag.Member) int { return cmp.Compare(a.Label(), b.Label()) }

func assignmentOf(assigned kmsg.Assignment) lag.Assignment {
	out := lag.Assignment{}
	for _, t := range assigned.TopicPartitions {
		out.Add(t.Topic, t.Partitions)
	}
	return out
}

// offsetFetchByName is an OffsetFetch request up to version 9. Later responses have only topic ids.
type offsetFetchByName struct{ kmsg.OffsetFetchRequest }

func (*offsetFetchByName) MaxVersion() int16 { return 9 }

// readCommitted sets the Offsets of the groups to those that have a commit.
func readCommitted(ctx context.Context, a *inspect.Admin, groups []*lag.Group) {
	request := func(names []string) kmsg.Request {
		req := &offsetFetchByName{}
		for _, name := range names {
			req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: name, MemberEpoch: -1})
		}
		return req
	}
	asked := groupNames(slices.DeleteFunc(slices.Clone(groups), func(g *lag.Group) bool { return g.Err != nil }))
	askCoordinators(ctx, a, groups, request, func(resp *kmsg.OffsetFetchResponse, found func(string, int16) *lag.Group) {
		if resp.Version < 8 { // before Kafka 3.0, a request has only one group
			fetchEach(ctx, a, asked, found)
			asked = nil
		}
		for _, d := range resp.Groups {
			if g := found(d.Group, d.ErrorCode); g != nil {
				setCommitted(g, d.Topics)
			}
		}
	})
}

// fetchEach reads the offsets with the client's own routing, which splits the request for old brokers.
func fetchEach(ctx context.Context, a *inspect.Admin, names []string, found func(string, int16) *lag.Group) {
	for _, name := range names {
		req := &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: name, MemberEpoch: -1}}}
		resp, err := req.RequestWith(ctx, a.Kafka)
		if g := found(name, 0); g != nil && (err != nil || len(resp.Groups) == 0) {
			g.Err = cmp.Or[error](err, kerr.UnknownServerError)
		} else if g != nil {
			g.Err = kerr.ErrorForCode(resp.Groups[0].ErrorCode)
			setCommitted(g, resp.Groups[0].Topics)
		}
	}
}

func setCommitted(g *lag.Group, topics []kmsg.OffsetFetchResponseGroupTopic) {
	g.Offsets = []lag.Offset{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			if g.Err = cmp.Or(g.Err, kerr.ErrorForCode(p.ErrorCode)); p.Offset >= 0 {
				g.Offsets = append(g.Offsets, lag.Offset{Topic: t.Topic, Partition: p.Partition, Committed: new(p.Offset)})
			}
		}
	}
	slices.SortFunc(g.Offsets, lag.CompareOffsets)
}

// endAttempts limits the requests to a partition whose leader has just changed.
const endAttempts = 4

// endsOf returns the leaders and high watermarks of topics. It asks again where a leader has just changed.
func endsOf(ctx context.Context, a *inspect.Admin, names []string) (map[string]inspect.TopicLeaders, map[inspect.PartitionID]inspect.Offset, error) {
	topics, ends := map[string]inspect.TopicLeaders{}, map[inspect.PartitionID]inspect.Offset{}
	for attempt := 1; len(names) > 0; attempt++ {
		resp, err := a.MetadataOf(ctx, names)
		if err != nil {
			return nil, nil, err
		}
		found, again := inspect.LeadersIn(resp), map[string]bool{}
		maps.Copy(topics, found)
		for id, end := range a.OffsetsAt(ctx, inspect.LeadersByPartition(found), inspect.OffsetEnd) {
			if ends[id] = end; kerr.IsRetriable(end.Err) && found[id.Topic].Leaders[id.Partition] >= 0 {
				again[id.Topic] = true
			}
		}
		names = slices.Collect(maps.Keys(again))
		if len(names) > 0 && (attempt == endAttempts || !sleep.For(ctx, inspect.PollInterval)) {
			break
		}
	}
	return topics, ends, nil
}

// readEnds adds the partitions that the groups read but have not committed, and the offsets of all logs. It runs after
// the committed offsets were read, so that a lag is negative only if a commit is beyond the end.
func readEnds(ctx context.Context, a *inspect.Admin, groups []*lag.Group) (map[string]inspect.TopicLeaders, error) {
	names := map[string]bool{}
	for _, g := range groups {
		for _, o := range g.Offsets {
			names[o.Topic] = true
		}
		maps.Copy(names, g.Subscribed())
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool { return fsm.CheckTopicName(name) != nil })
	topics, ends, err := endsOf(ctx, a, slices.Collect(maps.Keys(names)))
	if err != nil {
		return nil, err
	}
	lagging := map[inspect.PartitionID]int32{}
	for _, g := range groups {
		addUncommitted(g, topics)
		for i := range g.Offsets {
			o := &g.Offsets[i]
			id := inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}
			end, found := ends[id]
			if !found {
				continue
			}
			leader := topics[o.Topic].Leaders[o.Partition]
			o.Mirrored = topics[o.Topic].Mirror != ""
			if o.Offline = leader < 0; end.Err == nil {
				o.End, o.Stable = new(end.Offset), end.Offset
			}
			if o.End != nil && *cmp.Or(o.Committed, new(int64)) < *o.End {
				lagging[id] = leader
			}
		}
	}
	starts, stables := a.OffsetsAt(ctx, lagging, inspect.OffsetStart), a.OffsetsAt(ctx, lagging, inspect.OffsetStable)
	for _, g := range groups {
		for i := range g.Offsets {
			o := &g.Offsets[i]
			if start, found := starts[inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}]; found && start.Err == nil {
				if o.Start = start.Offset; o.Committed == nil {
					o.Uncommitted = max(*o.End-o.Start, 0)
				}
			} else if found && o.Committed == nil {
				o.End = nil // the number of records is unknown
			}
			stable, found := stables[inspect.PartitionID{Topic: o.Topic, Partition: o.Partition}]
			if found && stable.Err == nil {
				o.Stable = min(o.Stable, stable.Offset)
			}
		}
	}
	return topics, nil
}

func addUncommitted(g *lag.Group, topics map[string]inspect.TopicLeaders) {
	committed, used := g.Offsets, g.Subscribed()
	for _, o := range committed {
		used[o.Topic] = true
	}
	for topic := range used {
		for n := range topics[topic].Leaders {
			o := lag.Offset{Topic: topic, Partition: int32(n)}
			if _, found := slices.BinarySearchFunc(committed, o, lag.CompareOffsets); !found {
				g.Offsets = append(g.Offsets, o)
			}
		}
	}
	slices.SortFunc(g.Offsets, lag.CompareOffsets)
}
