package main

import (
	"maps"
	"slices"
	"sort"
	"strconv"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// The config keys that the checker depends on, and their defaults.
const (
	keyMinISR      = "min.insync.replicas"
	keyUnclean     = "unclean.leader.election.enable"
	staticMinISR   = "2"
	clusterConfigs = ""
)

// configs are the values that are set, by resource and key.
type configs map[fsm.ConfigResource]map[string]string

// settings is the model of the configs, now and at every earlier metadata offset.
type settings struct {
	now configs
	// past holds earlier configs, sorted by the metadata offset at which they took effect.
	past  []configsAt
	moved bool
	// known are all resources that ever had a config.
	known []fsm.ConfigResource
}

type configsAt struct {
	next int64
	all  configs
}

func newSettings(genesis *fsm.Image) *settings {
	return &settings{now: configs{}, past: []configsAt{{genesis.NextOffset(), configs{}}}}
}

// set folds a record.
func (s *settings) set(r *metadatav1.Config) {
	resource := fsm.ConfigResource{Type: r.GetResourceType(), Name: r.GetResourceName()}
	if !slices.Contains(s.known, resource) {
		s.known = append(s.known, resource)
	}
	values := maps.Clone(s.now[resource]) // s.past shares the old map
	if values == nil {
		values = map[string]string{}
	}
	delete(values, r.GetKey())
	if r.Value != nil {
		values[r.GetKey()] = r.GetValue()
	}
	s.put(resource, values)
}

// forget drops the configs of a topic that is deleted.
func (s *settings) forget(topic string) { s.put(fsm.TopicResource(topic), nil) }

func (s *settings) put(resource fsm.ConfigResource, values map[string]string) {
	if len(values) == 0 {
		delete(s.now, resource)
	} else {
		s.now[resource] = values
	}
	s.moved = true
}

// keep records the current configs for at.
func (s *settings) keep(next int64) {
	if s.moved {
		s.past, s.moved = append(s.past, configsAt{next, maps.Clone(s.now)}), false
	}
}

// at returns the configs of the image with the given next metadata offset.
func (s *settings) at(next int64) configs {
	i := sort.Search(len(s.past), func(i int) bool { return s.past[i].next > next })
	return s.past[i-1].all
}

// value returns the effective value for a topic on a broker. Broker 0 means the controller. The key must have the same
// name for topics and brokers.
func (c configs) value(topic string, broker int32, key, static string) string {
	for _, r := range []fsm.ConfigResource{
		fsm.TopicResource(topic), fsm.BrokerResource(strconv.Itoa(int(broker))), fsm.BrokerResource(clusterConfigs),
	} {
		if v, ok := c[r][key]; ok {
			return v
		}
	}
	return static
}

// unclean reports whether a topic allows unclean elections.
func (c configs) unclean(topic string) bool { return c.value(topic, 0, keyUnclean, "false") == "true" }

// minISR returns the ISR size that a leader needs to acknowledge, according to its broker's metadata.
func (c *checker) minISR(h *hosted, t *partitionModel, st replica.DriverState) int {
	n, err := strconv.Atoi(c.settings.at(h.b.img.NextOffset()).value(h.topic, h.b.id, keyMinISR, staticMinISR))
	if err != nil {
		c.s.fail(0, "min.insync.replicas of %s is not a number: %v", h.topic, err)
	}
	return max(1, min(n, t.factorAt[st.PartitionEpoch]))
}

// controllerMinISR returns min.insync.replicas of a topic as the controller sees it.
func (c *checker) controllerMinISR(topic string) int {
	n, err := strconv.Atoi(c.settings.now.value(topic, 0, keyMinISR, staticMinISR))
	if err != nil {
		c.s.fail(0, "min.insync.replicas of %s is not a number: %v", topic, err)
	}
	return n
}

// configured compares the configs of an image with the model (I1).
func (c *checker) configured(who string, img *fsm.Image) {
	want := c.settings.at(img.NextOffset())
	for _, r := range c.settings.known {
		has := map[string]string{}
		for _, e := range img.Configs(r) {
			has[e.Key] = e.Value
		}
		if !maps.Equal(has, want[r]) {
			c.s.fail(1, "%s at metadata offset %d has configs %v of %s; the records say %v",
				who, img.AppliedOffset(), has, r, want[r])
		}
	}
}

// touchesConfigs reports whether a delta may have changed configs.
func touchesConfigs(d *fsm.Delta) bool {
	return len(d.Configs) > 0 || slices.ContainsFunc(d.Topics, func(t fsm.TopicDelta) bool { return t.New == nil })
}
