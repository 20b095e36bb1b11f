package data

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// configWarnings returns a line for each config that is accepted, but has no effect. lookup finds the key of a topic
// or of a broker.
func configWarnings(lookup func(string) (topicconfig.Key, bool), configs map[string]*string) []string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		if key, known := lookup(name); known && configs[name] != nil && key.NoEffect != "" {
			lines = append(lines, fmt.Sprintf("warning: %s=%s has no effect: %s", name, *configs[name], key.NoEffect))
		}
	}
	return lines
}
