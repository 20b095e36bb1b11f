package doctor

import (
	"fmt"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// mirrors returns one finding for each cause in each mirror, so that a source that is down does not list every topic.
func (s *brokerSurvey) mirrors() (list []*Finding) {
	reports := map[int32]*quorumv1.HealthReport{}
	for _, b := range s.brokers {
		reports[b.ID] = &quorumv1.HealthReport{AgeMs: b.healthAge.Milliseconds(), Health: b.health}
	}
	for _, m := range inspect.Mirrors(s.image, reports) {
		if m.Paused {
			list = append(list, finding.Note(finding.Mirror, inspect.ResumeMirror(m.Name),
				"mirror %s is paused, so its topics are read-only and get no records", m.Name))
		}
		for rest := m.Problems; len(rest) > 0; {
			first, n := rest[0], 1
			for ; n < len(rest) && rest[n].Cause == first.Cause; n++ {
				if first.Note && !rest[n].Note {
					first = rest[n]
				}
			}
			f := finding.New(finding.Mirror, first.Step, "mirror %s: %s", m.Name, first.Text)
			if f.Topic, f.Group = first.Topic, first.Group; first.Note {
				f.Level = finding.LevelNote
			}
			if rest = rest[n:]; n > 1 {
				f.Cause += fmt.Sprintf("; `%s` lists %d more like it", advice.Command("mirror status", m.Name, ""), n-1)
			}
			list = append(list, f)
		}
	}
	return list
}
