package fsm

import (
	"github.com/benbjohnson/immutable"
)

// imageBuilder builds an image from complete objects, which come from a snapshot or from another image. It is faster
// than a fold because it modifies its maps in place. It validates nothing; use Check on the result.
//
// A snapshot cannot be loaded by folding its records. The fold checks transitions, and a snapshot holds their results.
// For example, the fold rejects a new broker that is already unfenced.
type imageBuilder struct {
	brokers     *immutable.SortedMapBuilder[int32, *Broker]
	controllers *immutable.SortedMapBuilder[int32, *Controller]
	topics      topicMap[*Topic]
	names       *immutable.SortedMapBuilder[string, UUID]
	configs     *immutable.SortedMapBuilder[ConfigResource, []ConfigEntry]
	index       *indexEdit
	// edition lets the builder modify topics and index in place.
	edition *edition
	// topic receives the partitions from addPartition.
	topic *Topic
}

func newImageBuilder() *imageBuilder {
	e, x := &edition{}, newIndex()
	return &imageBuilder{
		brokers:     immutable.NewSortedMapBuilder[int32, *Broker](byID),
		controllers: immutable.NewSortedMapBuilder[int32, *Controller](byID),
		names:       immutable.NewSortedMapBuilder[string, UUID](byName),
		configs:     immutable.NewSortedMapBuilder[ConfigResource, []ConfigEntry](byResource),
		index:       x.edit(e),
		edition:     e,
	}
}

// beginTopic finishes the current topic and starts a new one.
func (a *imageBuilder) beginTopic(id UUID, name string) {
	a.endTopic()
	a.topic = &Topic{id: id, name: name}
}

// addPartition appends a partition to the current topic.
func (a *imageBuilder) addPartition(p *Partition) {
	t := a.topic
	if t.count%chunkPartitions == 0 {
		t.chunks = append(t.chunks, &chunk{})
	}
	t.chunks[len(t.chunks)-1].set(int(t.count%chunkPartitions), p)
	t.count++
}

// endTopic stores the topic that was being built.
func (a *imageBuilder) endTopic() {
	t := a.topic
	if t == nil {
		return
	}
	a.topic = nil
	for _, c := range t.chunks {
		c.compact()
	}
	a.topics.set(a.edition, t.id, t)
	a.names.Set(t.name, t.id)
	a.index.addTopic(t)
}

// addConfig adds one config key. The keys of a resource must be added in sorted order.
func (a *imageBuilder) addConfig(r ConfigResource, e ConfigEntry) {
	entries, _ := a.configs.Get(r)
	a.configs.Set(r, append(entries, e))
}

// image returns the finished image, with empty tables. objects becomes its sum of hashes. The builder must not be used
// afterwards.
func (a *imageBuilder) image(g guard, objects sum) *Image {
	a.endTopic()
	img := newImage(g)
	img.brokers, img.controllers = a.brokers.Map(), a.controllers.Map()
	img.topics, img.names, img.configs = a.topics, a.names.Map(), a.configs.Map()
	a.index.finish()
	img.index = *a.index.index
	img.objects = objects
	img.seal()
	return img
}
