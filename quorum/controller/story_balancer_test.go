package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func (w *world) balancerCommands() map[string]func(*datadriven.TestData) string {
	return map[string]func(*datadriven.TestData) string{
		"cluster": w.cmdCluster, "disks": w.cmdDisks, "balancer": w.cmdBalancer,
		"catch-up": w.cmdCatchUp, "remove": w.cmdRemove,
		"balance-status": w.cmdBalanceStatus, "balance-apply": w.cmdBalanceApply,
	}
}

// planned adapts a decision that needs a plan, as package rpc does.
func planned[Req, Resp any](
	decide func(*BalancePlan, *fsm.Image, *Env, Req) Decision[Resp], remove ...int32,
) func(*fsm.Image, *Env, Req) Decision[Resp] {
	return func(img *fsm.Image, env *Env, req Req) Decision[Resp] {
		plan, err := PrepareBalance(img, env, remove).Reply.Plan()
		if err != nil {
			return refuse[Resp](controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_SERVER_ERROR, "%v", err)
		}
		return decide(plan, img, env, req)
	}
}

// cmdCluster starts brokers, and creates the topics of its input. It prints nothing.
func (w *world) cmdCluster(d *datadriven.TestData) string {
	w.cmdBrokers(d)
	w.cmdCreate(&datadriven.TestData{Input: d.Input})
	return w.cmdDisks(&datadriven.TestData{})
}

// cmdDisks reports usage for all unfenced brokers. Replicas have 1 GiB, and disks 100 GiB. "full=2" fills a disk.
func (w *world) cmdDisks(d *datadriven.TestData) string {
	w.reportDisks(100<<30, toIDs(w.t, w.options(d).list("full")))
	return ""
}

func (w *world) reportDisks(capacity int64, full []int32) {
	for b := range w.img.Brokers() {
		if b.Fenced {
			continue
		}
		disk := &controllerv1.DirectoryUsage{Directory: b.Directories[0].Bytes(), CapacityBytes: capacity, FreeBytes: capacity}
		req := &controllerv1.ReportUsageRequest{
			BrokerId: b.ID, BrokerEpoch: b.Epoch, Replace: true, Directories: []*controllerv1.DirectoryUsage{disk},
		}
		for id := range w.img.PartitionsOf(b.ID) {
			if p, _ := w.img.Partition(id); !slices.Contains(p.Adding, b.ID) {
				req.Topics = append(req.Topics, &controllerv1.TopicUsage{
					TopicId: id.Topic.Bytes(), PartitionIds: []int32{id.Partition}, SizeBytes: []int64{1 << 30},
				})
				disk.FreeBytes -= 1 << 30
			}
		}
		if slices.Contains(full, b.ID) {
			disk.FreeBytes = 0
		}
		if out := commit(w, ReportUsage(w.img, w.env, req), nil); out != "" {
			w.t.Fatalf("%s", out)
		}
	}
}

// cmdBalancer runs the balancer once a second for a time, and prints each batch with the time of its round.
func (w *world) cmdBalancer(d *datadriven.TestData) string {
	total, err := time.ParseDuration(d.CmdArgs[0].Key)
	if err != nil {
		w.t.Fatalf("balancer: %v", err)
	}
	var out strings.Builder
	plans := 0
	for at := time.Second; at <= total; at += time.Second {
		w.env.Now = w.env.Now.Add(time.Second)
		w.beatAll(nil)
		check := CheckBalance(w.img, w.env)
		text := commit(w, check, nil)
		if check.Reply != nil {
			plan, err := check.Reply.Plan()
			if err != nil {
				w.t.Fatalf("%v", err)
			}
			plans++
			text += commit(w, plan.StartMoves(w.img, w.env), nil)
		}
		if text != "" {
			fmt.Fprintf(&out, "after %s:\n%s", at, text)
		}
	}
	return out.String() + when(w.options(d).has("count"), counted(plans, "plan")+"\n")
}

// cmdCatchUp brings all active replicas into their ISRs, and reports the new usage.
func (w *world) cmdCatchUp(*datadriven.TestData) string {
	for topic := range w.img.Topics() {
		for n, p := range topic.Partitions() {
			isr := datadriven.CmdArg{Key: "isr"}
			for _, id := range p.Replicas {
				if active(w.img)(id) {
					isr.Vals = append(isr.Vals, fmt.Sprint(id))
				}
			}
			if p.Leader != noLeader && len(isr.Vals) > len(p.ISR) {
				w.cmdAlter(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: fmt.Sprintf("%s-%d", topic.Name(), n)}, isr}})
			}
		}
	}
	return w.cmdDisks(&datadriven.TestData{})
}

// cmdRemove removes brokers: "remove ids=4,5". "cancel" cancels that, and "tls" gives the cluster certificates.
func (w *world) cmdRemove(d *datadriven.TestData) string {
	o := w.options(d)
	if o.has("tls") {
		w.env.Certificates = Certificates{Used: true, BrokerName: func(id int32) string { return fmt.Sprint("skiff://prod/broker/", id) }}
	}
	req := &controllerv1.RemoveBrokersRequest{BrokerIds: toIDs(w.t, o.list("ids")), KeepCertificate: o.has("keep-certificate")}
	decide := planned((*BalancePlan).RemoveBrokers, req.GetBrokerIds()...)
	if o.has("cancel") {
		decide = CancelRemovals
	}
	return commit(w, mutate(w, decide, req), func(r *controllerv1.RemoveBrokersResponse) string {
		return when(len(r.GetSkipped()) > 0, fmt.Sprintf("skipped %v\n", r.GetSkipped())) + balancePlanText(r.GetPlan())
	})
}

func (w *world) cmdBalanceStatus(*datadriven.TestData) string {
	return commit(w,
		planned((*BalancePlan).DescribeBalance)(w.img, w.env, nil), func(r *controllerv1.DescribeBalanceResponse) string {
			text := fmt.Sprintf("mode %s, %d running\n", r.GetMode(), r.GetRunning()) +
				when(r.GetWaiting() != "", "waiting: "+r.GetWaiting()+"\n")
			for _, problem := range r.GetProblems() {
				text += "stuck: " + problem + "\n"
			}
			return text + balancePlanText(r.GetPlan())
		})
}

func (w *world) cmdBalanceApply(*datadriven.TestData) string {
	return commit(w, mutate(w, planned((*BalancePlan).ApplyBalance), &controllerv1.ApplyBalanceRequest{}), nil)
}

func balancePlanText(p *controllerv1.BalancePlan) (text string) {
	for _, m := range p.GetMoves() {
		text += fmt.Sprintf("plan %s-%d: %v -> %v\n", m.GetTopic(), m.GetPartitionId(), m.GetFrom(), m.GetTo())
	}
	return text
}

func (w *world) markText(m *metadatav1.BalanceMark) string {
	subject := fmt.Sprint("broker ", m.GetBrokerId())
	if m.GetKind() == fsm.MarkMoved {
		subject = fmt.Sprintf("%s-%d", w.topicName(m.GetId()), m.GetPartitionId())
	}
	if m.GetKind() == fsm.MarkVacated {
		subject = fmt.Sprintf("%s-%d on %s", w.topicName(m.GetId()), m.GetPartitionId(), subject)
	}
	kind := strings.ToLower(strings.TrimPrefix(m.GetKind().String(), "MARK_KIND_"))
	return fmt.Sprintf("%smark %s: %s%s",
		when(m.GetTimeMs() == 0, "delete "), subject, kind, when(m.GetByOperator(), " by an operator"))
}
