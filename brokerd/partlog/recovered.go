package partlog

import (
	"fmt"
	"slices"
	"strings"
)

// Recovered describes what Open found and repaired.
type Recovered struct {
	// Unclean is true if the log was not closed cleanly.
	Unclean bool
	// CheckedFrom is the offset from which checksums were verified. CheckedBytes is the amount of data scanned.
	CheckedFrom, CheckedBytes int64
	// CutAt is the offset at which the log was truncated, or NoOffset. CutBytes and CutSegments count the removed bytes
	// and whole segments. Reason describes the damage.
	CutAt, CutBytes int64
	CutSegments     int
	Reason          string
	// LostTo is the last offset known to be lost. It is NoOffset if only an incomplete final write was removed, which
	// is normal after a crash.
	LostTo int64
	// Repaired lists the files that were missing or damaged and have been rebuilt.
	Repaired []string
	// JournalMissing is true if the log was using a journal that is missing or damaged now, or could not take its entries.
	// After a power cut, the log may lack durable records.
	JournalMissing bool
	// CutBefore is true if the log had the cut mark already.
	CutBefore bool
	// Damage is what an earlier process has saved, or nil. Missing first segments are damage at the new start offset,
	// because fetching does not bring them back.
	Damage *Damage
}

func (r *Recovered) repaired(name string) {
	if !slices.Contains(r.Repaired, name) {
		r.Repaired = append(r.Repaired, name)
	}
}

// String returns a one-line summary for the broker's log.
func (r Recovered) String() string {
	if !r.Unclean {
		return "closed cleanly"
	}
	parts := []string{fmt.Sprintf("not closed cleanly, checked %d bytes from offset %d", r.CheckedBytes, r.CheckedFrom)}
	if r.CutAt != NoOffset {
		parts = append(parts, fmt.Sprintf("cut at offset %d (%d bytes, %d whole segments: %s)",
			r.CutAt, r.CutBytes, r.CutSegments, r.Reason))
		if r.LostTo != NoOffset {
			parts = append(parts, fmt.Sprintf("offsets %d to %d are lost", r.CutAt, r.LostTo))
		} else {
			parts = append(parts, "only an incomplete write was removed")
		}
	}
	if len(r.Repaired) > 0 {
		parts = append(parts, "rebuilt: "+strings.Join(r.Repaired, ", "))
	}
	return strings.Join(parts, "; ")
}
