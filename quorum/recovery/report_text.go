package recovery

import (
	"fmt"
	"strings"
)

const timeLayout = "2006-01-02 15:04:05.000 MST"

// String returns the report for an operator.
func (r *Report) String() string {
	var b strings.Builder
	for _, row := range r.Rows() {
		fmt.Fprintf(&b, "%-11s%s\n", row[0], row[1])
	}
	return b.String()
}

// Rows returns the title and the text of each line of the report. Only the first line of a section has a title.
func (r *Report) Rows() (rows [][]string) {
	section := func(title string, lines ...string) {
		for _, line := range lines {
			rows = append(rows, []string{title, line})
			title = ""
		}
	}
	section("source", fmt.Sprintf("%s (cluster %s, lineage %s)", r.Source, r.ClusterID, r.Lineage))
	section("kept", fmt.Sprintf("all metadata offsets up to %d; committed according to %s", r.Kept.Next-1, strings.Join(r.Kept.ProvedBy, ", ")))
	section("uncertain", r.uncertainLines()...)
	section("lost", r.lostLines()...)
	section("unknown", r.unknownLines()...)
	section("warning", r.Warnings...)
	return rows
}

// Text returns for example "offsets 5 to 7". The range must not be empty.
func (r Range) Text() string {
	if r.Next == r.First+1 {
		return fmt.Sprintf("offset %d", r.First)
	}
	return fmt.Sprintf("offsets %d to %d", r.First, r.Next-1)
}

func (r *Report) uncertainLines() []string {
	if r.Uncertain.Empty() {
		return []string{"none"}
	}
	lines := []string{r.Uncertain.Text() + ": possibly never acknowledged, but in effect after the recovery"}
	for i, c := range r.Uncertain.Changes {
		if i == 0 && c.First > r.Uncertain.First {
			lines = append(lines, fmt.Sprintf("  %s: not listed", Range{First: r.Uncertain.First, Next: c.First}.Text()))
		}
		lines = append(lines, fmt.Sprintf("  %s, %s, %s by %s: %s", c.Text(), c.Time.Format(timeLayout), c.Request, c.Principal, c.Description))
	}
	return lines
}

func (r *Report) lostLines() []string {
	if r.Lost.Empty() {
		return []string{"no committed change that a witness has seen is missing"}
	}
	return []string{fmt.Sprintf("%s: committed according to %s, but in no available copy", r.Lost.Text(), strings.Join(r.Lost.ProvedBy, ", "))}
}

func (r *Report) unknownLines() []string {
	lines := []string{fmt.Sprintf("offset %d and later, if the lost nodes had any", r.Unknown.First)}
	if at := r.Unknown.AcknowledgedAfter; !at.IsZero() {
		lines = append(lines, "no such change was acknowledged before "+at.Format(timeLayout))
	}
	absent, unproven := r.Unknown.AbsentBrokers, r.Unknown.UnprovenBrokers
	if len(absent) > 0 {
		lines = append(lines, "these brokers were not available and may have more: "+strings.Trim(fmt.Sprint(absent), "[]"))
	}
	if len(unproven) > 0 {
		lines = append(lines, "these brokers may have lost power: "+strings.Trim(fmt.Sprint(unproven), "[]"),
			"if so, changes that were acknowledged in the last second before that may be gone, and so may unsynced records")
	}
	if len(absent)+len(unproven) > 0 {
		return lines
	}
	return append(lines, "no broker has them; only this tool, or a Kafka request that waited for its full timeout, may have reported them as done")
}
