package replica

import (
	"slices"
	"strconv"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// topicSettings are the settings of a topic in an image. topic is empty for all topics without configs of their own.
type topicSettings struct {
	img   *fsm.Image
	topic string
	*topicconfig.Settings
}

// settingsOf returns a topic's settings. Computing them takes longer than a change of role, so it keeps the last result. A
// delta lists the partitions of a topic together.
func (m *Manager) settingsOf(img *fsm.Image, topic string) *topicconfig.Settings {
	key := topic
	if len(img.Configs(fsm.TopicResource(topic))) == 0 {
		key = ""
	}
	last := m.lastSettings.Load()
	if last == nil || last.img != img || last.topic != key {
		last = &topicSettings{img: img, topic: key, Settings: new(topicconfig.Of(img, m.cfg.Static, topic))}
		m.lastSettings.Store(last)
	}
	return last.Settings
}

// applyConfigs reloads changed topic configs. It does not run retention, because tools change configs in several steps. For
// example, one call removes retention.ms=-1, and the next sets a year.
func (m *Manager) applyConfigs(d *fsm.Delta, img *fsm.Image) {
	for _, p := range m.reconfigured(d, img) {
		p.configure(m.settingsOf(img, p.topic))
	}
}

// reconfigured returns the partitions whose configs may have changed. Broker configs are the defaults for all topics.
func (m *Manager) reconfigured(d *fsm.Delta, img *fsm.Image) (list []*Partition) {
	if slices.Contains(d.Configs, fsm.BrokerResource("")) || slices.Contains(d.Configs, fsm.BrokerResource(strconv.Itoa(int(m.cfg.NodeID)))) {
		return m.openPartitions()
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, r := range d.Configs {
		topic, ok := img.TopicByName(r.Name)
		if !ok || r != fsm.TopicResource(r.Name) {
			continue
		}
		for i := range topic.NumPartitions() {
			if p := m.partitions[fsm.PartitionID{Topic: topic.ID(), Partition: i}]; p != nil {
				list = append(list, p)
			}
		}
	}
	return list
}
