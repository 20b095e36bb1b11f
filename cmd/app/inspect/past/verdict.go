package past

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// Verdict describes a subject in a few sentences.
type Verdict struct {
	Level    finding.Level `json:"level"`
	Headline string        `json:"headline"`
	Detail   string        `json:"detail,omitempty"`
	// Command shows more, or is the next step. It is empty if everything works.
	Command advice.Args `json:"command,omitempty"`
	// Finding is the source of the cause and the next step. It may be nil.
	Finding *finding.Finding `json:"finding,omitempty"`
}

// VerdictOf presents one finding.
func VerdictOf(f *finding.Finding) Verdict {
	return Verdict{f.Level, human.Sentences(f.Cause), human.Sentences(f.Fix), f.Command, f}
}

// With adds the first problem of a list. If all is well otherwise, it adds the first note that needs attention.
func (v Verdict) With(list []*finding.Finding) Verdict {
	i, well := slices.IndexFunc(list, (*finding.Finding).IsProblem), v.Level == finding.LevelOK ||
		v.Level == finding.LevelNote
	if i < 0 && well {
		i = slices.IndexFunc(list, (*finding.Finding).NeedsAttention)
	}
	if i < 0 {
		return v
	}
	f := list[i]
	if f.Everything && (f.IsProblem() || v.Level == finding.LevelOK) || well && f.IsProblem() {
		return VerdictOf(f)
	}
	if v.Finding, v.Detail = f, human.Sentences(v.Detail, f.Cause, f.Fix); well {
		v.Level = f.Level
	}
	if f.Command != nil {
		v.Command = f.Command
	}
	return v
}

// Facts returns the metadata with the findings of doctor, and with the history of those given brokers that are fenced.
func (m *Moment) Facts(findings []*finding.Finding, brokers ...int32) explain.Facts {
	facts := explain.Facts{Image: m.Image, Findings: findings}
	for _, id := range brokers {
		if b, ok := m.Image.Broker(id); ok && b.Fenced {
			for _, e := range m.Why(Broker(id), fencingEventsMax) {
				facts.Fencings = append(facts.Fencings, e.Detail)
			}
		}
	}
	slices.SortFunc(facts.Fencings, func(a, b *quorumv1.HistoryEvent) int {
		return cmp.Compare(a.GetMetadataOffset(), b.GetMetadataOffset())
	})
	return facts
}

// fencingEventsMax is the number of a broker's changes that are searched for its fencing.
const fencingEventsMax = 20

// Explain returns the command that explains a subject at this moment.
func (m *Moment) Explain(subject ...string) advice.Args {
	if !m.Live {
		subject = append(subject, "--as-of", fmt.Sprint(m.Offset))
	}
	return append(advice.Args{"skiff", "explain"}, subject...)
}

// Verdict describes the cluster by its metadata and the findings of doctor.
func (m *Moment) Verdict(findings ...*finding.Finding) Verdict {
	s := m.Summary()
	v := Verdict{Level: finding.LevelWarning, Detail: s.detail(), Command: m.Explain(s.worstPartition())}
	if s.Leaderless+s.BelowMinISR > 0 {
		v.Level = finding.LevelFailure
	}
	words := map[int32]string{}
	for b := range m.Image.Brokers() {
		if !b.Active() {
			words[b.ID] = m.Facts(findings, b.ID).OfBroker(b.ID).Word
		}
	}
	switch {
	case !m.Image.Confirmed():
		v.Headline, v.Command = "The quorum was restored, and awaits confirmation.", advice.Args{"skiff", "quorum", "awaiting"}
	case len(s.Brokers) == 0 && s.Partitions == 0:
		v.Headline, v.Detail, v.Command = "No broker is registered.", "", advice.Args{"skiff", "doctor"}
	case len(words) > 0:
		v.Headline, v.Command = human.Sentences(BrokersAre(words)), m.Explain("broker",
			fmt.Sprint(slices.Min(slices.Collect(maps.Keys(words)))))
	case s.Leaderless > 0:
		v.Headline = "Some partitions are offline."
	case s.Problems() > 0:
		v.Headline = "Some replicas are out of sync."
	case slices.ContainsFunc(findings, (*finding.Finding).NeedsAttention):
		v.Level, v.Headline, v.Command = finding.LevelOK, "The quorum works, but clients or tasks may fail.", nil
	default:
		v.Level, v.Headline, v.Command = finding.LevelOK, "Everything works.", nil
	}
	return v.With(findings)
}

// BrokersAre returns for example "brokers 1 and 2 are down, and broker 3 is starting".
func BrokersAre(words map[int32]string) string {
	var parts []string
	ids := slices.Sorted(maps.Keys(words))
	for _, id := range ids {
		same := slices.DeleteFunc(slices.Clone(ids), func(other int32) bool { return words[other] != words[id] })
		if len(same) == 1 {
			parts = append(parts, fmt.Sprintf("broker %d is %s", id, words[id]))
		} else if same[0] == id {
			parts = append(parts, fmt.Sprintf("brokers %s are %s", human.List(same), words[id]))
		}
	}
	return strings.Join(parts, ", and ")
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
	say(s.BelowMinISR, "is below min.insync.replicas and refuses writes with acks=all.",
		"are below min.insync.replicas and refuse writes with acks=all.")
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
