package command

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// configWarnings returns a line for each config that is accepted, but does not do what its value says. lookup finds
// the key of a topic or of a broker. replicas is the replication factor, or 0 if it is unknown.
func configWarnings(lookup func(string) (topicconfig.Key, bool), configs map[string]*string, replicas int) []string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		key, known := lookup(name)
		if !known || configs[name] == nil {
			continue
		}
		if why := whyIneffective(key, *configs[name], replicas); why != "" {
			lines = append(lines, fmt.Sprintf("warning: %s=%s %s", name, *configs[name], why))
		}
	}
	return lines
}

func whyIneffective(key topicconfig.Key, value string, replicas int) string {
	if key.NoEffect != "" {
		return "has no effect: " + key.NoEffect
	}
	if n, err := strconv.Atoi(strings.TrimSpace(value)); key.Name == topicconfig.MinInSyncReplicas && err == nil && replicas > 0 && n > replicas {
		return fmt.Sprintf("counts as %d, because that is the replication factor; add replicas with `skiff reassign`", replicas)
	}
	return ""
}
