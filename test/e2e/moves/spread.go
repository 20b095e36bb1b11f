package moves

import (
	"maps"
	"slices"

	"github.com/skiffmq/skiff/test/harness/records"
)

// tolerance is the allowed deviation from an even distribution, in percent.
const tolerance = 10

// CheckSpread checks that leaders are evenly distributed. The map must include brokers or racks with 0 leaders.
func CheckSpread(what string, leaders map[string]int) []records.Violation {
	sum := 0
	for _, n := range leaders {
		sum += n
	}
	var v Result
	for _, name := range slices.Sorted(maps.Keys(leaders)) {
		// |n - sum/len| > tolerance/100 * sum/len, without fractions.
		off := leaders[name]*len(leaders) - sum
		if max(off, -off)*100 > tolerance*sum {
			v.found(Uneven, "%s %s has %d of %d leaders; an even share is %.1f",
				what, name, leaders[name], sum, float64(sum)/float64(len(leaders)))
		}
	}
	return v.Violations
}

// farthest returns the largest deviation from an even distribution, in percent.
func farthest(leaders map[string]int) float64 {
	sum, most := 0, 0
	for _, n := range leaders {
		sum += n
	}
	for _, n := range leaders {
		off := n*len(leaders) - sum
		most = max(most, off, -off)
	}
	return 100 * float64(most) / float64(max(sum, 1))
}
