package remote

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/cmd/app/manifest/plan"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// batchCost limits a request to about this many metadata records. The controller accepts 10,000, but a smaller
	// request delays its other work less.
	batchCost = 2000
	// A step that controller_mutation_rate rejects is sent again after throttlePause, at most throttledMax times.
	throttlePause, throttledMax = time.Second, 600
)

// rejection is the cluster's error for one step.
type rejection struct {
	step *plan.Step
	err  *controllerv1.Error
}

func placeOf(s *plan.Step) string { return strings.TrimPrefix(string(s.At)+": ", ": ") }

// failure returns the error for the first rejection. outcome says what has happened to the cluster.
func failure(rejected []rejection, outcome string) error {
	first := rejected[0]
	if more := len(rejected) - 1; more > 0 {
		outcome = fmt.Sprintf("%d more steps are refused; %s", more, outcome)
	}
	return exit.Failed(advice.ForCode(first.err.GetCode()), "%s%s: %s; %s",
		placeOf(first.step), first.step.Name, first.err.GetMessage(), outcome)
}

// Run sends the steps in order, and stops at the first failure.
func (r *Remote) Run(ctx context.Context, p *plan.Plan) error {
	done := 0
	for _, batch := range batches(p.Steps) {
		for pauses := 0; len(batch) > 0; pauses++ {
			r.Progress("applying", done, len(p.Steps))
			rejected, err := r.send(ctx, batch, false)
			if err != nil {
				return exit.Failed("run the same command again; it goes on with the remaining steps",
					"%w; at least %d of %d steps are done", err, done, len(p.Steps))
			}
			if len(rejected) < len(batch) {
				pauses = 0
			}
			done += len(batch) - len(rejected)
			outcome := fmt.Sprintf("%d of %d steps are done", done, len(p.Steps))
			if refused := slices.DeleteFunc(slices.Clone(rejected), throttled); len(refused) > 0 {
				return failure(refused, outcome)
			}
			if len(rejected) > 0 && (pauses == throttledMax || !sleep.For(ctx, throttlePause)) {
				return failure(rejected, outcome)
			}
			batch = nil
			for _, f := range rejected {
				batch = append(batch, f.step)
			}
		}
	}
	return nil
}

func throttled(f rejection) bool { return int16(f.err.GetCode()) == kerr.ThrottlingQuotaExceeded.Code }

// validate sends the steps as dry runs.
func (r *Remote) validate(ctx context.Context, p *plan.Plan) (all []rejection, _ error) {
	var steps []*plan.Step
	for _, s := range p.Steps {
		steps = append(steps, withoutMinISR(s))
	}
	done := 0
	for _, batch := range batches(steps) {
		r.Progress("checking", done, len(steps))
		rejected, err := r.send(ctx, batch, true)
		if err != nil {
			fix := advice.ForCode(client.CodeOf(err))
			if batch[0].SameRequest {
				fix = cmp.Or(fix, "apply the configs of the topics first, and the weaker default in a second run")
			}
			return nil, exit.Failed(fix, "%s%w; nothing was changed", placeOf(batch[0]), err)
		}
		all = append(all, slices.DeleteFunc(rejected, throttled)...)
		done += len(batch)
	}
	return all, nil
}

// withoutMinISR takes a topic's new min.insync.replicas out of a dry run. Its limit depends on earlier steps, so the
// plan has checked it.
func withoutMinISR(s *plan.Step) *plan.Step {
	if r, _ := s.Object.(fsm.ConfigResource); manifest.KindOf(r) != manifest.Topics || len(s.Items) != 1 {
		return s
	}
	out := *s
	out.Items = []proto.Message{proto.Clone(s.Items[0])}
	switch item := out.Items[0].(type) {
	case *controllerv1.CreatableTopic:
		item.Configs = slices.DeleteFunc(item.Configs, func(c *controllerv1.TopicConfig) bool {
			return c.GetKey() == topicconfig.MinInSyncReplicas && item.GetReplicationFactor() > 0
		})
	case *controllerv1.AlterConfigsResource:
		item.Changes = slices.DeleteFunc(item.Changes, func(c *controllerv1.ConfigChange) bool {
			return c.GetKey() == topicconfig.MinInSyncReplicas
		})
	}
	return &out
}

