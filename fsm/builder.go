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
	voters      *immutable.SortedMapBuilder[int32, *QuorumVoter]
	marks       *immutable.SortedMapBuilder[MarkKey, Mark]
	topics      topicMap[*Topic]
	names       *immutable.SortedMapBuilder[string, UUID]
	configs     *immutable.SortedMapBuilder[ConfigResource, []ConfigEntry]
	recoveries  *immutable.SortedMapBuilder[PartitionID, *RecoveryElection]
	features    *immutable.SortedMapBuilder[string, int32]
	quotas      *immutable.SortedMapBuilder[quotaID, float64]
	responses   *immutable.SortedMapBuilder[int64, *StoredResponse]
	security    securityBuilder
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
		voters:      immutable.NewSortedMapBuilder[int32, *QuorumVoter](byID),
		marks:       immutable.NewSortedMapBuilder[MarkKey, Mark](byMark),
		names:       immutable.NewSortedMapBuilder[string, UUID](byName),
		configs:     immutable.NewSortedMapBuilder[ConfigResource, []ConfigEntry](byResource),
		recoveries:  immutable.NewSortedMapBuilder[PartitionID, *RecoveryElection](byPartition),
		features:    immutable.NewSortedMapBuilder[string, int32](byName),
		quotas:      immutable.NewSortedMapBuilder[quotaID, float64](quotaIDs{}),
		responses:   immutable.NewSortedMapBuilder[int64, *StoredResponse](nil),
		security:    newSecurityBuilder(),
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

// image returns the finished image. objects is the sum of the hashes of all added objects. The builder must not be used
// afterwards.
func (a *imageBuilder) image(g guard, objects sum) *Image {
	a.endTopic()
	img := newImage(g)
	img.brokers, img.controllers, img.voters = a.brokers.Map(), a.controllers.Map(), a.voters.Map()
	img.topics, img.names = a.topics, a.names.Map()
	img.configs, img.recoveries = a.configs.Map(), a.recoveries.Map()
	img.features, img.quotas, img.responses = a.features.Map(), a.quotas.Map(), a.responses.Map()
	img.security, img.marks = a.security.security(), a.marks.Map()
	a.index.finish()
	img.index = *a.index.index
	img.objects = objects
	img.seal()
	return img
}
