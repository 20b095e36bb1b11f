// Package recovery makes the decisions of `skiff quorum recover` and `skiff snapshot restore`. It is pure: package
// bootstrap collects the evidence and executes the result.
//
// It answers three questions:
//
//   - Is the old quorum really gone? See [CheckRecovery] and [CheckRestore].
//   - Which surviving copy of the metadata is the best? See [Choose].
//   - What does that copy keep, and what is lost? See [Report].
//
// The answers rest on one property of Raft: two logs that contain the same [Position] are identical up to it.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// ErrNoCopy is returned when no witness has a usable copy of the metadata.
var ErrNoCopy = errors.New("no usable copy of the metadata was found")

// Choice is the copy that a recovery starts from. If the copy has every record that is known to be committed, its
// uncertain tail is kept. Otherwise the tail is dropped:
//
//	tail kept      -------- Proved = Known - - - - End
//	tail dropped   -------- Proved = End           Known
type Choice struct {
	// Source has the chosen copy.
	Source Witness
	// Proved is the end of the part of the copy that was certainly committed.
	Proved Position
	// End is the end of the part that the recovery keeps.
	End Position
	// Known is the offset below which all records were certainly committed, whether or not a copy has them.
	Known int64
	// Witnesses holds the witnesses of the newest lineage. Older lineages say nothing about it.
	Witnesses []Witness
}

// Choose selects the copy with the most committed records. Among equals it prefers the quorum disk that would win an
// election, because its tail may have been acknowledged. It fails if the witnesses belong to different clusters or
// restores. It returns ErrNoCopy if no copy is usable.
func Choose(all []Witness) (*Choice, error) {
	witnesses, err := newestLineage(all)
	if err != nil {
		return nil, err
	}
	c := &Choice{Witnesses: witnesses}
	var usable []Witness
	for _, w := range witnesses {
		c.Known = max(c.Known, w.known())
		if w.Unusable == "" {
			usable = append(usable, w)
		}
	}
	if len(usable) == 0 {
		w := witnesses[0]
		return nil, fmt.Errorf("%w: %s has the newest lineage, %s, but %s", ErrNoCopy, w.Name, w.Lineage, w.Unusable)
	}
	c.Source = slices.MaxFunc(usable, func(a, b Witness) int {
		return cmp.Or(cmp.Compare(c.provedPart(&a).Next, c.provedPart(&b).Next), compareLogs(a.Log, b.Log))
	})
	c.Proved, c.End = c.provedPart(&c.Source), c.Source.End()
	if c.Proved.Next < c.Known {
		// Records were committed at the tail's offsets, but they may differ from the tail's records. A later leader may
		// have overwritten the tail.
		c.End = c.Proved
	}
	return c, nil
}

// provedPart returns the longest prefix of w's copy that any witness proves to be committed.
func (c *Choice) provedPart(w *Witness) Position {
	for _, change := range slices.Backward(w.Tail) {
		end := change.end()
		if slices.ContainsFunc(c.Witnesses, func(o Witness) bool { return o.Committed.includes(end) || o.Announced.includes(end) }) {
			return end
		}
	}
	return w.Committed
}

// Misses reports whether a later choice shows metadata that c neither keeps nor reports as lost.
func (c *Choice) Misses(later *Choice) bool {
	longer := later.End != c.End && (later.End.Next > c.End.Next || later.End.Epoch > c.End.Epoch)
	return longer || later.Source.Lineage != c.Source.Lineage || later.Known > max(c.Known, later.Proved.Next)
}

// newestLineage returns the witnesses of the lineage with the highest number.
func newestLineage(all []Witness) ([]Witness, error) {
	if len(all) == 0 {
		return nil, ErrNoCopy
	}
	newest := slices.MaxFunc(all, func(a, b Witness) int { return cmp.Compare(a.Lineage.Number, b.Lineage.Number) })
	var list []Witness
	for _, w := range all {
		switch {
		case w.ClusterID != newest.ClusterID:
			return nil, fmt.Errorf("%s belongs to cluster %s, but %s belongs to cluster %s",
				newest.Name, newest.ClusterID, w.Name, w.ClusterID)
		case w.Lineage == newest.Lineage:
			list = append(list, w)
		case w.Lineage.Number == newest.Lineage.Number:
			return nil, fmt.Errorf("%s has lineage %s, but %s has lineage %s from a different restore",
				newest.Name, newest.Lineage, w.Name, w.Lineage)
		}
	}
	return list, nil
}
