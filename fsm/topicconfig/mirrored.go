package topicconfig

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// IsLocal reports whether a config of a mirrored topic belongs to this cluster. The others follow the source.
func IsLocal(name string) bool {
	switch name {
	case MinInSyncReplicas, UncleanLeaderElectionEnable, LeaderThrottledReplicas, FollowerThrottledReplicas,
		TargetReplicas, FlushMessages, FlushMs:
		return true
	}
	return strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.")
}

// Translation is what a mirrored topic gets of the source's configs.
type Translation struct {
	// Configs has the values to set. Apart from local keys, the topic should have no others.
	Configs map[string]string
	// LeftOut lists the source's keys that Skiff does not have, or whose values it refuses. Raised lists those that get
	// Skiff's minimum. Both are sorted.
	LeftOut, Raised []string
}

// FromSource translates the effective configs of a topic on the source. inherited returns the value that a key has
// here unless the topic sets it; for a local key, it returns the topic's effective value.
//
// It sets every value that differs from the inherited one. Whether the source calls a value a default does not matter:
// Kafka does that for a broker's log.retention.hours. It leaves out internal.segment.bytes, with which the source could
// make a file of every batch.
func FromSource(source map[string]string, inherited func(name string) string) Translation {
	source = maps.Clone(source)
	// Before Kafka 3.6, one key held both limits. Skiff's default would refuse timestamps that such a topic accepts.
	// Until Kafka 4, it still applies to a limit that has the default of that time.
	if both, ok := source["message.timestamp.difference.max.ms"]; ok {
		for _, name := range []string{MessageTimestampBeforeMaxMs, MessageTimestampAfterMaxMs} {
			if cmp.Or(source[name], unlimited) == unlimited {
				source[name] = both
			}
		}
	}
	t := Translation{Configs: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(source)) {
		value := source[name]
		key, known := Lookup(name)
		if n, err := strconv.ParseInt(value, 10, 64); name == SegmentBytes && err == nil && n < key.min {
			value, t.Raised = strconv.FormatInt(key.min, 10), append(t.Raised, name)
		}
		switch flush := name == FlushMessages || name == FlushMs; {
		case IsLocal(name) && !flush, slices.Contains(removed, name):
		case !known || len(value) > sourceValueBytesMax || name == InternalSegmentBytes || key.Validate(value) != nil:
			t.LeftOut = append(t.LeftOut, name)
		case flush && whole(value) >= whole(inherited(name)): // Kafka's default would turn off a durable cluster's fsync
		case value != inherited(name):
			t.Configs[name] = value
		}
	}
	return t
}

// sourceValueBytesMax bounds a value of the source. Padded with spaces or zeros, each could take 32 KiB on every node.
const sourceValueBytesMax = 64

// unlimited is Long.MAX_VALUE.
const unlimited = "9223372036854775807"

// Inherited returns the function for FromSource.
func Inherited(img *fsm.Image, static Static, topic string) func(name string) string {
	return func(name string) string {
		of := ""
		if IsLocal(name) {
			of = topic
		}
		v, _ := Effective(img, static, of, name)
		return v.Value
	}
}

// Changes returns the keys whose values the translation would change in a topic's configs, sorted.
func (t Translation) Changes(configs []fsm.ConfigEntry) (changed []string) {
	missing := maps.Clone(t.Configs)
	for _, c := range configs {
		if value, set := t.Configs[c.Key]; set && value != c.Value || !set && !IsLocal(c.Key) {
			changed = append(changed, c.Key)
		}
		delete(missing, c.Key)
	}
	changed = slices.AppendSeq(changed, maps.Keys(missing))
	slices.Sort(changed)
	return changed
}
