package remote

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/principal"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// defaults returns a function that asks each broker for the configs that topics inherit. They are the synonyms in its
// description of any topic, which a caller without rights on the cluster may read too.
func (r *Remote) defaults(ctx context.Context) func() map[int32]plan.Defaults {
	return sync.OnceValue(func() map[int32]plan.Defaults {
		var anyTopic fsm.ConfigResource // with the quorum, the brokers describe themselves
		for resource := range r.state.Configs {
			if manifest.KindOf(resource) == manifest.Topics && !r.Cluster.HasQuorum() {
				anyTopic = resource
			}
		}
		requests, found := map[int32]kmsg.Request{}, map[int32]plan.Defaults{}
		for id := range r.state.Brokers {
			req := describeRequest(cmp.Or(anyTopic, fsm.BrokerResource(fmt.Sprint(id))))
			req.IncludeSynonyms = true
			requests[id] = req
		}
		err := r.withAdmin(ctx, func(ctx context.Context, a *inspect.Admin) error {
			responses, _ := inspect.AskEach[*kmsg.DescribeConfigsResponse](ctx, a, requests)
			for id, resp := range responses {
				if len(resp.Resources) == 1 && resp.Resources[0].ErrorCode == 0 {
					found[id] = inspect.SynonymsOf(resp.Resources[0])
				}
			}
			return nil
		})
		if err != nil || len(found) < len(requests) {
			r.Warn(fmt.Sprintf("only %d of %d brokers have described their default configs", len(found), len(requests)))
		}
		return found
	})
}

// countRecords counts the offsets of the topics that can lose records. If a leader does not respond, the number stays
// unknown. That must not stop the change, which may be needed to free a disk.
func (r *Remote) countRecords(ctx context.Context, p *plan.Plan) {
	_, changes := p.Risks()
	changes = slices.DeleteFunc(changes, func(c *plan.Change) bool { return c.Loss == nil || c.Loss.Incomplete })
	leaders := map[inspect.PartitionID]int32{}
	for _, c := range changes {
		for _, name := range c.Loss.Topics {
			for i, partition := range r.state.Topics[name].Partitions {
				leaders[inspect.PartitionID{Topic: name, Partition: int32(i)}] = partition.Leader
			}
		}
	}
	var starts, ends map[inspect.PartitionID]inspect.Offset
	if len(leaders) > 0 {
		err := r.withAdmin(ctx, func(ctx context.Context, a *inspect.Admin) error {
			starts, ends = a.OffsetsAt(ctx, leaders, inspect.OffsetStart), a.OffsetsAt(ctx, leaders, inspect.OffsetEnd)
			return nil
		})
		if err != nil {
			r.Warn(fmt.Sprint("cannot count the records: ", err))
			return
		}
	}
	for _, c := range changes {
		sum, known := int64(0), true
		for _, name := range c.Loss.Topics {
			for i := range r.state.Topics[name].Partitions {
				id := inspect.PartitionID{Topic: name, Partition: int32(i)}
				sum += ends[id].Offset - starts[id].Offset
				known = known && starts[id].Err == nil && ends[id].Err == nil
			}
		}
		if known {
			c.Loss.RecordsMax = &sum
		}
	}
}

// tryUndeletes adds each deleted topic to the state as a dry run of its undelete shows it. The topic may have been
// changed between the moment of the export and its deletion.
func (r *Remote) tryUndeletes(ctx context.Context, m *manifest.Manifest, refused map[plan.StepID]plan.Refusal) error {
	for _, name := range slices.Sorted(maps.Keys(m.Topics)) {
		want, resource := m.Topics[name], fsm.TopicResource(name)
		if _, exists := r.state.Topics[name]; exists || want.ID.IsZero() || want.Absent {
			continue
		}
		resp, err := r.undelete(ctx, &controllerv1.UndeleteTopicRequest{
			TopicId: want.ID.Bytes(), Name: name, ReplicationFactor: want.ReplicationFactor, ValidateOnly: true,
		})
		step := plan.StepID{Action: plan.Undelete, Name: resource.String()}
		empty := len(resp.GetEmptyPartitions()) + max(int(want.Partitions-resp.GetNumPartitions()), 0)
		switch {
		case err != nil && !isRefusal(err):
			return advice.QuorumError("undelete "+resource.String(), err)
		case err != nil:
			next := cmp.Or(advice.ForCode(client.CodeOf(err)), "remove that cause, then repeat the undo")
			refused[step] = plan.Refusal{Reason: client.RefusalIn(err).Message, Next: next}
		case empty > 0:
			refused[step] = plan.Refusal{
				Reason: fmt.Sprintf("no broker has the records of %d of its partitions", empty),
				Next:   fmt.Sprintf("`skiff topic undelete --id %s` recovers the others, and starts those empty", want.ID),
			}
		default:
			r.addUndeleted(resource, want.ID, resp)
		}
	}
	return nil
}

