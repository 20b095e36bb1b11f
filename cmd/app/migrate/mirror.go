package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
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

// describeHere is [Logs.Describe] in this cluster. Its first call sets m.here.
func (m *Mirror) describeHere(ctx context.Context, topics []string) (map[string][]Log, error) {
	if m.here == nil {
		_, err := m.Cluster.WithAdminAt(ctx, m.Image, func(_ context.Context, a *inspect.Admin) error {
			cfg := m.Cluster.Config()
			cfg.ClusterID = m.Image.ClusterID()
			servers, _ := a.Kafka.OptValue(kgo.SeedBrokers).([]string)
			m.here = newLogs("this cluster", servers, cfg)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return m.here.Describe(ctx, topics)
}

// Topic returns the record of a topic that follows this mirror, or that was promoted from it and still exists.
func (m *Mirror) Topic(name string) (fsm.TopicMirror, bool) {
	t, recorded := m.Image.TopicMirror(name)
	_, exists := m.Image.Topic(t.TopicID)
	return t, recorded && exists && t.Mirror == m.Name
}

func (m *Mirror) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(m.Warnings, text) { // a step may be repeated
		m.Warnings = append(m.Warnings, text)
	}
}
