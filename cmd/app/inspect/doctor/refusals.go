package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// refusalDelay is the time that a broker gets to report a new refusal. It sends one within 250 ms.
const refusalDelay = 500 * time.Millisecond

// refusals returns one finding for each reason and subject that brokers report, with the example of the first broker.
func (s *brokerSurvey) refusals() (list []*Finding) {
	byReason := map[string]*Finding{}
	for _, b := range s.brokers {
		for _, r := range b.current().GetRefusals() {
			f := b.refusalFinding(r)
			if key := fmt.Sprintln(f.Level, r.GetReason(), f.Topic, f.Partitions, f.Group); byReason[key] != nil {
				byReason[key].Brokers = append(byReason[key].Brokers, b.ID)
			} else {
				list, byReason[key] = append(list, f), f
			}
		}
		if n := b.current().GetRefusalsOmitted(); n > 0 {
			list = append(list,
				finding.Note(finding.Refusal, next("the metric skiff_broker_refusals_total has all"),
					"%s has %d more reasons than fit into its report", b.name(), n).Of(b.ID))
		}
	}
	for _, f := range list {
		if len(f.Brokers) > 1 {
			f.Cause += "; these brokers report it too: " + inspect.IDs(f.Brokers[1:])
		}
		for i, c := range s.image.Configs(fsm.TopicResource(f.Topic)) { // one of them is often the cause
			if i == 0 {
				f.Cause += "; the topic has"
			}
			f.Cause += fmt.Sprintf(" %s=%.40s", c.Key, c.Value)
		}
	}
	return list
}

// refusalFinding repeats what the broker has observed, so it is also true for a reason that this build does not know.
func (b *probedBroker) refusalFinding(r *quorumv1.Refusal) *Finding {
	cause := b.name() + " reports: " + r.GetReason()
	ago := func(ms int64) string { return human.Duration(max(inspect.Milliseconds(ms)+b.healthAge, time.Second)) }
	if r.GetCount() == 1 {
		cause += fmt.Sprintf(" (once, %s ago)", ago(r.GetLastAgeMs()))
	} else if r.GetCount() > 1 {
		cause += fmt.Sprintf(" (%d times in the last %s, last %s ago)",
			r.GetCount(), ago(r.GetFirstAgeMs()), ago(r.GetLastAgeMs()))
	}
	if r.GetExample() != "" {
		cause += ": " + r.GetExample()
	}
	step := advice.Step{Fix: r.GetFix()}.Or(next("the log of %s or of the client may have more", b.name()))
	if len(r.GetCommand()) > 0 {
		step = next("%s; see %s", step, advice.Args(r.GetCommand()))
	}
	f := finding.Note(finding.Refusal, step, "%s", cause).Of(b.ID)
	if r.GetSevere() && r.GetOngoing() {
		f.Level = finding.LevelWarning
	}
	if f.Topic, f.Group = r.GetTopic(), r.GetGroup(); f.Topic == "" && r.GetPartition() != "" {
		f.Partitions = []string{r.GetPartition()}
	}
	return f
}

// nameDeletions adds to the refusals of a topic that it was deleted. Creating it again would hide its records.
// Without the history, a refusal stays as the broker has reported it.
func nameDeletions(ctx context.Context, c *inspect.Cluster, img *fsm.Image, notes []*Finding) {
	ctx, cancel := context.WithTimeout(ctx, inspect.HungAfter)
	defer cancel()
	for _, f := range notes {
		if f.Kind != finding.Refusal || fsm.CheckTopicName(f.Topic) != nil {
			continue
		}
		// A client may have created it again.
		history, _ := c.Events(ctx, inspect.UpTo(img, &quorumv1.HistoryRequest{Topic: f.Topic, Newest: 2}))
		deletes := func(c *quorumv1.HistoryChange) bool {
			return c.GetKind() == "topic" && c.GetSubject() == f.Topic && c.GetAfter() == ""
		}
		if i := slices.IndexFunc(history.List, func(e *quorumv1.HistoryEvent) bool { return slices.ContainsFunc(e.GetChanges(), deletes) }); i >= 0 {
			f.Cause += fmt.Sprintf("; topic %s was deleted at %s",
				f.Topic, time.UnixMilli(history.List[i].GetTimeMs()).UTC().Format(time.RFC3339))
			if _, exists := img.TopicByName(f.Topic); exists {
				f.Cause += ", and exists again"
			} else {
				f.Step = next("if that was a mistake, run `skiff topic undelete %s` before the name is used again; otherwise %s",
					f.Topic, f.Step)
			}
		}
	}
}

// connectionRefusal returns the limit at which the broker refuses new connections now, or nil. b may be nil.
func (b *probedBroker) connectionRefusal() *Finding {
	if b == nil {
		return nil
	}
	for _, r := range b.current().GetRefusals() {
		if r.GetBlocksConnections() && r.GetOngoing() {
			return b.refusalFinding(r)
		}
	}
	return nil
}

// awaitRefusals reads the reports of a node again if a running broker has dropped a probe without a reported reason.
// The probe may have been the first connection above a limit.
func (s *brokerSurvey) awaitRefusals(ctx context.Context, quorum *client.Client, node *inspect.Node) error {
	unexplained := slices.ContainsFunc(s.brokers, func(b *probedBroker) bool {
		return b.Active() && b.connectionRefusal() == nil && slices.ContainsFunc(b.probes, listenerProbe.dropped)
	})
	if !unexplained || !sleep.For(ctx, refusalDelay) {
		return nil
	}
	reports, err := quorum.ListHealth(ctx, node.Address)
	for _, r := range reports {
		if b := s.broker(r.GetBrokerId()); b != nil && r.GetHealth().GetBrokerEpoch() == b.Epoch &&
			inspect.Milliseconds(r.GetAgeMs()) <= inspect.HealthAgeMax {
			b.health, b.healthAge = r.GetHealth(), inspect.Milliseconds(r.GetAgeMs())
		}
	}
	return err
}

// dropped reports whether the probe reached the port, and then failed for another reason than a certificate or a wrong
// broker.
func (p listenerProbe) dropped() bool {
	return p.connected && p.err != nil && !errors.Is(p.err, errOtherBroker) &&
		certificateProblem("", "", client.DialFailureOf(p.err), "") == nil
}

// refusals returns the clients that quorum nodes refuse, and their background tasks that fail. The quorum works anyway.
func (s Quorum) refusals() (list []*Finding) {
	for _, n := range s.Nodes {
		if from := n.Response.Status.GetMisdirectedClient(); from != "" {
			list = append(list, finding.Note(finding.Refusal,
				next("put the address of a broker into bootstrap.servers of that client; `skiff broker list` shows them"),
				"a Kafka client at %s has connected to %s in the last minute, but %s is not the address of a broker",
				from, n.Name(), n.Address))
		}
		if failure := n.Response.Status.GetHistoryError(); failure != "" {
			list = append(list, finding.New(finding.Refusal,
				next("check the free space and the permissions of its data directory"),
				"%s cannot write its history, which delays its snapshots: %s", n.Name(), failure))
		}
		if failure := n.Response.Status.GetArchiveError(); failure != "" {
			list = append(list, finding.New(finding.Refusal, next("check snapshot.archive.dir of that node; until its next attempt succeeds, use `skiff snapshot save FILE`"),
				"%s cannot archive snapshots: %s", n.Name(), failure))
		}
	}
	return list
}
