package growth

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// figure is the title of a row of the report.
type figure string

const (
	createCPU        figure = "Create a partition: CPU of all nodes, ms"
	topicCPU         figure = "Add a topic and write a record: CPU of all nodes, ms"
	topicTime        figure = "Add a topic: median, ms"
	topicWritten     figure = "Add a topic and write a record: median, ms"
	topicWrittenMax  figure = "Add a topic and write a record: slowest, ms"
	idleCPU          figure = "Idle broker: % of a core"
	idleMemory       figure = "Idle broker: resident MB"
	peakMemory       figure = "Broker: peak resident MB"
	idleFiles        figure = "Idle broker: open files"
	quorumIdleCPU    figure = "Idle active controller: % of a core"
	quorumMemory     figure = "Largest quorum node: resident MB"
	quorumPeakMemory figure = "Quorum node: peak resident MB"
	produceP50       figure = "Produce, 500 requests/s: p50, ms"
	produceP99       figure = "Produce, 500 requests/s: p99, ms"
	produceMax       figure = "Produce, 500 requests/s: slowest, ms"
	failover         figure = "Failover after SIGKILL, s"
	busyFailover     figure = "Failover while 9,000 partitions are created, s"
	laterFailover    figure = "Failover after they are created, s"
	cleanStop        figure = "Clean stop, s"
	cleanStart       figure = "Clean start until in sync, s"
	cleanRead        figure = "Clean start: MB read"
	crashStart       figure = "SIGKILL, 4 logs changed: start until in sync, s"
	crashWritten     figure = "SIGKILL, 4 logs changed: MB written"
	crashRead        figure = "SIGKILL, 4 logs changed: MB read beyond a clean start"
	dirtyStart       figure = "SIGKILL, all logs changed: start until in sync, s"
	dirtyWritten     figure = "SIGKILL, all logs changed: MB written"
	dirtyRead        figure = "SIGKILL, all logs changed: MB read"
)

var rows = []figure{
	createCPU, topicCPU, topicTime, topicWritten, topicWrittenMax, idleCPU, idleMemory, peakMemory, idleFiles, quorumIdleCPU,
	quorumMemory, quorumPeakMemory, produceP50, produceP99, produceMax, failover, busyFailover, laterFailover,
	cleanStop, cleanStart, cleanRead, crashStart, crashWritten, crashRead, dirtyStart, dirtyWritten, dirtyRead,
}

// column holds the figures of one cluster.
type column struct {
	partitions, records int
	values              map[figure]float64
}

func (c *column) title() string {
	if c.records == 0 {
		return fmt.Sprintf("%d empty", c.partitions)
	}
	return fmt.Sprintf("%d with records", c.partitions)
}

type report []*column

// target limits a figure. It limits the ratio to the figure per, or to the same figure at basePartitions, if one of
// them is set.
type target struct {
	figure, per figure
	// partitions is the size to which the target applies, or 0 for all sizes.
	partitions, basePartitions int
	most                       float64
}

var targets = []target{
	{figure: topicCPU, partitions: 50_000, basePartitions: 1000, most: 2},
	{figure: topicWritten, partitions: 50_000, basePartitions: 1000, most: 2},
	{figure: produceP99, partitions: 50_000, basePartitions: 1000, most: 2},
	{figure: idleMemory, partitions: 50_000, most: 400},
	{figure: peakMemory, partitions: 50_000, most: 400},
	{figure: cleanStop, partitions: 50_000, basePartitions: 10_000, most: 5},
	{figure: cleanStop, partitions: 50_000, most: 15},
	{figure: cleanStart, partitions: 50_000, basePartitions: 10_000, most: 5},
	{figure: cleanStart, partitions: 50_000, most: 15},
	{figure: crashStart, partitions: 50_000, basePartitions: 10_000, most: 5},
	{figure: crashStart, partitions: 50_000, most: 15},
	{figure: dirtyStart, partitions: 50_000, basePartitions: 10_000, most: 5},
	{figure: dirtyStart, partitions: 50_000, most: 15},
	{figure: crashRead, per: crashWritten, most: 1.2},
	{figure: dirtyRead, per: dirtyWritten, most: 1.2},
	{figure: busyFailover, per: laterFailover, most: 1.5},
}

