// Package series bounds the Prometheus series whose labels clients choose: topics, partitions and groups
// (docs/internals/design/limits.md#metrics).
//
// It is pure, and does not know the metrics themselves.
package series

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The label values of sums. No topic or partition can have these names.
const (
	// Other is the topic, and the group, of the series that sums everything above Limits.Topics.
	Other = "(other)"
	// AllPartitions is the partition of a series that sums a whole topic.
	AllPartitions = "(all)"
)

// Limits bounds the series of one metric.
type Limits struct {
	// Topics is the number of topics that have their own series. For lag it counts pairs of group and topic.
	// Default 1,000.
	Topics int
	// Partitions is the number of partitions that have their own series. Default 2,000; negative means none.
	Partitions int
}

// WithDefaults returns l with its zero values replaced.
func (l Limits) WithDefaults() Limits {
	return Limits{Topics: cmp.Or(l.Topics, 1000), Partitions: cmp.Or(l.Partitions, 2000)}
}

// Detail says which series a topic gets.
type Detail int

// The levels of detail, from least to most.
const (
	InOther Detail = iota
	ByTopic
	ByPartition
)

// Counts holds the number of topics at each Detail.
type Counts [ByPartition + 1]int

// Candidate is a topic that may get series.
type Candidate[K comparable] struct {
	Key        K
	Partitions int
	// Idle candidates get only the series that no other needs.
	Idle bool
}

// Chooser assigns the series of one metric. It is not safe for concurrent use.
type Chooser[K comparable] struct {
	Limits Limits
	// last is the previous result.
	last map[K]Detail
}

// Choose returns the Detail of each candidate, and omits those that are InOther. The caller must not change the result.
//
// A candidate keeps the series that it has, so a client cannot displace a topic by creating many others. New candidates
// get the remaining series in the given order. Choose reorders the slice.
func (c *Chooser[K]) Choose(candidates []Candidate[K]) map[K]Detail {
	priority := func(one Candidate[K]) int {
		if one.Idle {
			return int(c.last[one.Key]) - len(Counts{})
		}
		return int(c.last[one.Key])
	}
	slices.SortStableFunc(candidates, func(a, b Candidate[K]) int { return cmp.Compare(priority(b), priority(a)) })
	limits := c.Limits.WithDefaults()
	chosen := map[K]Detail{}
	for _, one := range candidates[:min(len(candidates), limits.Topics)] {
		chosen[one.Key] = ByTopic
		if one.Partitions <= limits.Partitions {
			chosen[one.Key] = ByPartition
			limits.Partitions -= one.Partitions
		}
	}
	c.last = chosen
	return chosen
}

// labelBytesMax is the longest name that Label keeps. A group id can have 32 KiB.
const labelBytesMax = 255

// Label returns a label value for a name that may be long, invalid UTF-8 or an escape sequence for a terminal. Such a
// name is shortened and gets a hash. Different names get different values, because a duplicate series would fail the
// whole scrape.
func Label(name string) string {
	const mark = "…"
	if len(name) <= labelBytesMax && utf8.ValidString(name) &&
		!strings.Contains(name, mark) && !strings.ContainsFunc(name, unicode.IsControl) {
		return name
	}
	hash := sha256.Sum256([]byte(name))
	head := strings.FieldsFunc(strings.ToValidUTF8(name[:min(len(name), labelBytesMax/2)], "?"), unicode.IsControl)
	return fmt.Sprintf("%s%s%x", strings.Join(head, "?"), mark, hash[:16])
}
