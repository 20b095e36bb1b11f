package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/wire"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// describedMax is the number of resources in one DescribeConfigs. The response has 2 KiB for each topic.
const describedMax = 1000

// brokerRights are the operations that a broker grants the caller (KIP-430).
type brokerRights struct {
	cluster authorizer.Operations
	topics  map[string]authorizer.Operations
}

// readBrokers uses only Kafka's protocol, so it also works with Apache Kafka.
func (r *Remote) readBrokers(ctx context.Context, q query) error {
	r.state.Partial = true
	if err := r.withAdmin(ctx, awaitCurrent); err != nil {
		return err
	}
	if err := r.withAdmin(ctx, r.describeCluster); err != nil {
		return err
	}
	for _, k := range q.Kinds {
		if err := r.readKind(ctx, k, q); err != nil {
			return err
		}
	}
	return nil
}

func (r *Remote) readKind(ctx context.Context, k manifest.Kind, q query) error {
	switch k {
	case manifest.Cluster:
		return r.describeConfigs(ctx, []fsm.ConfigResource{fsm.BrokerResource("")})
	case manifest.Brokers:
		return r.readBrokerConfigs(ctx, q)
	case manifest.Groups:
		return r.readGroupConfigs(ctx, q)
	case manifest.Topics:
		return r.readTopics(ctx, q)
	case manifest.Quotas:
		return r.readQuotas(ctx)
	case manifest.ACLs:
		return r.withAdmin(ctx, r.readACLs)
	}
	return r.withAdmin(ctx, r.readUsers)
}

// awaitCurrent fails if a broker's metadata may be old. That would give a wrong plan, or a file that prunes the newest
// objects. Apache Kafka does not report the progress of all its brokers.
func awaitCurrent(ctx context.Context, a *inspect.Admin) error {
	req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "skiff", ClientSoftwareVersion: "1"}
	resp, err := req.RequestWith(ctx, a.Kafka)
	isSkiff := func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.Name == fsm.FeatureVersion }
	if err != nil || !slices.ContainsFunc(resp.SupportedFeatures, isSkiff) {
		return err
	}
	if err := a.AwaitBrokers(ctx); err != nil {
		return exit.Failed("run `skiff doctor`, or pass --controllers", "the brokers' metadata may be stale: %w", err)
	}
	return nil
}

// refusedRead adds the next step to a broker's refusal.
func refusedRead(what string, err error) error {
	if _, refused := errors.AsType[*kerr.Error](err); !refused {
		return err
	}
	return exit.Failed("ask for the right, or use fewer kinds and names, as in `skiff export --kind topics --prefix team-a.`",
		"%s: %s", what, advice.KafkaMessage(err, ""))
}

func (r *Remote) describeCluster(ctx context.Context, a *inspect.Admin) error {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations, req.IncludeFencedBrokers = true, true
	resp, err := req.RequestWith(ctx, a.Kafka)
	if err != nil {
		return err
	}
	r.rights = brokerRights{authorizer.Operations(resp.ClusterAuthorizedOperations), map[string]authorizer.Operations{}}
	for _, b := range resp.Brokers {
		r.state.Brokers[b.NodeID] = manifest.Broker{Rack: *cmp.Or(b.Rack, new("")), Open: !b.IsFenced}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// readTopics lists the moves before and after the topics, so that it misses none that starts or ends in between.
func (r *Remote) readTopics(ctx context.Context, q query) error {
	r.Warn("through a broker, this command sees only the topics that you may describe")
	r.state.MovesHidden = !r.rights.cluster.Has(authorizer.Describe)
	moves := inspect.Reassignments{}
	listMoves := func(ctx context.Context, a *inspect.Admin) error {
		if r.state.MovesHidden {
			return nil
		}
		found, err := a.Reassignments(ctx)
		maps.Copy(moves, found)
		return err
	}
	if err := r.withAdmin(ctx, listMoves); err != nil {
		return err
	}
	resp, err := wire.AskForMirrors(&kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: !q.export}).RequestWith(ctx, r)
	if err != nil {
		return err
	}
	if err := cmp.Or(r.withAdmin(ctx, listMoves), r.checkVisible(ctx, q)); err != nil {
		return err
	}
	var resources []fsm.ConfigResource
	for _, t := range resp.Topics {
		name := *cmp.Or(t.Topic, new(""))
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return advice.ItemError("topic "+name, err)
		}
		live := manifest.LiveTopic{ID: t.TopicID, Internal: t.IsInternal, Mirror: wire.MirrorOf(&t)}
		slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
		for _, p := range t.Partitions {
			if move, ok := moves[inspect.PartitionID{Topic: name, Partition: p.Partition}]; ok {
				p.Replicas = without(move.Replicas, move.RemovingReplicas...)
			}
			live.Partitions = append(live.Partitions,
				manifest.Partition{Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR})
		}
		r.state.Topics[name], r.rights.topics[name] = live, authorizer.Operations(t.AuthorizedOperations)
		if !live.Internal && q.needs(fsm.TopicResource(name)) {
			resources = append(resources, fsm.TopicResource(name))
		}
	}
	return r.describeConfigs(ctx, resources)
}

