package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/human"
	"github.com/skiffmq/skiff/cmd/inspect/finding"
	"github.com/skiffmq/skiff/cmd/inspect/past"
	"github.com/skiffmq/skiff/fsm"
)

// Role is what a broker is to a partition. It is empty if the broker has no replica.
type Role string

// The roles.
const (
	RoleLeader    Role = "leader"
	RoleInSync    Role = "in sync"
	RoleOutOfSync Role = "out of sync"
	// RoleJoining is a replica that a reassignment adds, and that has not caught up yet.
	RoleJoining Role = "joining"
)

// RoleOf returns the role of a broker.
func RoleOf(p fsm.Partition, broker int32) Role {
	switch {
	case !slices.Contains(p.Replicas, broker):
		return ""
	case p.Leader == broker:
		return RoleLeader
	case slices.Contains(p.ISR, broker):
		return RoleInSync
	case slices.Contains(p.Adding, broker):
		return RoleJoining
	}
	return RoleOutOfSync
}

// Standing is the state of a broker or a replica, in words for a reader who does not know the protocol.
type Standing struct {
	Level finding.Level
	// Word is a short label, such as "down".
	Word string
	// Cause can follow "because", such as "broker 4 is down". It is empty at LevelOK, as are the following.
	Cause string
	// Detail has whole sentences on what happened and what to do. Command is the first one to type.
	Detail, Command string
}

// BrokerStanding describes a broker. For the present it adds what the latest diagnosis has found.
func (v *View) BrokerStanding(m *past.Moment, id int32) Standing {
	s := registeredStanding(m, id)
	if s.Level != finding.LevelOK {
		s.Cause = fmt.Sprintf("broker %d is %s", id, s.Word)
	}
	p := v.problemOf(m, id)
	switch {
	case p != nil && s.Level == finding.LevelOK:
		s = Standing{Level: finding.LevelWarning, Word: "needs attention", Cause: p.Cause, Detail: human.Sentences(p.Fix), Command: p.Command.String()}
	case p != nil && s.Word == "down":
		if p.Kind != finding.NodeDown { // the history has said that already
			s.Detail = human.Sentences(s.Detail, p.Cause)
		}
		s.Detail, s.Command = human.Sentences(s.Detail, p.Fix), p.Command.String()
	case s.Word == "down" && m.Live:
		s.Detail = human.Sentences(s.Detail, "start it, and read its log if it exits")
	}
	if s.Level != finding.LevelOK {
		s.Command = nextCommand(m, s.Command, fmt.Sprint("broker ", id))
	}
	return s
}

// registeredStanding uses only the metadata and its history. It sets no Cause.
func registeredStanding(m *past.Moment, id int32) Standing {
	b, ok := m.Image.Broker(id)
	switch {
	case !ok:
		return Standing{Level: finding.LevelFailure, Word: "not registered"}
	case b.HeldFenced():
		return Standing{Level: finding.LevelWarning, Word: "fenced by an operator", Detail: fencingOf(m, id), Command: fmt.Sprint("skiff broker resume ", id)}
	case b.Fenced && m.IsStarting(b):
		return Standing{Level: finding.LevelWarning, Word: "starting", Command: fmt.Sprint("skiff broker wait ", id)}
	case b.Fenced:
		return Standing{Level: finding.LevelFailure, Word: "down", Detail: fencingOf(m, id)}
	case b.InControlledShutdown:
		return Standing{Level: finding.LevelWarning, Word: BrokerShuttingDown}
	case b.Drained():
		return Standing{Level: finding.LevelOK, Word: "drained"}
	}
	return Standing{Level: finding.LevelOK, Word: BrokerActive}
}

// fencingOf says when and why a broker was fenced. It returns "" if the history does not reach back that far.
func fencingOf(m *past.Moment, id int32) string {
	for _, e := range slices.Backward(m.Why(past.Broker(id), storyEvents)) {
		for _, c := range e.Detail.GetChanges() {
			if c.GetKind() == "broker" && strings.Contains(c.GetText(), "was fenced") {
				layout := time.DateTime
				if e.Time.Truncate(24 * time.Hour).Equal(time.Now().Truncate(24 * time.Hour)) {
					layout = time.TimeOnly
				}
				return fmt.Sprintf("At %s UTC, %s.", e.Time.UTC().Format(layout), e.Cause)
			}
		}
	}
	return ""
}

// currentDiagnosis returns nil unless there is a diagnosis that describes the moment.
func (v *View) currentDiagnosis(m *past.Moment) *Diagnosis {
	if !m.Live {
		return nil
	}
	if d := v.Doctor(); d != nil && !d.Stale {
		return d
	}
	return nil
}

// problemOf returns the first problem that is in the broker itself, or nil.
func (v *View) problemOf(m *past.Moment, id int32) *Finding {
	if d := v.currentDiagnosis(m); d != nil {
		for _, p := range d.Problems {
			if slices.Equal(p.Brokers, []int32{id}) {
				return p
			}
		}
	}
	return nil
}

// ReplicaStanding says why a replica is not in the ISR, or cannot lead.
func (v *View) ReplicaStanding(m *past.Moment, p fsm.Partition, id int32) Standing {
	role, broker := RoleOf(p, id), v.BrokerStanding(m, id)
	b, ok := m.Image.Broker(id)
	switch {
	case role == RoleLeader || role == RoleInSync && p.Leader != fsm.NoLeader:
		return Standing{Level: finding.LevelOK, Word: string(role)}
	case !ok || !b.Active():
		return broker
	case !b.Online(p.DirectoryOf(id)):
		broker.Level, broker.Word, broker.Cause = finding.LevelFailure, "disk failed", fmt.Sprintf("its log directory on broker %d has failed", id)
		return broker
	case p.Leader == fsm.NoLeader:
		return Standing{Level: finding.LevelOK, Word: "waiting for a leader"}
	case b.Unwritable(p.DirectoryOf(id)):
		broker.Level, broker.Word, broker.Cause = finding.LevelWarning, "cannot write", fmt.Sprintf("the disk of broker %d is full or hangs", id)
		return broker
	}
	if d := v.currentDiagnosis(m); d != nil {
		for _, f := range d.faults {
			if f.Broker == id && (f.Leader == fsm.NoLeader || f.Leader == p.Leader) {
				return Standing{Level: finding.LevelWarning, Word: "cannot catch up", Cause: f.Cause, Detail: human.Sentences(f.Fix)}
			}
		}
	}
	if role == RoleJoining {
		return Standing{
			Level: finding.LevelWarning, Word: "copying the log", Cause: fmt.Sprintf("a reassignment is still copying it to broker %d", id),
			Command: "skiff reassign list",
		}
	}
	return Standing{
		Level: finding.LevelWarning, Word: "behind", Cause: fmt.Sprintf("broker %d has not caught up with the leader", id),
		Detail: fmt.Sprintf("Broker %d runs, and the replica rejoins by itself once it has caught up.", id),
	}
}

// nextCommand returns the command if there is one and the moment is now. Otherwise it returns the command that explains
// the subject, because advice for the past would be wrong today.
func nextCommand(m *past.Moment, command, subject string) string {
	if !m.Live {
		return fmt.Sprintf("skiff explain %s --as-of %d", subject, m.Offset)
	}
	return cmp.Or(command, "skiff explain "+subject)
}
