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
	for _, r := range union(b.want.Configs, b.have.Configs, manifest.CompareResources) {
		if manifest.KindOf(r) == manifest.Topics {
			continue
		}
		s := b.step(Configure, r, b.configChanges(r, b.have.Configs[r])...)
		switch _, listed := b.want.Configs[r]; {
		case len(s.Changes) == 0:
		case !b.have.Manages(r) && listed:
			b.impossible(s, "`skiff broker list` shows the ids", "there is no such broker")
		case b.have.Manages(r) && (listed || b.prunes(r)):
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
	changes, after := b.applyChanges(r, s.Changes)
	item := &controllerv1.AlterConfigsResource{Type: int32(r.Type), Name: r.Name, Changes: changes}
	if len(changes) > 0 && b.add(s, item) {
		b.after[r] = after
	}
}

// applyChanges returns changes of configs as the controller takes them, and their result.
func (b *builder) applyChanges(
	r fsm.ConfigResource, changes []*Change,
) (items []*controllerv1.ConfigChange, after map[string]string) {
	after = map[string]string{}
	maps.Copy(after, b.have.Configs[r])
	for _, c := range changes {
		operation := controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE
		delete(after, c.Key)
		if c.New != nil {
			after[c.Key], operation = *c.New, controllerv1.ConfigOperation_CONFIG_OPERATION_SET
		}
		items = append(items, &controllerv1.ConfigChange{Key: c.Key, Value: c.New, Operation: operation})
	}
	return items, after
}

// groupConfigs puts a weaker default into one request with the other changes of keys that protect records. For example,
// a file lowers the cluster's retention and gives one topic a long one of its own. Between two requests that topic
// would have the short retention. A stronger default only has to come first, which it does.
func (b *builder) groupConfigs() {
	var steps []*Step
	weaker := false
	for _, s := range b.plan.Steps {
		r, _ := s.Object.(fsm.ConfigResource)
		guarded := func(c *Change) bool { return guardOf(r, c.Key) != nil }
		if s.Action == Configure && slices.ContainsFunc(s.Changes, guarded) {
			steps = append(steps, s)
			risky := slices.ContainsFunc(s.Changes, func(c *Change) bool { return c.Risk != "" })
			weaker = weaker || risky && manifest.KindOf(r) != manifest.Topics
		}
	}
	for _, s := range steps {
		s.SameRequest = weaker
	}
}