// batches groups neighbouring steps with the same action into requests.
func batches(steps []*plan.Step) (all [][]*plan.Step) {
	cost := 0
	for i, s := range steps {
		continues := i > 0 && s.Action == steps[i-1].Action && s.SameRequest == steps[i-1].SameRequest
		cost += costOf(s)
		if !continues || cost > batchCost && !s.SameRequest {
			all, cost = append(all, nil), costOf(s)
		}
		all[len(all)-1] = append(all[len(all)-1], s)
	}
	return all
}

// costOf estimates the records of a step, or the controller's work for it.
func costOf(s *plan.Step) int {
	if s.Action == plan.Undelete || s.Action == plan.SetPassword {
		return batchCost // a request has one topic, and names a user only once
	}
	if s.Action == plan.RemoveAllow || s.Action == plan.RemoveDeny {
		return batchCost / 100 // the controller compares each filter with every ACL
	}
	cost := len(s.Changes)
	for _, item := range s.Items {
		cost += 1 + proto.Size(item)/100
		if t, ok := item.(*controllerv1.CreatableTopic); ok {
			cost += max(int(t.GetNumPartitions()), 1)
		} else if t, ok := item.(*controllerv1.GrowingTopic); ok {
			cost += int(t.GetCount())
		}
	}
	return cost
}

// send makes one request, and returns the steps that the cluster has rejected.
func (r *Remote) send(ctx context.Context, batch []*plan.Step, dryRun bool) (rejected []rejection, err error) {
	var results results
	switch action := batch[0].Action; {
	case action == plan.Undelete:
		return nil, r.sendUndelete(ctx, batch[0], dryRun)
	case r.Cluster.HasQuorum():
		ctx, cancel := r.timed(ctx)
		defer cancel()
		results, err = request{r.Cluster.QuorumClient(), r.Context, dryRun}.send(ctx, batch)
		if err != nil {
			err = advice.QuorumError(fmt.Sprint(action, " ", batch[0].Name), err)
		}
	case dryRun && !slices.Contains(kafkaValidates, action):
		return r.checkRights(batch), nil
	default:
		err = r.withAdmin(ctx, func(ctx context.Context, a *inspect.Admin) (err error) {
			results, err = request{viabroker.Client{Kafka: a.Kafka}, r.Context, dryRun}.send(ctx, batch)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	for _, s := range batch {
		result, answered := results[s.Name]
		if !answered {
			return nil, fmt.Errorf("the response has no result for %s", s.Name)
		} else if result != nil {
			rejected = append(rejected, rejection{s, result})
		}
	}
	return rejected, nil
}

func (r *Remote) sendUndelete(ctx context.Context, s *plan.Step, dryRun bool) error {
	req := s.Items[0].(*controllerv1.UndeleteTopicRequest)
	req.ValidateOnly = dryRun
	resp, err := r.undelete(ctx, req)
	if empty := resp.GetEmptyPartitions(); len(empty) > 0 {
		return fmt.Errorf("the partitions %v of %s have lost their records since the plan was made", empty, s.Name)
	} else if err != nil {
		return advice.QuorumError("undelete "+s.Name, err)
	}
	return nil
}

// kafkaValidates lists the actions for which Kafka's protocol has a dry run.
var kafkaValidates = []plan.Action{plan.Create, plan.Configure, plan.Grow, plan.SetQuota}

// checkRights stands in for the dry run of the other actions.
func (r *Remote) checkRights(batch []*plan.Step) (rejected []rejection) {
	for _, s := range batch {
		has, right := r.rights.cluster, authorizer.Alter
		code, where := kerr.ClusterAuthorizationFailed.Code, "the cluster"
		if s.Action == plan.Delete {
			has, right = r.rights.topics[s.Object.(fsm.ConfigResource).Name], authorizer.Delete
			code, where = kerr.TopicAuthorizationFailed.Code, "the topic"
		}
		if !has.Has(right) {
			rejected = append(rejected, rejection{s, &controllerv1.Error{
				Code: controllerv1.ErrorCode(code), Message: fmt.Sprintf("this step needs %s on %s", right, where),
			}})
		}
	}
	return rejected
}
