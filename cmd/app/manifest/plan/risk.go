package plan

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// Defaults has the configs that topics inherit on one broker, by source and by their name for a broker.
type Defaults map[topicconfig.Source]map[string]string

// guard describes a topic config that protects records.
type guard struct {
	key, risk string
	// weaker compares two valid values. safest stands in for an unknown old value, and weakest for an unknown new one.
	weaker          func(old, now string) bool
	safest, weakest string
	harm            harm
}

// harm is the effect of a weaker value.
type harm int

const (
	weakens  harm = iota // records are more likely to be lost in a failure
	removes              // records are removed
	compacts             // records are removed if the topic is compacted
)

const forever = "9223372036854775807"

var guards = []guard{
	{topicconfig.RetentionMs, "the retention gets shorter", lowerLimit, "-1", "0", removes},
	{topicconfig.RetentionBytes, "the retention gets smaller", lowerLimit, "-1", "0", removes},
	{topicconfig.CleanupPolicy, "the new cleanup policy removes records", addsPolicy, "", "compact,delete", removes},
	{topicconfig.MinCompactionLagMs, "compaction removes values sooner", lowerLimit, forever, "0", compacts},
	{topicconfig.DeleteRetentionMs, "compaction removes tombstones sooner", lowerLimit, forever, "0", compacts},
	{topicconfig.MinInSyncReplicas, "fewer replicas acknowledge a write", lowerLimit, forever, "1", weakens},
	{topicconfig.FlushMessages, "records reach the disk later", higher, "1", forever, weakens},
	{topicconfig.FlushMs, "records reach the disk later", higher, "0", forever, weakens},
	{topicconfig.UncleanLeaderElectionEnable, "an unclean election can lose acknowledged records", turnsOn, "false", "true", weakens},
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // the schema has checked it
	return n
}

// lowerLimit treats a negative value as no limit.
func lowerLimit(old, now string) bool {
	return number(now) >= 0 && (number(old) < 0 || number(now) < number(old))
}

func higher(old, now string) bool { return number(now) > number(old) }

func turnsOn(old, now string) bool {
	return strings.EqualFold(now, "true") && !strings.EqualFold(old, "true")
}

func addsPolicy(old, now string) bool {
	adds := func(policy string) bool { return strings.Contains(now, policy) && !strings.Contains(old, policy) }
	return adds("compact") || adds("delete")
}

// guardOf returns the guard of a key under the name that it has on a resource, or nil.
func guardOf(r fsm.ConfigResource, name string) *guard {
	for i, g := range guards {
		if key, _ := topicconfig.Lookup(g.key); name == nameOn(r, key) {
			return &guards[i]
		}
	}
	return nil
}

func nameOn(r fsm.ConfigResource, key topicconfig.Key) string {
	if manifest.KindOf(r) == manifest.Topics {
		return key.Name
	}
	return key.ServerName
}

// assessConfigs compares the effective values, so that it also finds a risk in a removed key.
func (b *builder) assessConfigs() {
	for _, s := range b.plan.Steps {
		r, _ := s.Object.(fsm.ConfigResource)
		for _, c := range s.Changes {
			if g := guardOf(r, c.Key); s.Action == Configure && g != nil {
				b.assess(b.have.Configs, r, c, g)
			}
		}
		if s.Action == Undelete && b.have.Topics[r.Name].Deleted {
			b.assessUndelete(r, s)
		}
	}
}

// assessUndelete also looks at the keys that stay the same, because the defaults may have changed since the moment.
func (b *builder) assessUndelete(r fsm.ConfigResource, s *Step) {
	before := map[fsm.ConfigResource]map[string]string{r: b.have.Configs[r]}
	maps.Copy(before, b.Past)
	for _, g := range guards {
		if i := slices.IndexFunc(s.Changes, func(c *Change) bool { return c.Key == g.key }); i >= 0 {
			b.assess(before, r, s.Changes[i], &g)
			continue
		}
		inherited := &Change{Key: g.key}
		b.assess(before, r, inherited, &g)
		if inherited.Loss != nil {
			s.Changes = append(s.Changes, inherited)
		}
	}
}