// checkVisible fails for a topic to delete that the caller may not describe. It would count as deleted already.
func (r *Remote) checkVisible(ctx context.Context, q query) error {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}} // nil would mean all
	for _, name := range slices.Sorted(maps.Keys(q.Topics)) {
		if q.Topics[name].Absent {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	resp, err := req.RequestWith(ctx, r)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return advice.ItemError("topic "+*cmp.Or(t.Topic, new("")), kerr.TopicAuthorizationFailed)
		}
	}
	return nil
}

// readBrokerConfigs skips a listed broker that does not exist. The plan refuses it.
func (r *Remote) readBrokerConfigs(ctx context.Context, q query) error {
	var resources []fsm.ConfigResource
	for _, id := range slices.Sorted(maps.Keys(r.state.Brokers)) {
		resource := fsm.BrokerResource(fmt.Sprint(id))
		if !q.needs(resource) {
			continue
		}
		if !r.state.Brokers[id].Open {
			return exit.Failed("start it, pass --controllers, or leave out the kind brokers",
				"broker %d is down, and only it can describe its configs", id)
		}
		resources = append(resources, resource)
	}
	return r.describeConfigs(ctx, resources)
}

func (r *Remote) readGroupConfigs(ctx context.Context, q query) error {
	resources := slices.Collect(maps.Keys(q.Configs))
	if q.export || q.prune {
		req := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}}
		resp, err := req.RequestWith(ctx, r)
		switch {
		case err != nil:
			return err
		case resp.Version == 0:
			return exit.Failed("leave out that kind", "%w", unsupportedKind{manifest.Groups, "that needs Kafka 4.1 or later"})
		case resp.ErrorCode != 0:
			return refusedRead("list the groups that have configs", kerr.ErrorForCode(resp.ErrorCode))
		}
		for _, g := range resp.ConfigResources {
			resources = append(resources, fsm.GroupResource(g.Name))
		}
	}
	resources = slices.DeleteFunc(resources, func(c fsm.ConfigResource) bool {
		return manifest.KindOf(c) != manifest.Groups || !q.needs(c)
	})
	slices.SortFunc(resources, manifest.CompareResources)
	return r.describeConfigs(ctx, slices.Compact(resources))
}

func (r *Remote) describeConfigs(ctx context.Context, resources []fsm.ConfigResource) error {
	for chunk := range slices.Chunk(resources, describedMax) {
		resp, err := describeRequest(chunk...).RequestWith(ctx, r)
		if err != nil {
			return err
		}
		for _, d := range resp.Resources {
			resource := fsm.ConfigResource{Type: metadatav1.ConfigResourceType(d.ResourceType), Name: d.ResourceName}
			if err := kerr.ErrorForCode(d.ErrorCode); err != nil {
				return refusedRead(fmt.Sprint("read the configs of ", resource), err)
			}
			r.state.Configs[resource] = map[string]string{}
			for _, c := range d.Configs {
				if c.Source == inspect.OwnSource(resource) {
					r.state.Configs[resource][c.Name] = strings.TrimSpace(*cmp.Or(c.Value, new("")))
				}
			}
		}
	}
	for _, resource := range resources {
		if r.state.Configs[resource] == nil {
			return fmt.Errorf("the DescribeConfigs response lacks %s", resource)
		}
	}
	return nil
}

func describeRequest(resources ...fsm.ConfigResource) *kmsg.DescribeConfigsRequest {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, r := range resources {
		req.Resources = append(req.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceType(r.Type), ResourceName: r.Name})
	}
	return req
}

func (r *Remote) readUsers(ctx context.Context, a *inspect.Admin) error {
	resp, err := viabroker.Client{Kafka: a.Kafka}.ListScramCredentials(ctx, nil)
	r.addUsers(resp)
	return refusedRead("list the users", err)
}

func (r *Remote) readACLs(ctx context.Context, a *inspect.Admin) error {
	const matchAny = 1
	resp, err := viabroker.Client{Kafka: a.Kafka}.ListAcls(ctx, &controllerv1.ListAclsRequest{
		Filter: &controllerv1.AclFilter{
			ResourceType: matchAny, PatternType: matchAny, Operation: matchAny, Permission: matchAny,
		},
	})
	if errors.Is(err, kerr.SecurityDisabled) {
		return exit.Failed(advice.ForError(err), "%w", unsupportedKind{manifest.ACLs, "the brokers have no authorizer"})
	}
	for _, entry := range resp.GetEntries() {
		acl, _ := fsm.ACLFromProto(entry) // only an id can be invalid, and there is none
		r.state.ACLs[acl] = true
	}
	return refusedRead("list the ACLs", err)
}

func (r *Remote) readQuotas(ctx context.Context) error {
	ctx, cancel := r.timed(ctx)
	defer cancel()
	quotas, err := r.Cluster.Quotas(ctx, r.image)
	for _, q := range quotas {
		put(r.state.Quotas, q.Of, q.Key, q.Value)
	}
	return err
}
