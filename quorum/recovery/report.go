package recovery

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// changesMax limits the changes that a report lists (I20). The newest are listed.
const changesMax = 200

// Range is the metadata offsets from First up to, but not including, Next.
type Range struct {
	First int64 `json:"first_metadata_offset"`
	Next  int64 `json:"next_metadata_offset"`
}

// Empty reports whether the range contains no offset.
func (r Range) Empty() bool { return r.Next <= r.First }

// Contains reports whether offset is in the range.
func (r Range) Contains(offset int64) bool { return r.First <= offset && offset < r.Next }

// Report assigns every metadata offset of the old lineage to one of four classes.
// docs/internals/formats/recovery-report.md describes its JSON form.
type Report struct {
	ClusterID string `json:"cluster_id"`
	// Lineage is the lineage of the lost quorum.
	Lineage string `json:"lineage"`
	// Source names the witness with the chosen copy.
	Source string `json:"source"`
	// Kept was committed, and the new quorum has it.
	Kept Proof `json:"kept"`
	// Uncertain may or may not have been committed. The new quorum has it.
	Uncertain Uncertain `json:"uncertain"`
	// Lost was committed, and the new quorum does not have it.
	Lost Proof `json:"lost"`
	// Unknown covers all later offsets. No witness shows whether they were ever written.
	Unknown Unknown `json:"unknown"`
	// FormerNodes holds the ids of the old members whose directories are not in the new quorum.
	FormerNodes []int32 `json:"former_nodes,omitempty"`
	// Warnings describes copies that were unusable or damaged.
	Warnings []string `json:"warnings"`
}

// Proof is a range of committed records, with the witnesses that prove it.
type Proof struct {
	Range
	ProvedBy []string `json:"proved_by"`
}

// Uncertain is the tail of the chosen copy.
type Uncertain struct {
	Range
	Changes []Change `json:"changes"`
}

// Unknown describes the offsets for which there is no evidence.
type Unknown struct {
	First int64 `json:"first_metadata_offset"`
	// AcknowledgedAfter is a time on the old controller's clock, or zero. No change of this class was acknowledged
	// before it.
	AcknowledgedAfter time.Time `json:"acknowledged_after,omitzero"`
	// AbsentBrokers lists the registered brokers whose copy was not available. They may have newer metadata.
	AbsentBrokers []int32 `json:"absent_brokers"`
	// UnprovenBrokers lists the available brokers that may have lost power. A broker syncs its metadata once a second,
	// so such a broker may have acknowledged changes that its copy lacks.
	UnprovenBrokers []int32 `json:"unproven_brokers"`
}

// Report returns the report for the choice. brokers holds the ids of the brokers that are registered in the copy.
func (c *Choice) Report(brokers []int32) *Report {
	r := &Report{
		ClusterID: c.Source.ClusterID, Lineage: c.Source.Lineage.String(), Source: c.Source.Name,
		Kept:      Proof{Range: Range{Next: c.Proved.Next}, ProvedBy: c.provedBy(c.Proved.Next)},
		Uncertain: Uncertain{Range: Range{First: c.Proved.Next, Next: c.End.Next}, Changes: []Change{}},
		Lost:      Proof{Range: Range{First: c.Proved.Next, Next: c.Known}, ProvedBy: c.provedBy(c.Proved.Next + 1)},
		Unknown:   Unknown{First: max(c.End.Next, c.Known), AbsentBrokers: append([]int32{}, brokers...)},
		Warnings:  []string{},
	}
	for _, change := range c.Source.Tail[max(0, len(c.Source.Tail)-changesMax):] {
		if r.Uncertain.Contains(change.First) {
			r.Uncertain.Changes = append(r.Uncertain.Changes, change)
		}
	}
	for _, w := range c.Witnesses {
		if at := time.UnixMilli(w.VerifiedMs).UTC(); w.VerifiedMs > 0 && at.After(r.Unknown.AcknowledgedAfter) {
			r.Unknown.AcknowledgedAfter = at
		}
		switch {
		case w.Unusable != "":
			r.Warnings = append(r.Warnings, fmt.Sprintf("the copy of %s cannot be used: %s", w.Name, w.Unusable))
		case w.Trouble != "":
			r.Warnings = append(r.Warnings, fmt.Sprintf("the copy of %s is partly unreadable: %s", w.Name, w.Trouble))
		default:
			r.Unknown.AbsentBrokers = slices.DeleteFunc(r.Unknown.AbsentBrokers, func(id int32) bool { return id == w.BrokerID })
		}
	}
	r.Unknown.UnprovenBrokers = c.unproven(brokers, r.Unknown.AbsentBrokers)
	return r
}

// unproven returns the brokers that are not absent, but that cannot prove that they kept their unsynced metadata.
func (c *Choice) unproven(brokers, absent []int32) []int32 {
	return slices.DeleteFunc(append([]int32{}, brokers...), func(id int32) bool {
		return slices.Contains(absent, id) ||
			slices.ContainsFunc(c.Witnesses, func(w Witness) bool { return w.BrokerID == id && w.Intact })
	})
}

// provedBy names the witnesses that prove that all records below next were committed.
func (c *Choice) provedBy(next int64) []string {
	names := []string{}
	for _, w := range c.Witnesses {
		if w.known() >= next {
			names = append(names, w.Name)
		}
	}
	return names
}

// Complete reports whether every broker was a witness, and no witness has seen a committed change that is missing.
// That is the best possible result. It does not prove that nothing was lost.
func (r *Report) Complete() bool { return r.Lost.Empty() && len(r.Unknown.AbsentBrokers) == 0 }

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
	section("kept", fmt.Sprintf("all metadata offsets up to %d; committed according to %s",
		r.Kept.Next-1, strings.Join(r.Kept.ProvedBy, ", ")))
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
		lines = append(lines, fmt.Sprintf("  %s, %s, %s by %s: %s",
			c.Text(), c.Time.Format(timeLayout), c.Request, c.Principal, c.Description))
	}
	return lines
}

func (r *Report) lostLines() []string {
	if r.Lost.Empty() {
		return []string{"no committed change that a witness has seen is missing"}
	}
	return []string{fmt.Sprintf("%s: committed according to %s, but in no available copy",
		r.Lost.Text(), strings.Join(r.Lost.ProvedBy, ", "))}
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
