package config

import (
	"iter"

	"github.com/agnivade/levenshtein"
	"github.com/spf13/pflag"
)

// NearestKey returns the key of a role that is closest to name by edit distance, or "" when none is close.
func NearestKey(role Role, name string) string {
	return Closest(name, max(3, len(name)/3), func(yield func(string) bool) {
		for _, k := range Keys(role) {
			if !yield(k.Name) {
				return
			}
		}
	})
}

// nearestFlag returns the flag whose name is closest to name, or "" when none is close.
func nearestFlag(flags *pflag.FlagSet, name string) string {
	return Closest(name, max(1, len(name)/3), func(yield func(string) bool) {
		more := true
		flags.VisitAll(func(f *pflag.Flag) { more = more && (f.Hidden || yield(f.Name)) })
	})
}

// Closest returns the candidate with the smallest edit distance to name, at most limit, or "".
func Closest(name string, limit int, candidates iter.Seq[string]) string {
	best, bestDistance := "", limit+1
	for c := range candidates {
		if d := levenshtein.ComputeDistance(name, c); d < bestDistance {
			best, bestDistance = c, d
		}
	}
	return best
}
