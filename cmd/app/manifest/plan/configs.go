package plan

import (
	"maps"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func (b *builder) serverAndGroupConfigs() {
	notTopics := func(configs map[fsm.ConfigResource]map[string]string) map[fsm.ConfigResource]map[string]string {
		configs = maps.Clone(configs)
		maps.DeleteFunc(configs, func(r fsm.ConfigResource, _ map[string]string) bool { return manifest.KindOf(r) == manifest.Topics })
		return configs
	}
	for _, r := range union(notTopics(b.want.Configs), notTopics(b.have.Configs), manifest.CompareResources) {
		s := b.step(Configure, r, b.configChanges(r, b.have.Configs[r])...)
		if _, listed := b.want.Configs[r]; listed || len(s.Changes) > 0 && b.prunes(r) {
			b.configure(r, s)
		}
	}
}

// configChanges compares a resource's configs with the listed ones. It keeps those that an export omits. It also keeps
// the cluster's min.insync.replicas, which cannot be removed.
func (b *builder) configChanges(r fsm.ConfigResource, has map[string]string) []*Change {
	changes := slices.DeleteFunc(differences(has, b.want.Configs[r]), func(c *Change) bool {
		return c.New == nil && (manifest.CheckConfig(r, c.Key, *c.Old) != nil ||
			r == fsm.BrokerResource("") && c.Key == topicconfig.MinInSyncReplicas)
	})
	for _, c := range changes {
		if key, _ := topicconfig.SchemaOf(r).Lookup(c.Key); c.New != nil && key.NoEffect != "" {
			c.Warning = "it has no effect: " + key.NoEffect
		}
	}
	return changes
}

func (b *builder) configure(r fsm.ConfigResource, s *Step) {
	if len(s.Changes) == 0 {
		return
	}
	item, after := &controllerv1.AlterConfigsResource{Type: int32(r.Type), Name: r.Name}, map[string]string{}
	maps.Copy(after, b.have.Configs[r])
	for _, c := range s.Changes {
		change := &controllerv1.ConfigChange{Key: c.Key, Value: c.New, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE}
		if delete(after, c.Key); c.New != nil {
			after[c.Key], change.Operation = *c.New, controllerv1.ConfigOperation_CONFIG_OPERATION_SET
		}
		item.Changes = append(item.Changes, change)
	}
	if b.add(s, item) {
		b.after[r] = after
	}
}

// groupConfigs puts a change of a default that protects records into one request with the topics that change such a
// key too. For example, a file lowers the cluster's retention and gives one topic a long one of its own. Between two
// requests that topic would have the short retention.
func (b *builder) groupConfigs() {
	var steps []*Step
	defaultChanges := false
	for _, s := range b.plan.Steps {
		r, _ := s.Object.(fsm.ConfigResource)
		guarded := func(c *Change) bool { return guardOf(r, c.Key) != nil }
		if s.Action == Configure && !s.AfterUndelete && slices.ContainsFunc(s.Changes, guarded) {
			steps, defaultChanges = append(steps, s), defaultChanges || manifest.KindOf(r) != manifest.Topics
		}
	}
	for _, s := range steps {
		s.Together = defaultChanges
	}
}
