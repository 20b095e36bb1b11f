package explain

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// This file decides what is wrong with a broker or a replica, and which findings concern a subject. Doctor, explain and
// the console all use it.

// Standing is the finding that matters most for a broker or a replica.
type Standing struct {
	finding.Finding
	// Word is a label that can follow "is", such as "down".
	Word string
	// Recorded is the cause that the metadata shows. It differs from Cause if doctor has observed more.
	Recorded string
}

// Running reports whether the metadata has the broker as active.
func (f Facts) Running(id int32) bool {
	b, ok := f.Image.Broker(id)
	return ok && b.Active()
}

// OfBroker classifies a broker.
func (f Facts) OfBroker(id int32) Standing {
	s, running := f.registration(id), f.Running(id)
	s.Brokers = []int32{id}
	for _, p := range f.Findings {
		switch {
		case !p.IsProblem() || !slices.Contains(p.Brokers, id) || !running && !blocks(p, id, noLeader):
			continue
		case running:
			s.Word, s.Level = "unhealthy", p.Level
		case p.Kind == finding.NodeDown:
			s.Word, s.Level = "down", finding.LevelFailure
		case s.Level == finding.LevelFailure:
			s.Word = "fenced" // its process may be running
		}
		return s.observed(p)
	}
	return s
}

func standing(level finding.Level, word string, next advice.Step, format string, args ...any) Standing {
	f := finding.New(finding.NotReady, next, format, args...)
	f.Level = level
	return Standing{*f, word, f.Cause}
}

// observed takes the cause and the next step from a finding of doctor.
func (s Standing) observed(p *finding.Finding) Standing {
	level := s.Level
	s.Finding = *p
	s.Level = level
	return s
}

// registration is the part of OfBroker that needs only the metadata and its history.
func (f Facts) registration(id int32) Standing {
	const failure, warning = finding.LevelFailure, finding.LevelWarning
	b, ok := f.Image.Broker(id)
	for mark := range f.Image.Marks(fsm.MarkRemoved) {
		if !ok && mark.Broker == id {
			return standing(failure,
				"removed", advice.Next("to add it again, start brokerd with node.id=%d and empty log directories", id),
				"an operator has removed broker %d, so its log directories cannot register again", id)
		}
	}
	resume, start := advice.Next("`skiff broker resume %d` ends that",
		id), advice.Next("start it if it has stopped; otherwise read its log")
	last, code := lastChange(f.Fencings, id)
	if last.GetReason().GetCode() == directoryFailed {
		start = advice.Next("restart it with a working log directory")
	}
	switch {
	case !ok:
		return standing(failure, "not registered",
			advice.Next("start brokerd with node.id=%d", id), "broker %d is not registered", id)
	case b.Epoch == voidEpoch:
		return standing(failure, "not registered", start, "broker %d has not registered since the metadata was restored", id)
	case b.HeldFenced():
		return standing(warning, "fenced by an operator", resume, "an operator has fenced broker %d", id)
	case b.Fenced && code == history.CodeRegistered:
		return standing(warning, "starting", advice.Next("`skiff broker wait %d` returns when it is in sync", id),
			"broker %d registered at %s and has not been unfenced since", id, formatTime(last.GetTimeMs()))
	case b.Fenced && last != nil:
		return standing(failure, "down", start, "broker %d was fenced at %s: %s",
			id, formatTime(last.GetTimeMs()), cmp.Or(Reason(last), "no reason is recorded"))
	case b.Fenced:
		return standing(failure, "down", start, "broker %d is fenced", id)
	case b.InControlledShutdown:
		return standing(warning, "shutting down",
			advice.Step{}, "broker %d is handing over its leaderships before it stops", id)
	case f.Image.Removing(id):
		return standing(finding.LevelNote, "being removed",
			advice.Next("`skiff balance status` shows the moves; `skiff broker remove --cancel %d` keeps the broker", id),
			"an operator is removing broker %d: %d replicas must still move to other brokers", id, f.Image.NumReplicasOf(id))
	case b.Drained():
		return standing(finding.LevelNote, "drained", resume,
			"an operator has drained broker %d: it gets no new replicas, and leads only what no other broker can lead", id)
	}
	return standing(finding.LevelOK, "active", advice.Step{}, "")
}

