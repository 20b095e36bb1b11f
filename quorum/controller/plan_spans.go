package controller

import (
	"math"
	"slices"
)

// span is the range of loads that trim accepts for a broker.
type span struct{ low, high int64 }

func (s span) distance(n int64) int64 { return max(s.low-n, n-s.high, 0) }
func (s span) with(other span) span   { return span{min(s.low, other.low), max(s.high, other.high)} }

// spans returns the loads that are as even as the current ones: from the lowest to the highest of all brokers. If
// those are not even, as with racks of unequal size, each rack has its own span. A broker that is short of room widens
// only its own. judge may change the span of some brokers, and reports whether they are even.
func (t *trimmer) spans(load func(*plannedBroker) int64, judge func(s span, mean float64) (span, bool)) []span {
	type group struct {
		span
		sum, n float64
	}
	spans, groups := make([]span, len(t.brokers)), slices.Repeat([]group{{span: span{math.MaxInt64, 0}}}, t.numRacks)
	for _, b := range t.brokers {
		n := load(b)
		if spans[b.index] = (span{n, n}); b.open && !t.tight[b.index] {
			for _, g := range [...]*group{&groups[0], &groups[b.rack]} { // no open broker is in rack 0, so it stands for all
				*g = group{g.with(spans[b.index]), g.sum + float64(n), g.n + 1}
			}
		}
	}
	var all span
	even := true
	if g := groups[0]; g.n > 0 {
		all, even = judge(g.span, g.sum/g.n)
		all = all.with(g.span)
	}
	for _, b := range t.open {
		own, _ := judge(spans[b.index], float64(spans[b.index].low))
		if g := groups[b.rack*index(!even)]; g.n > 0 {
			s, _ := judge(g.span, g.sum/g.n)
			if t.tight[b.index] {
				own = own.with(s)
			} else {
				own = span{max(s.low, all.low), min(s.high, all.high)}
			}
		}
		spans[b.index] = own
	}
	return spans
}

// setSpans accepts the current weights, and others within the tolerance. If the weights are not well within it, the
// ends of their span move a part of the way towards the mean.
func (t *trimmer) setSpans(way float64, acrossRacks bool) {
	share, tolerance := t.share(), float64(t.Tolerance.Percent)/100
	t.bytes = t.spans(func(b *plannedBroker) int64 { return t.weights[b.index] }, func(s span, mean float64) (span, bool) {
		low, high := float64(s.low), float64(s.high)
		even := acrossRacks || high-low <= high*tolerance
		if high-low > max(high*(share+tolerance)/2, 1) {
			return span{s.low + int64(way*max(mean*(1-share/2)-low, 0)), s.high - int64(way*max(high-mean*(1+share/2), 0))}, even
		}
		slack := int64(max(share*high-(high-low), 0) / 2)
		return span{s.low - slack, s.high + slack}, even
	})
	t.excess = 0
	for i, s := range t.bytes {
		t.excess += s.distance(t.weights[i])
	}
}

// mayChange reports whether a topic stays as even if a broker gets n more of its replicas.
func (t *trimmer) mayChange(topic *plannedTopic, b *plannedBroker, n int) bool {
	if topic.spans == nil {
		count := func(b *plannedBroker) int64 { return int64(topic.count(b)) }
		topic.spans = t.spans(count, func(s span, _ float64) (span, bool) { return s, s.high-s.low <= 1 })
		t.trials -= len(t.brokers) / 4
	}
	return topic.spans[b.index].distance(int64(topic.count(b)+n)) == 0
}
