package console

import (
	"fmt"
	"html/template"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/live"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
)

const (
	// squaresMax is the number of partitions in the cluster above which each topic is a bar.
	squaresMax     = 2000
	overviewTopics = 25
	// overviewCauses is the number of changes that are shown for the selected partition.
	overviewCauses = 4
)

// inOverviewOrder puts internal topics last. If the topics need several pages, those with problems come first.
// Otherwise a topic keeps its place, so that the eye can follow it through time.
func inOverviewOrder(byName []past.TopicSummary) []past.TopicSummary {
	rank := func(t past.TopicSummary) (n int) {
		if _, health := t.Worst(); len(byName) > overviewTopics {
			n = -2 * int(health)
		}
		if isInternal(t.Name) {
			n++
		}
		return n
	}
	return slices.SortedStableFunc(slices.Values(byName), func(a, b past.TopicSummary) int { return rank(a) - rank(b) })
}

// healthClass is the class of .cell in console.css for each health.
var healthClass = [...]string{past.Healthy: "", past.UnderReplicated: "warn", past.BelowMinISR: "low", past.Leaderless: "bad"}

// topicSquares is a row of the overview. It has either Squares or Bar.
type topicSquares struct {
	past.TopicSummary
	Squares template.HTML `json:"-"`
	Bar     []barSegment  `json:"-"`
}

type barSegment struct {
	Class, Label  string
	Before, Count int
}

// squaresOf draws the partitions of a topic. It uses no template, which would take 30 ms for 2,000 squares.
func squaresOf(r *request, t past.TopicSummary, bar bool, selected *partitionWhy) topicSquares {
	row := topicSquares{TopicSummary: t}
	if bar {
		before := 0
		for health, count := range slices.Backward([]int{t.Partitions - t.Problems(), t.UnderReplicated, t.BelowMinISR, t.Leaderless}) {
			if count > 0 {
				row.Bar = append(row.Bar, barSegment{healthClass[health], strings.Replace(past.Health(health).String(), "no", "without a", 1), before, count})
			}
			before += count
		}
		return row
	}
	var out strings.Builder
	name := template.HTMLEscapeString(t.Name)
	stop, _ := t.Worst() // the Tab key stops once in each topic
	address := template.HTMLEscapeString(r.withLast("why", t.Name+"/"))
	for n, p := range t.Topic.Partitions() {
		health, attributes := past.HealthOf(p, t.MinISR), ` tabindex="-1"`
		class, state := healthClass[health], health.String()
		if health == past.Healthy && len(p.Adding)+len(p.Removing) > 0 {
			class, state = "moving", "moving"
		}
		if selected != nil && selected.Topic == t.Name && selected.Partition == n {
			attributes = ` aria-current="true"`
		} else if n == stop {
			attributes = ""
		}
		fmt.Fprintf(&out, `<a class="cell %s" href="%s%d#why" title="%s-%d: %s" data-swap%s></a>`,
			class, address, n, name, n, state, attributes)
	}
	row.Squares = template.HTML(out.String())
	return row
}

// partitionWhy explains the selected partition.
type partitionWhy struct {
	Topic       string                    `json:"topic"`
	Partition   int32                     `json:"partition"`
	Explanation part[explain.Explanation] `json:"explanation"`
	Health      past.Health               `json:"-"`
	Class       string                    `json:"-"`
	Replicas    []nodeLine                `json:"replicas"`
	Causes      []past.Event              `json:"causes"`
}

// whyOf explains the partition in ?why=TOPIC/NUMBER. Without a number it takes the worst partition of the topic, and
// without a topic the worst of the cluster. It returns nil if there are no topics.
func (c *Console) whyOf(r *request, topics []past.TopicSummary) *partitionWhy {
	name, numberText, _ := strings.Cut(r.query.Get("why"), "/")
	t, ok := r.moment.Summary().Topic(name)
	if !ok {
		if len(topics) == 0 {
			return nil
		}
		t, numberText = memo(r, "worst topic", func() past.TopicSummary { return slices.MaxFunc(topics, byWorstHealth) }), ""
	}
	number, err := strconv.ParseUint(numberText, 10, 31)
	n := int32(number)
	if err != nil || n >= t.Topic.NumPartitions() {
		n, _ = t.Worst()
	}
	p, _ := t.Topic.Partition(n)
	why := &partitionWhy{Topic: t.Name, Partition: n, Health: past.HealthOf(p,
		t.MinISR), Causes: r.moment.Why(past.Partition(t.Name, n), overviewCauses)}
	why.Class = healthClass[why.Health]
	for _, id := range p.Replicas {
		role := live.RoleOf(p, id)
		line := nodeLine{id, string(role), roleMarks[role]}
		if b, ok := r.Image.Broker(id); !ok || b.Fenced {
			line.State, line.Mark = "down", "bad"
		}
		why.Replicas = append(why.Replicas, line)
	}
	list, err := c.past.Explain(r.moment, doctor.Question{Topic: t.Name, Partition: &n})
	if why.Explanation.Err = err; len(list) > 0 {
		why.Explanation.Value = list[0]
	}
	return why
}

var roleMarks = map[live.Role]string{live.RoleLeader: "lead", live.RoleInSync: "ok", live.RoleOutOfSync: "warn", live.RoleJoining: "off"}

func byWorstHealth(a, b past.TopicSummary) int {
	_, first := a.Worst()
	_, second := b.Worst()
	return int(first - second)
}