// assess looks at every broker, because each has its own defaults, and a replica can move to any of them.
func (b *builder) assess(before map[fsm.ConfigResource]map[string]string, r fsm.ConfigResource, c *Change, g *guard) {
	if g.harm != weakens && len(b.have.Topics) == 0 && !b.have.Partial {
		return // a new cluster has no records
	}
	for _, broker := range b.brokerIDs() {
		if manifest.KindOf(r) == manifest.Brokers && r.Name != fmt.Sprint(broker) {
			continue
		}
		if g.harm == compacts && manifest.KindOf(r) == manifest.Topics {
			policy, known := b.effective(b.after, r, topicconfig.CleanupPolicy, broker)
			if known && !strings.Contains(policy, "compact") {
				continue
			}
		}
		old, oldKnown := b.effective(before, r, g.key, broker)
		now, nowKnown := b.effective(b.after, r, g.key, broker)
		if !oldKnown && !nowKnown { // both come from the same file
			continue
		}
		if g.key == topicconfig.UncleanLeaderElectionEnable && !oldKnown {
			old, oldKnown = g.safest, true
		}
		if oldKnown && nowKnown && g.weaker(old, now) {
			c.Risk = fmt.Sprintf("%s (%s -> %s)", g.risk, old, now)
			break
		}
		if !oldKnown && g.weaker(g.safest, now) || !nowKnown && g.weaker(old, g.weakest) {
			c.Risk = "a default is unknown, so it is possible that " + g.risk
		}
	}
	if c.Risk != "" && g.harm != weakens {
		c.Loss = b.lossOf(r, g.key)
	}
}

// lossOf returns the topic itself, or the topics that inherit a default.
func (b *builder) lossOf(r fsm.ConfigResource, key string) *Loss {
	if manifest.KindOf(r) == manifest.Topics {
		return &Loss{Topics: []string{r.Name}}
	}
	loss := &Loss{Incomplete: b.have.Partial}
	for name := range b.have.Topics {
		if _, own := b.after[fsm.TopicResource(name)][key]; !own {
			loss.Topics = append(loss.Topics, name)
		}
	}
	return loss
}

// brokerIDs returns the registered brokers. If there is none, it returns one whose defaults are unknown.
func (b *builder) brokerIDs() []int32 {
	if len(b.have.Brokers) == 0 {
		return []int32{-1}
	}
	return slices.Sorted(maps.Keys(b.have.Brokers))
}

// effective returns the value of a topic config on one broker. It starts at the level of r (KIP-226).
func (b *builder) effective(
	configs map[fsm.ConfigResource]map[string]string, r fsm.ConfigResource, name string, broker int32,
) (_ string, known bool) {
	key, _ := topicconfig.Lookup(name)
	levels := []fsm.ConfigResource{r, fsm.BrokerResource(fmt.Sprint(broker)), fsm.BrokerResource("")}
	sources := []topicconfig.Source{topicconfig.SourceTopic, topicconfig.SourceBroker, topicconfig.SourceClusterDefault}
	first := slices.Index([]manifest.Kind{manifest.Topics, manifest.Brokers, manifest.Cluster}, manifest.KindOf(r))
	for i := first; i < len(levels); i++ {
		values, read := configs[levels[i]]
		if !read { // the caller may not read this level, but a broker names it as a synonym
			defaults, responded := b.Defaults()[broker]
			if !responded {
				return "", false
			}
			values = defaults[sources[i]]
		}
		if value, ok := values[nameOn(levels[i], key)]; ok && key.Validate(value) == nil {
			return value, true
		}
	}
	if name == topicconfig.UncleanLeaderElectionEnable {
		return "", false // the controller's file decides, which no request shows
	}
	defaults, responded := b.Defaults()[broker]
	if value, ok := defaults[topicconfig.SourceStatic][key.ServerName]; ok {
		return value, true
	}
	return key.Default, responded
}
