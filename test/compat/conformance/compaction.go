package conformance

import "github.com/twmb/franz-go/pkg/kmsg"

// compaction checks the defaults and valid values of the compaction configs.
func compaction() []Step {
	const set, remove, ofTopic = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete, kmsg.ConfigResourceTypeTopic
	keys := []string{
		"cleanup.policy", "delete.retention.ms", "max.compaction.lag.ms",
		"min.cleanable.dirty.ratio", "min.compaction.lag.ms", "segment.ms",
	}
	steps := []Step{
		fixed("see the defaults of compaction", describeConfig(ofTopic, "plain", keys...)),
		fixed("create a compacted topic", create(false, configured("compacted", "cleanup.policy", "compact"))),
		fixed("compact and delete",
			incremental(false, ofTopic, "compacted", change("cleanup.policy", set, "compact,delete"))),
		fixed("take deleting away",
			incremental(false, ofTopic, "compacted", change("cleanup.policy", kmsg.IncrementalAlterConfigOpSubtract, "delete"))),
		fixed("see what is left of the policy", describeConfig(ofTopic, "compacted", "cleanup.policy")),
		fixed("a minimum lag above the maximum", incremental(false, ofTopic,
			"compacted", change("min.compaction.lag.ms", set, "2"), change("max.compaction.lag.ms", set, "1"))),
	}
	for _, c := range []struct{ key, value string }{
		{"cleanup.policy", "shred"}, {"cleanup.policy", "compact,compact"},
		{"delete.retention.ms", "0"}, {"delete.retention.ms", "-1"},
		{"max.compaction.lag.ms", "1"}, {"max.compaction.lag.ms", "0"},
		{"min.cleanable.dirty.ratio", "0"}, {"min.cleanable.dirty.ratio", "1"},
		{"min.cleanable.dirty.ratio", "1e-1"}, {"min.cleanable.dirty.ratio", " .5 "},
		{"min.cleanable.dirty.ratio", "1.01"}, {"min.cleanable.dirty.ratio", "-0.1"},
		{"min.cleanable.dirty.ratio", "half"}, {"min.cleanable.dirty.ratio", "NaN"},
		{"min.compaction.lag.ms", "0"}, {"min.compaction.lag.ms", "-1"},
		{"segment.ms", "1"}, {"segment.ms", "0"},
	} {
		steps = append(steps,
			fixed("rehearse "+c.key+"="+c.value, incremental(true, ofTopic, "compacted", change(c.key, set, c.value))))
	}
	return append(steps,
		fixed("set a ratio", incremental(false, ofTopic, "compacted", change("min.cleanable.dirty.ratio", set, "0.1"))),
		fixed("see the ratio", describeConfig(ofTopic, "compacted", "min.cleanable.dirty.ratio")),
		fixed("remove the ratio", incremental(false, ofTopic, "compacted", nothing("min.cleanable.dirty.ratio", remove))),
	)
}
