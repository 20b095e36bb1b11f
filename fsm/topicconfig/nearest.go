package topicconfig

import "github.com/agnivade/levenshtein"

// maxTypo is the length of the longest name that gets a suggestion. It limits the cost of the edit distance (I20).
const maxTypo = 64

// nearest returns the topic config whose name is most similar to name, or "" if none is close.
func nearest(name string) string { return nearestOf(schema, name) }

// nearestOf is like nearest, but searches the given keys.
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
