package growth

import (
	"fmt"
	"os"
	"slices"
	"strings"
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
	createCPU, topicCPU, topicTime, topicWritten, topicWrittenMax,
	idleCPU, idleMemory, peakMemory, idleFiles, quorumIdleCPU,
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
	return os.WriteFile(path, []byte(before+beginMark+"\n"+r.table()+"\n"+endMark+after), 0o600)
}
