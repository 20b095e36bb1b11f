package inspect

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// The types of groups and of their members, as Kafka names them.
const (
	typeClassic  = "classic"
	typeConsumer = "consumer" // KIP-848
)

// DescribeGroup describes a group of either type, without its offsets. The error of a missing group is
// GROUP_ID_NOT_FOUND, and is in Group.Err like all errors that concern only this group.
//
// If __consumer_offsets does not exist, it skips the request, because FindCoordinator would create that topic.
func (a *Admin) DescribeGroup(ctx context.Context, name string) (Group, error) {
	g := Group{Group: name, Err: kerr.GroupIDNotFound}
	there, err := a.hasTopic(ctx, fsm.OffsetsTopic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) { // the rights on the group are enough, as for Kafka's tool
		there, err = true, nil
	}
	if !there || err != nil {
		return g, err
	}
	err = a.RetryDial(ctx, func() error {
		classic, err := a.DescribeGroups(ctx, name)
		if g = classicGroup(name, classic[name]); err != nil || !errors.Is(g.Err, kerr.GroupIDNotFound) {
			return err
		}
		if served, err := a.servesConsumerGroups(ctx); err != nil || !served {
			return err
		}
		consumer, err := a.DescribeConsumerGroups(ctx, name)
		if found, ok := consumer[name]; ok {
			g = consumerGroup(found)
		}
		return err
	})
	return g, err
}

// servesConsumerGroups reports whether the cluster has KIP-848 turned on. Otherwise a broker may lack its requests.
func (a *Admin) servesConsumerGroups(ctx context.Context) (bool, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "skiff", "1"
	resp, err := req.RequestWith(ctx, a.Kafka)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool {
		return f.Name == fsm.FeatureGroupVersion && f.MaxVersionLevel > 0
	}), kerr.ErrorForCode(resp.ErrorCode)
}

func classicGroup(name string, d kadm.DescribedGroup) Group {
	g := Group{Group: name, Type: typeClassic, State: d.State, Protocol: d.Protocol, Coordinator: d.Coordinator.NodeID, Members: []GroupMember{}, Err: d.Err}
	if d.State == "" || d.State == "Dead" {
		g.Err = cmp.Or[error](d.Err, kerr.GroupIDNotFound)
	}
	for _, m := range d.Members {
		member := GroupMember{ID: m.MemberID, Type: typeClassic, Instance: m.InstanceID, ClientID: m.ClientID, Host: strings.TrimPrefix(m.ClientHost, "/")}
		var assigned kadm.TopicsSet
		if c, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range c.Topics {
				assigned.Add(t.Topic, t.Partitions...)
			}
		}
		if c, ok := m.Join.AsConsumer(); ok {
			member.Topics = c.Topics
		}
		member.Assignment = assignmentOf(assigned)
		g.Members = append(g.Members, member)
	}
	return g
}

func consumerGroup(d kadm.DescribedConsumerGroup) Group {
	g := Group{
		Group: d.Group, Type: typeConsumer, State: d.State, Protocol: d.AssignorName, Coordinator: d.Coordinator.NodeID,
		Epoch: &d.Epoch, AssignmentEpoch: &d.AssignmentEpoch, Members: []GroupMember{}, Err: d.Err,
	}
	for _, m := range d.Members {
		member := GroupMember{
			ID: m.MemberID, Type: typeConsumer, Instance: m.InstanceID, ClientID: m.ClientID, Host: strings.TrimPrefix(m.ClientHost, "/"),
			Epoch: &m.MemberEpoch, Topics: m.SubscribedTopics, Assignment: assignmentOf(m.Assignment), Target: assignmentOf(m.TargetAssignment),
		}
		if m.MemberType == 0 { // KIP-1099
			member.Type = typeClassic
		}
		if m.SubscribedTopicRegex != nil {
			member.TopicRegex = *m.SubscribedTopicRegex
		}
		g.Members = append(g.Members, member)
	}
	return g
}

func assignmentOf(set kadm.TopicsSet) Assignment {
	out := Assignment{}
	for _, t := range set.Sorted() {
		out[t.Topic] = t.Partitions
	}
	return out
}

// groupOffsets returns the positions of a group in each partition of the topics that it reads or has committed.
func (a *Admin) groupOffsets(ctx context.Context, g Group) ([]GroupOffset, error) {
	fetched, err := a.FetchOffsets(ctx, g.Group)
	if err != nil {
		return nil, err
	}
	committed := kadm.OffsetResponses{}
	for _, m := range g.Members {
		for _, topic := range slices.AppendSeq(slices.Clone(m.Topics), maps.Keys(m.Assignment)) {
			committed[topic] = nil // kadm then includes the topic
		}
	}
	if maps.Copy(committed, fetched); len(committed) == 0 {
		return []GroupOffset{}, nil // kadm treats an empty list as "all topics"
	}
	topics := slices.Collect(maps.Keys(committed))
	start, err := partialOffsets(a.ListStartOffsets(ctx, topics...))
	end, endErr := partialOffsets(a.ListEndOffsets(ctx, topics...))
	return g.offsetsOf(kadm.CalculateGroupLagWithStartOffsets(kadm.DescribedGroup{}, committed, start, end)), cmp.Or(err, endErr)
}

// offsetsOf converts the lags, and adds the member that each partition is assigned to.
func (g Group) offsetsOf(lags kadm.GroupLag) []GroupOffset {
	type partition struct {
		topic  string
		number int32
	}
	owners := map[partition]*string{}
	for _, m := range g.Members {
		for topic, numbers := range m.Assignment {
			for _, n := range numbers {
				owners[partition{topic, n}] = &m.ID
			}
		}
	}
	offsets := []GroupOffset{}
	for _, l := range lags.Sorted() {
		o := GroupOffset{Topic: l.Topic, Partition: l.Partition, Member: owners[partition{l.Topic, l.Partition}]}
		if l.End.Err == nil {
			o.End = &l.End.Offset
		}
		if l.Err == nil {
			o.Lag = &l.Lag
		}
		if l.Commit.At >= 0 {
			o.Committed = &l.Commit.At
		}
		offsets = append(offsets, o)
	}
	return offsets
}

// partialOffsets accepts a list without the partitions of brokers that are down. It removes the partition -1, with which
// kadm reports a missing topic.
func partialOffsets(listed kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	if _, partial := errors.AsType[*kadm.ShardErrors](err); partial {
		err = nil
	}
	for _, partitions := range listed {
		delete(partitions, -1)
	}
	return listed, err
}
