package remote

import (
	"bytes"
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/fsm"
	v1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// controller is the quorum's client, or a broker that forwards to it.
type controller interface {
	CreateTopics(context.Context, *v1.CreateTopicsRequest) (*v1.CreateTopicsResponse, error)
	DeleteTopics(context.Context, *v1.DeleteTopicsRequest) (*v1.DeleteTopicsResponse, error)
	CreatePartitions(context.Context, *v1.CreatePartitionsRequest) (*v1.CreatePartitionsResponse, error)
	AlterReassignments(context.Context, *v1.AlterReassignmentsRequest) (*v1.AlterReassignmentsResponse, error)
	AlterConfigs(context.Context, *v1.AlterConfigsRequest) (*v1.AlterConfigsResponse, error)
	AlterClientQuotas(context.Context, *v1.AlterClientQuotasRequest) (*v1.AlterClientQuotasResponse, error)
	CreateAcls(context.Context, *v1.CreateAclsRequest) (*v1.CreateAclsResponse, error)
	DeleteAcls(context.Context, *v1.DeleteAclsRequest) (*v1.DeleteAclsResponse, error)
	AlterScramCredentials(context.Context, *v1.AlterScramCredentialsRequest) (*v1.AlterScramCredentialsResponse, error)
}

// request turns steps with the same action into one request.
type request struct {
	to      controller
	context func(kind string) *v1.RequestContext
	dryRun  bool
}

// results has the error of each step by its name, and nil for a success.
type results = map[string]*v1.Error

func items[Item proto.Message](steps []*plan.Step) (all []Item) {
	for _, s := range steps {
		for _, item := range s.Items {
			all = append(all, item.(Item))
		}
	}
	return all
}

// inOrder reads a response that has one result for each step, in their order.
func inOrder[Result interface{ GetError() *v1.Error }](steps []*plan.Step, list []Result) results {
	out := results{}
	for i, r := range list[:min(len(list), len(steps))] {
		out[steps[i].Name] = r.GetError()
	}
	return out
}

// byName reads a response whose results name their steps. A step with several results gets its first error.
func byName[Result interface{ GetError() *v1.Error }](list []Result, name func(Result) string) results {
	out := results{}
	for _, r := range list {
		out[name(r)] = cmp.Or(out[name(r)], r.GetError())
	}
	return out
}

func topicName[Result interface{ GetName() string }](r Result) string {
	return fsm.TopicResource(r.GetName()).String()
}

func (q request) send(ctx context.Context, steps []*plan.Step) (results, error) {
	switch steps[0].Action { //nolint:exhaustive // sendTopics has the others
	case plan.Configure:
		resp, err := q.to.AlterConfigs(ctx, &v1.AlterConfigsRequest{
			Context: q.context("AlterConfigs"), ValidateOnly: q.dryRun,
			Resources: items[*v1.AlterConfigsResource](steps),
		})
		return byName(resp.GetResources(), func(r *v1.AlterConfigsResult) string {
			return fsm.ConfigResource{Type: metadatav1.ConfigResourceType(r.GetType()), Name: r.GetName()}.String()
		}), err
	case plan.SetQuota:
		resp, err := q.to.AlterClientQuotas(ctx, &v1.AlterClientQuotasRequest{
			Context: q.context("AlterClientQuotas"), ValidateOnly: q.dryRun, Entries: items[*v1.AlterQuotas](steps),
		})
		return byName(resp.GetEntries(), func(r *v1.AlterQuotasResult) string {
			entity, _ := fsm.QuotaEntityFromProto(r.GetEntity()) // an invalid one matches no step
			return plan.QuotaName(entity)
		}), err
	case plan.AddAllow, plan.AddDeny:
		resp, err := q.to.CreateAcls(ctx, &v1.CreateAclsRequest{
			Context: q.context("CreateAcls"), ValidateOnly: q.dryRun,
			Entries: items[*metadatav1.AccessControlEntry](steps),
		})
		return inOrder(steps, resp.GetResults()), err
	case plan.RemoveAllow, plan.RemoveDeny:
		resp, err := q.to.DeleteAcls(ctx, &v1.DeleteAclsRequest{
			Context: q.context("DeleteAcls"), ValidateOnly: q.dryRun, Filters: items[*v1.AclFilter](steps),
		})
		return inOrder(steps, resp.GetResults()), err
	case plan.SetPassword:
		resp, err := q.to.AlterScramCredentials(ctx, &v1.AlterScramCredentialsRequest{
			Context:      q.context("AlterUserScramCredentials"),
			ValidateOnly: q.dryRun, Upsertions: items[*v1.ScramUpsertion](steps),
		})
		return inOrder(steps, resp.GetResults()), err
	default:
		return q.sendTopics(ctx, steps)
	}
}

func (q request) sendTopics(ctx context.Context, steps []*plan.Step) (results, error) {
	switch steps[0].Action { //nolint:exhaustive // send has the others
	case plan.Create:
		resp, err := q.to.CreateTopics(ctx, &v1.CreateTopicsRequest{
			Context: q.context("CreateTopics"), ValidateOnly: q.dryRun, Topics: items[*v1.CreatableTopic](steps),
		})
		return byName(resp.GetTopics(), topicName), err
	case plan.Grow:
		resp, err := q.to.CreatePartitions(ctx, &v1.CreatePartitionsRequest{
			Context: q.context("CreatePartitions"), ValidateOnly: q.dryRun, Topics: items[*v1.GrowingTopic](steps),
		})
		return byName(resp.GetTopics(), topicName), err
	case plan.Move:
		resp, err := q.to.AlterReassignments(ctx, &v1.AlterReassignmentsRequest{
			Context:      q.context("AlterPartitionReassignments"),
			ValidateOnly: q.dryRun, Partitions: items[*v1.Reassignment](steps),
		})
		return byName(resp.GetPartitions(), func(r *v1.ReassignmentResult) string {
			return fsm.TopicResource(r.GetTopic()).String()
		}), err
	default: // by id, so that a topic which has taken the name since the plan stays
		topics := items[*v1.DeletableTopic](steps)
		resp, err := q.to.DeleteTopics(ctx,
			&v1.DeleteTopicsRequest{Context: q.context("DeleteTopics"), ValidateOnly: q.dryRun, Topics: topics})
		return byName(resp.GetTopics(), func(r *v1.DeleteTopicResult) string {
			for i, t := range topics {
				if bytes.Equal(t.GetTopicId(), r.GetTopicId()) {
					return steps[i].Name
				}
			}
			return ""
		}), err
	}
}