// pastDefaults returns the configs of the cluster and the brokers at the moment of an undo. If the history lacks that
// moment, it assumes that there were none. A default that is shorter than that of the files then counts as a risk.
func (r *Remote) pastDefaults(ctx context.Context, m *manifest.Manifest) map[fsm.ConfigResource]map[string]string {
	var then inspect.Result[*fsm.Image]
	if m.AsOf != nil {
		ctx, cancel := r.timed(ctx)
		defer cancel()
		then, _ = r.Cluster.ImageAt(ctx, fmt.Sprint(*m.AsOf))
	}
	past := map[fsm.ConfigResource]map[string]string{}
	for resource := range r.state.Configs {
		if resource == fsm.BrokerResource(resource.Name) {
			past[resource] = configsOf(then.Value, resource)
		}
	}
	return past
}

func (r *Remote) undelete(
	ctx context.Context, req *controllerv1.UndeleteTopicRequest,
) (*controllerv1.UndeleteTopicResponse, error) {
	if err := r.Cluster.QuorumErr(); err != nil {
		return nil, err
	}
	ctx, cancel := r.timed(ctx)
	defer cancel()
	req.Context = r.Context("UndeleteTopic")
	resp, err := r.Cluster.QuorumClient().UndeleteTopic(ctx, req)
	if e := resp.GetError(); e != nil {
		return nil, &client.Error{Code: e.GetCode(), Message: e.GetMessage()}
	}
	return resp, err
}

// isRefusal reports whether the controller has decided against a request, and would do so again.
func isRefusal(err error) bool {
	return !client.IsDenial(err) && !slices.Contains([]controllerv1.ErrorCode{
		controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED, controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT,
		controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN,
	}, client.CodeOf(err))
}

func (r *Remote) addUndeleted(resource fsm.ConfigResource, id fsm.UUID, resp *controllerv1.UndeleteTopicResponse) {
	live := manifest.LiveTopic{ID: id, Deleted: true, LastFactor: resp.GetReplicationFactor()}
	configs := map[string]string{}
	for _, record := range resp.GetDryRun().GetRecords() {
		if c := record.GetConfig(); c != nil {
			configs[c.GetKey()] = strings.TrimSpace(c.GetValue())
		} else if p := record.GetPartition(); p != nil {
			live.Partitions = append(live.Partitions, manifest.Partition{Leader: -1, Replicas: p.GetReplicas()})
		}
	}
	r.state.Topics[resource.Name], r.state.Configs[resource] = live, configs
}

// caller returns who the cluster takes the caller for. No request asks that, so it is derived from the credentials.
func (r *Remote) caller() *plan.Caller {
	if r.unrestricted {
		return nil
	}
	return r.callerAt(r.Cluster.HasQuorum())
}

// callerAt returns the caller as the quorum sees it, or else as the brokers do.
func (r *Remote) callerAt(quorum bool) *plan.Caller {
	credentials := r.Cluster.Config().Credentials
	c, store := &plan.Caller{ClusterAction: r.rights.cluster.Has(authorizer.ClusterAction)}, credentials.BrokerTLS
	switch {
	case quorum:
		store = credentials.QuorumTLS
	case credentials.User != "":
		c.Principals, c.Certain = []string{principal.User(credentials.User).String()}, true
		return c
	case credentials.SASL != nil:
		return c
	}
	c.Principals = []string{"User:ANONYMOUS"}
	if store != nil && store.Certificate() != nil {
		// The usual mapping rule gives the common name.
		c.Principals = []string{principal.User(store.Certificate().Subject.CommonName).String()}
		if name, err := principal.DistinguishedName(store.Certificate().RawSubject); err == nil {
			c.Principals = append(c.Principals, principal.User(name).String())
		}
	}
	return c
}
