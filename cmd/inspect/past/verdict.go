package past

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/skiffmq/skiff/cmd/human"
	"github.com/skiffmq/skiff/cmd/inspect/finding"
	"github.com/skiffmq/skiff/fsm"
)

// Verdict describes a moment in a few sentences, from the metadata alone.
type Verdict struct {
	Level finding.Level `json:"level"`
	// Headline is the cause, and Detail its effect on the partitions.
	Headline string `json:"headline"`
	Detail   string `json:"detail"`
	// Command shows more, or is the next step. It is empty if everything works.
	Command string `json:"command"`
}

// Verdict describes the moment.
func (m *Moment) Verdict() Verdict {
	s := m.Summary()
	v := Verdict{Level: finding.LevelWarning, Detail: s.detail()}
	if s.Leaderless+s.BelowMinISR > 0 {
		v.Level = finding.LevelFailure
	}
	v.Headline, v.Command = m.brokerTrouble()
	switch {
	case !m.Image.Confirmed():
		return Verdict{v.Level, "The quorum was restored, and awaits confirmation.", v.Detail, "skiff quorum awaiting"}
	case len(s.Brokers) == 0 && s.Partitions == 0:
		return Verdict{finding.LevelWarning, "No broker is registered.", "", "skiff doctor"}
	case v.Headline != "":
	case s.Leaderless > 0:
		v.Headline = "Some partitions are offline."
	case s.Problems() > 0:
		v.Headline = "Some replicas are out of sync."
	default:
		return Verdict{Level: finding.LevelOK, Headline: "Everything works.", Detail: v.Detail}
	}
	v.Command = cmp.Or(v.Command, "skiff explain "+s.worstPartition())
	if !m.Live {
		v.Command += fmt.Sprint(" --as-of ", m.Offset)
	}
	return v
}

// brokerTrouble describes the brokers that are not active. Both results are empty if all are.
func (m *Moment) brokerTrouble() (headline, command string) {
	var fenced []int32
	var first *fsm.Broker
	for b := range m.Image.Brokers() {
		if b.Fenced {
			fenced = append(fenced, b.ID)
		}
		if !b.Active() && (first == nil || b.Fenced && !first.Fenced) {
			first = b
		}
	}
	if first == nil {
		return "", ""
	}
	state := "is down"
	switch {
	case len(fenced) > 1:
		return "Brokers " + human.List(fenced) + " are down.", fmt.Sprint("skiff explain broker ", first.ID)
	case first.HeldFenced():
		state = "is fenced by an operator"
	case !first.Fenced:
		state = "is shutting down"
	case m.IsStarting(first):
		state = "is starting"
	}
	return fmt.Sprintf("Broker %d %s.", first.ID, state), fmt.Sprint("skiff explain broker ", first.ID)
}

// IsStarting reports whether the last change of a fenced broker is its registration, which has the offset of its epoch.
func (m *Moment) IsStarting(b *fsm.Broker) bool {
	last := m.Why(Broker(b.ID), 1)
	return len(last) == 1 && last[0].Detail.GetMetadataOffset() <= b.Epoch
}

func (s *Summary) worstPartition() string {
	var worst TopicSummary
	for _, t := range s.Topics {
		if t.worstHealth > worst.worstHealth {
			worst = t
		}
	}
	return fmt.Sprintf("%s-%d", worst.Name, worst.worst)
}

// detail describes the partitions, the worst first.
func (s *Summary) detail() string {
	var sentences []string
	say := func(n int, one, several string) {
		if n == 1 {
			sentences = append(sentences, "1 partition "+one)
		} else if n > 1 {
			sentences = append(sentences, human.Count(n, "partition")+" "+several)
		}
	}
	say(s.Leaderless, "has no leader.", "have no leader.")
	say(s.BelowMinISR, "is below min.insync.replicas and refuses writes with acks=all.", "are below min.insync.replicas and refuse writes with acks=all.")
	inSync, accept := s.inSync(), " All of them accept writes."
	if len(sentences) > 0 {
		accept = " These accept writes."
	}
	say(s.UnderReplicated, "has "+inSync+" It accepts writes.", "have "+inSync+accept)
	if s.Problems() == 0 {
		on := s.hosts()
		say(s.Partitions, on+" is fully replicated.", on+" are fully replicated.")
	}
	say(s.Moving, "is moving.", "are moving.")
	if s.Partitions == 0 {
		return "There are no topics yet."
	}
	return strings.Join(sentences, " ")
}

func (s *Summary) inSync() string {
	var all shape
	for _, t := range s.Topics {
		all = all.with(t.shape)
	}
	if all == mixedShapes {
		return "replicas out of sync."
	}
	return fmt.Sprintf("%d of %d replicas in sync.", all.inSync, all.replicas)
}

// hosts counts the brokers that have replicas.
func (s *Summary) hosts() string {
	n := 0
	for _, b := range s.Brokers {
		n += min(b.Replicas, 1)
	}
	return "on " + human.Count(n, "broker")
}
