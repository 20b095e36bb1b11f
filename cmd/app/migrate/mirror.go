package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
)

// Mirror is a mirror of this cluster together with its source. It is not safe for concurrent use.
type Mirror struct {
	fsm.Mirror
	Selector fsm.MirrorSelector
	Cluster  *inspect.Cluster
	// Image is the public metadata, as of Open or Reload.
	Image *fsm.Image
	// Source is nil if the command does not use it.
	Source *Source
	// Warnings are for the caller to print, also after an error.
	Warnings []string
	here     *Logs
}

// Open reads a mirror from the metadata. It fails if src, which may be nil, is not the mirror's source. The caller
// closes the result.
func Open(ctx context.Context, c *inspect.Cluster, name string, src *Source) (*Mirror, error) {
	m := &Mirror{Mirror: fsm.Mirror{Name: name}, Cluster: c, Source: src}
	return m, m.Reload(ctx)
}

// Reload reads the metadata again.
func (m *Mirror) Reload(ctx context.Context) error {
	read, err := m.Cluster.ImageAt(ctx, "")
	if m.Warnings = append(m.Warnings, read.Warnings...); err != nil {
		return err
	}
	return m.use(read.Value, m.Name)
}

func (m *Mirror) use(img *fsm.Image, name string) (err error) {
	record, exists := img.Mirror(name)
	if !exists {
		return exit.Failed("skiff mirror status", "mirror %q does not exist", name)
	}
	if m.Source != nil && m.Source.ClusterID != record.SourceClusterID {
		return exit.Refused("pass this mirror's file with --source-config",
			"the source at %s is cluster %s, but mirror %s copies cluster %s",
			strings.Join(m.Source.Bootstrap, ", "), m.Source.ClusterID, name, record.SourceClusterID)
	}
	m.Mirror, m.Image = record, img
	m.Selector, err = record.Selector()
	return err
}

// Close closes the connections that the mirror has opened, but neither Cluster nor Source.
func (m *Mirror) Close() {
	if m.here != nil {
		m.here.Close()
	}
}

// Here returns the reader of this cluster's partitions.
func (m *Mirror) Here(ctx context.Context) (*Logs, error) {
	if m.here != nil {
		return m.here, nil
	}
	_, err := m.Cluster.WithAdminAt(ctx, m.Image, func(_ context.Context, a *inspect.Admin) error {
		cfg := m.Cluster.Config()
		cfg.ClusterID = m.Image.ClusterID()
		servers, _ := a.Kafka.OptValue(kgo.SeedBrokers).([]string)
		m.here = newLogs("this cluster", servers, cfg)
		return nil
	})
	return m.here, err
}

// Topic returns the record of a topic that follows this mirror, or that was promoted from it and still exists.
func (m *Mirror) Topic(name string) (fsm.TopicMirror, bool) {
	t, recorded := m.Image.TopicMirror(name)
	_, exists := m.Image.Topic(t.TopicID)
	return t, recorded && exists && t.Mirror == m.Name
}

// pair has the partitions of some topics on both sides.
type pair struct{ here, there map[string][]Log }

// describe reads this cluster first, so that a copy is never ahead of what it reads of the source.
func (m *Mirror) describe(ctx context.Context, topics []string) (p pair, _ error) {
	here, err := m.Here(ctx)
	if err == nil {
		p.here, err = here.Describe(ctx, topics)
	}
	if err == nil {
		p.there, err = m.Source.Describe(ctx, topics)
	}
	return p, err
}

// copyOf returns this cluster's copy of a partition of the source.
func (p pair) copyOf(there Log) (_ Log, exists bool) {
	if list := p.here[there.Topic]; int(there.Number) < len(list) {
		return list[there.Number], true
	}
	return Log{}, false
}

// flatten returns the partitions by topic and number.
func flatten(logs map[string][]Log) (list []Log) {
	for _, name := range slices.Sorted(maps.Keys(logs)) {
		list = append(list, logs[name]...)
	}
	return list
}

// configs returns the effective configs of topics.
func (l *Logs) configs(ctx context.Context, logs map[string][]Log) (all map[string]source.Configs, err error) {
	err = l.retry(ctx, func(ctx context.Context) error {
		all, err = l.Configs(ctx, slices.Collect(maps.Keys(logs)))
		for name, c := range all {
			if c.Err != nil {
				return fmt.Errorf("read the configs of topic %s: %w", name, c.Err)
			}
		}
		return err
	})
	return all, err
}

// compacted returns the topics that either side compacts.
func (m *Mirror) compacted(ctx context.Context, p pair) (map[string]bool, error) {
	here, failed := m.here.configs(ctx, p.here)
	there, err := m.Source.configs(ctx, p.there)
	compacted := map[string]bool{}
	for name := range there {
		policies := here[name].Values[topicconfig.CleanupPolicy] + there[name].Values[topicconfig.CleanupPolicy]
		compacted[name] = strings.Contains(policies, "compact")
	}
	return compacted, cmp.Or(failed, err)
}
