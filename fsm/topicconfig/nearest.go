package topicconfig

import "github.com/agnivade/levenshtein"

// maxTypo is the longest name that is compared with the known ones (I20): what is longer was meant to be none of them.
const maxTypo = 64

// nearest finds the known key that name was probably meant to be, or nothing if none is close.
func nearest(name string) string { return nearestOf(schema, name) }

// nearestOf is nearest among keys.
func nearestOf(keys []Key, name string) string {
	if len(name) > maxTypo {
		return ""
	}
	best, bestDistance := "", len(name)/3+1
	for _, k := range keys {
		if d := levenshtein.ComputeDistance(name, k.Name); d < bestDistance {
			best, bestDistance = k.Name, d
		}
	}
	return best
}