// table returns the figures as a Markdown table. It leaves out the rows that were not measured.
func (r report) table() string {
	out := "| Partitions on each broker |"
	for _, c := range r {
		out += " " + c.title() + " |"
	}
	out += "\n|---|" + strings.Repeat("---|", len(r)) + "\n"
	for _, f := range rows {
		cells := make([]string, len(r))
		for i, c := range r {
			if value, ok := c.values[f]; ok {
				cells[i] = format(value)
			}
		}
		if slices.Max(cells) != "" {
			out += fmt.Sprintf("| %s | %s |\n", f, strings.Join(cells, " | "))
		}
	}
	return out
}

// targets returns a Markdown table of the targets whose figures were measured.
func (r report) targets() string {
	out := "| Target | Partitions | Measured | At most | Result |\n|---|---|---|---|---|\n"
	for _, t := range targets {
		for _, c := range r {
			title, value, ok := r.evaluate(t, c)
			if !ok {
				continue
			}
			result := "met"
			if value > t.most {
				result = "**missed**"
			}
			out += fmt.Sprintf("| %s | %s | %s | %g | %s |\n", title, c.title(), format(value), t.most, result)
		}
	}
	return out
}

func (r report) evaluate(t target, c *column) (title string, value float64, ok bool) {
	value, ok = c.values[t.figure]
	switch {
	case !ok || t.partitions != 0 && t.partitions != c.partitions:
		return "", 0, false
	case t.per != "":
		base, ok := c.values[t.per]
		return fmt.Sprintf("%s / %s", t.figure, t.per), value / base, ok
	case t.basePartitions != 0:
		i := slices.IndexFunc(r, func(o *column) bool { return o.partitions == t.basePartitions && o.records == c.records })
		if i < 0 {
			return "", 0, false
		}
		base, ok := r[i].values[t.figure]
		return fmt.Sprintf("%s / the same at %d", t.figure, t.basePartitions), value / base, ok
	}
	return string(t.figure), value, true
}

// format keeps two or three digits. More would only show noise.
func format(value float64) string {
	switch {
	case value >= 10:
		return fmt.Sprintf("%.0f", value)
	case value >= 2:
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.2f", value)
}

// The report replaces the text between these lines of a page.
const beginMark, endMark = "<!-- begin: make bench SUITE=growth -->\n", "<!-- end -->\n"

func (r report) writeInto(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(text), beginMark)
	_, after, ok := strings.Cut(rest, endMark)
	if !ok {
		return fmt.Errorf("%s lacks the lines %q and %q", path, beginMark, endMark)
	}
	return os.WriteFile(path, []byte(before+beginMark+"\n"+r.table()+"\n"+r.targets()+"\n"+endMark+after), 0o600)
}

func TestTargetsCompareClustersWithTheSameRecords(t *testing.T) {
	r := report{
		{partitions: 1000, values: map[figure]float64{produceP99: 2}},
		{partitions: 1000, records: 1, values: map[figure]float64{produceP99: 4}},
		{partitions: 50_000, values: map[figure]float64{produceP99: 6, topicCPU: 1}},
		{partitions: 50_000, records: 1, values: map[figure]float64{produceP99: 6}},
	}
	want := []string{
		"| Produce, 500 requests/s: p99, ms / the same at 1000 | 50000 empty | 3.0 | 2 | **missed** |\n",
		"| Produce, 500 requests/s: p99, ms / the same at 1000 | 50000 with records | 1.50 | 2 | met |\n",
	}
	if got := slices.Collect(strings.Lines(r.targets()))[2:]; !slices.Equal(got, want) {
		t.Fatalf("the targets are\n%s\nwant\n%s", got, want)
	}
}