// lastChange returns the event that last registered or fenced a broker, or nil.
func lastChange(events []*quorumv1.HistoryEvent, id int32) (_ *quorumv1.HistoryEvent, code string) {
	subject := fmt.Sprint(id)
	for _, e := range slices.Backward(events) {
		for _, c := range e.GetChanges() {
			if code := c.GetCode(); c.GetSubject() == subject && (code == history.CodeRegistered || code == history.CodeFenced) {
				return e, code
			}
		}
	}
	return nil, ""
}

// OfReplica says why a replica is not in the ISR, or cannot lead. Its Word is empty if it works.
func (f Facts) OfReplica(p fsm.Partition, id int32) (s Standing) {
	const warning = finding.LevelWarning
	b, _ := f.Image.Broker(id)
	fault, wait := f.blocker(p,
		id), advice.Next("replica %d must catch up with leader %d; it then joins the ISR by itself", id, p.Leader)
	switch {
	case p.Leader != noLeader && slices.Contains(p.ISR, id):
		return standing(finding.LevelOK, "", advice.Step{}, "")
	case !f.Running(id):
		return f.OfBroker(id)
	case !b.Online(p.DirectoryOf(id)):
		s = standing(finding.LevelFailure, "missing a disk",
			advice.Step{}, "its log directory %s on broker %d is offline", p.DirectoryOf(id), id)
	case p.Leader == noLeader:
		return standing(finding.LevelOK, "waiting for a leader", advice.Step{}, "its broker is active")
	case b.Unwritable(p.DirectoryOf(id)):
		s = standing(warning, "unable to write", advice.Step{}, "its disk on broker %d is full or hangs", id)
	case fault != nil:
		s = standing(warning, "unable to catch up", advice.Step{}, "it cannot copy from leader %d", p.Leader)
	case slices.Contains(p.Adding, id): // the metadata does not show which copies run
		s = standing(warning, "copying the log",
			advice.Next("%s; `skiff reassign list` shows the progress", wait), copying, p.Leader)
	default:
		s = standing(warning, "behind", wait, "its broker is alive, but it has not caught up with leader %d", p.Leader)
	}
	if fault != nil {
		return s.observed(fault)
	}
	return s
}

// blocks reports whether p is a fault of the broker itself, or of its link to a leader.
func blocks(p *finding.Finding, broker, leader int32) bool {
	return p.Blocks && slices.Contains(p.Brokers, broker) &&
		(len(p.Brokers) == 1 || p.Brokers[1] == leader && broker != leader)
}

// blocker returns the fault that keeps a replica from working, or nil.
func (f Facts) blocker(p fsm.Partition, replica int32) *finding.Finding {
	if i := slices.IndexFunc(f.Findings, func(found *finding.Finding) bool { return blocks(found, replica, p.Leader) }); i >= 0 {
		return f.Findings[i]
	}
	return nil
}

// About returns the findings that match or that concern everything, in doctor's order.
func (f Facts) About(match func(*finding.Finding) bool) []*finding.Finding {
	return slices.DeleteFunc(slices.Clone(f.Findings), func(p *finding.Finding) bool { return !p.Everything && !match(p) })
}

// AboutBroker returns the findings that name a broker.
func (f Facts) AboutBroker(id int32) []*finding.Finding {
	return f.About(func(p *finding.Finding) bool { return slices.Contains(p.Brokers, id) })
}

// AboutGroup returns the findings that name a group, and the problems of its coordinator.
func (f Facts) AboutGroup(name string, coordinator int32) []*finding.Finding {
	return f.About(func(p *finding.Finding) bool {
		return p.Kind != finding.Group && p.Group == name && name != "" ||
			blocks(p, coordinator, noLeader) || troublesClients(p, coordinator)
	})
}

// AboutPartition returns the findings that name a partition, and the problems of its brokers.
func (f Facts) AboutPartition(topic string, number int32, p fsm.Partition) []*finding.Finding {
	name := fmt.Sprintf("%s-%d", topic, number)
	return f.About(func(found *finding.Finding) bool {
		return found.Topic == topic || slices.Contains(found.Partitions, name) ||
			found.Group == "" && troublesClients(found, p.Leader) ||
			slices.ContainsFunc(p.Replicas, func(id int32) bool { return blocks(found, id, p.Leader) })
	})
}

// troublesClients reports whether p is a problem that any client of the broker can meet.
func troublesClients(p *finding.Finding, broker int32) bool {
	return p.IsProblem() && (p.Kind == finding.Disk || p.Kind == finding.Refusal) &&
		p.Topic == "" && p.Partitions == nil && slices.Contains(p.Brokers, broker)
}
