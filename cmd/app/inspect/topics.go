package inspect

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// Topic is a topic with its partitions.
type Topic struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Mirror is the mirror that the topic follows. The topic is then read-only.
	Mirror string `json:"mirror,omitempty"`
	// Configs holds the topic's own configs, without defaults. It is nil if they could not be read.
	Configs    map[string]string `json:"configs"`
	Partitions []Partition       `json:"partitions"`
	// Err is set if the topic could not be described. Only its name is valid then.
	Err error `json:"-"`
}

// Partition is a partition of a Topic. The pointers are nil if the brokers were not asked, or could not respond.
type Partition struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leader_epoch"`
	Replicas    []int32 `json:"replicas"`
	ISR         []int32 `json:"isr"`
	Offline     []int32 `json:"offline_replicas"`
	// StartOffset is the log start offset, and EndOffset the high watermark.
	StartOffset *int64 `json:"start_offset"`
	EndOffset   *int64 `json:"end_offset"`
	// SizeBytes is the size of the largest replica.
	SizeBytes *int64 `json:"size_bytes"`
	// Logs is parallel to Replicas.
	Logs []ReplicaLog `json:"logs"`
	// adding has the replicas that a reassignment adds, if they are known.
	adding []int32
}

// ReplicaLog is the log of one replica. The pointers are as in Partition.
type ReplicaLog struct {
	Broker int32 `json:"broker"`
	// Path is the log directory on the broker.
	Path      string `json:"path"`
	SizeBytes *int64 `json:"size_bytes"`
	// EndOffset is the log end offset, and Lag the number of offsets from there up to the high watermark.
	EndOffset *int64 `json:"log_end_offset"`
	Lag       *int64 `json:"lag"`
}

// ListedTopic is the summary of a Topic.
type ListedTopic struct {
	Name            string `json:"name"`
	ID              string `json:"id"`
	Mirror          string `json:"mirror,omitempty"`
	Partitions      int    `json:"partitions"`
	Replicas        int    `json:"replication_factor"`
	UnderReplicated int    `json:"under_replicated"`
	Leaderless      int    `json:"leaderless"`
	// SizeBytes is the size of one copy of the topic. It is nil unless the size of every partition is known.
	SizeBytes *int64 `json:"size_bytes"`
	// DiskBytes is the size of all replicas. It is nil unless each of them is known.
	DiskBytes *int64 `json:"disk_bytes"`
}

// Listed summarises the topic.
func (t Topic) Listed() ListedTopic {
	s, complete := ListedTopic{Name: t.Name, ID: t.ID, Mirror: t.Mirror, Partitions: len(t.Partitions)}, true
	for _, p := range t.Partitions {
		s.Replicas = max(s.Replicas, len(p.Replicas)-len(p.adding)) // partitions can differ
		if state := (fsm.Partition{Replicas: p.Replicas, ISR: p.ISR, Adding: p.adding}); state.UnderReplicated() {
			s.UnderReplicated++
		}
		if p.Leader < 0 {
			s.Leaderless++
		}
		s.SizeBytes = Plus(s.SizeBytes, p.SizeBytes)
		for _, log := range p.Logs {
			s.DiskBytes, complete = Plus(s.DiskBytes, log.SizeBytes), complete && log.SizeBytes != nil
		}
	}
	if slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.SizeBytes == nil }) {
		s.SizeBytes = nil
	}
	if !complete {
		s.DiskBytes = nil
	}
	return s
}

// Offsets returns the number of offsets in all partitions, or nil if one is unknown. Compaction and the markers of
// transactions make it larger than the number of records.
func (t Topic) Offsets() *int64 {
	var sum int64
	for _, p := range t.Partitions {
		if p.StartOffset == nil || p.EndOffset == nil {
			return nil
		}
		sum += *p.EndOffset - *p.StartOffset
	}
	return &sum
}

// Plus returns the sum of the values that are known.
func Plus[T int64 | float64](a, b *T) *T {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return new(*a + *b)
}

// TopicOf returns what the metadata has about a topic. Without numbers, the result has all partitions.
func TopicOf(img *fsm.Image, t *fsm.Topic, numbers ...int32) Topic {
	d := Topic{Name: t.Name(), ID: t.ID().String(), Configs: map[string]string{}, Partitions: []Partition{}}
	d.Mirror = img.MirrorOf(t.Name())
	for _, c := range img.Configs(fsm.TopicResource(t.Name())) {
		d.Configs[c.Key] = c.Value
	}
	add := func(n int32, p fsm.Partition) {
		offline := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool {
			b, ok := img.Broker(id)
			return ok && !b.Fenced && b.Online(p.DirectoryOf(id))
		})
		d.add(Partition{Partition: n, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, Offline: offline, adding: p.Adding})
	}
	if len(numbers) == 0 {
		for n, p := range t.Partitions() {
			add(n, p)
		}
	}
	for _, n := range numbers {
		if p, ok := t.Partition(n); ok {
			add(n, p)
		}
	}
	return d
}

func (t *Topic) add(p Partition) {
	for _, list := range []*[]int32{&p.ISR, &p.Offline} {
		if *list == nil {
			*list = []int32{} // JSON has [] for both sources
		}
	}
	p.Logs = make([]ReplicaLog, len(p.Replicas))
	for i, id := range p.Replicas {
		p.Logs[i].Broker = id
	}
	t.Partitions = append(t.Partitions, p)
}

// topics returns the named topics as clients see them, or all that the user may describe. They are sorted by name.
func (a *Admin) topics(ctx context.Context, names ...string) ([]Topic, error) {
	req := kmsg.NewPtrMetadataRequest() // kadm would use a cache, and fail as a whole if one topic is denied
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := wire.AskForMirrors(req).RequestWith(ctx, a.Kafka)
	if err != nil {
		return nil, err
	}
	return topicsIn(resp), nil
}

func topicsIn(resp *kmsg.MetadataResponse) []Topic {
	list := make([]Topic, 0, len(resp.Topics))
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		d := Topic{Name: *t.Topic, ID: fsm.UUID(t.TopicID).String(), Err: kerr.ErrorForCode(t.ErrorCode)}
		d.Mirror = wire.MirrorOf(&t)
		for _, p := range t.Partitions {
			d.add(Partition{Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, Offline: p.OfflineReplicas})
		}
		slices.SortFunc(d.Partitions, func(a, b Partition) int { return cmp.Compare(a.Partition, b.Partition) })
		list = append(list, d)
	}
	slices.SortFunc(list, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return list
}

// TopicNames returns the sorted names of the topics that the user may describe.
func (c *Cluster) TopicNames(ctx context.Context) (names []string, err error) {
	_, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		topics, err := admin.ListTopicsWithInternal(ctx)
		names = topics.Names()
		return err
	})
	return names, err
}

// Topics lists the topics that the user may describe, with their sizes. It warns if the user may not read the sizes.
func (c *Cluster) Topics(ctx context.Context) (r Result[[]ListedTopic], err error) {
	r.Value = []ListedTopic{}
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		return admin.ReadCurrent(ctx, func() error {
			topics, err := admin.topics(ctx)
			admin.addSizes(ctx, topics)
			admin.addAdding(ctx, topics)
			for _, t := range topics {
				r.Value = append(r.Value, t.Listed())
			}
			return err
		})
	})
	return r, err
}

// addAdding fills in the adding replicas, which Metadata does not show.
// If they cannot be read, they count as out of sync.
func (a *Admin) addAdding(ctx context.Context, topics []Topic) {
	if !slices.ContainsFunc(topics, func(t Topic) bool { return t.Listed().UnderReplicated > 0 }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout/3)
	defer cancel()
	moves, err := a.Reassignments(ctx)
	if err != nil {
		a.leaveOut("reassignments", err)
	}
	for _, t := range topics {
		for i, p := range t.Partitions {
			t.Partitions[i].adding = moves[PartitionID{t.Name, p.Partition}].AddingReplicas
		}
	}
}

// Reassignments holds the running moves, as Kafka's protocol lists them.
type Reassignments map[PartitionID]kmsg.ListPartitionReassignmentsResponseTopicPartition

// Reassignments needs Describe on the cluster.
func (a *Admin) Reassignments(ctx context.Context) (Reassignments, error) {
	moves, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, a.Kafka)
	if err != nil {
		return nil, err
	}
	found := Reassignments{}
	for _, t := range moves.Topics {
		for _, p := range t.Partitions {
			found[PartitionID{t.Topic, p.Partition}] = p
		}
	}
	return found, kerr.ErrorForCode(moves.ErrorCode)
}

// DescribeTopics returns one element for each name. It needs Describe on the topics, and warns about what needs more.
func (c *Cluster) DescribeTopics(ctx context.Context, names []string) (r Result[[]Topic], err error) {
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *Admin) error {
		return admin.ReadCurrent(ctx, func() (err error) {
			if r.Value, err = admin.topics(ctx, names...); err == nil {
				admin.addConfigs(ctx, r.Value)
				admin.measure(ctx, r.Value)
			}
			return err
		})
	})
	return r, err
}

func (a *Admin) addConfigs(ctx context.Context, topics []Topic) {
	var names []string
	for _, t := range topics {
		if t.Err == nil {
			names = append(names, t.Name)
		}
	}
	if names == nil {
		return
	}
	results, err := a.DescribeTopicConfigs(ctx, names...)
	if err != nil {
		a.leaveOut("configs", err)
	}
	for _, result := range results {
		i, found := slices.BinarySearchFunc(topics, result.Name, func(t Topic, name string) int { return cmp.Compare(t.Name, name) })
		if result.Err != nil {
			a.leaveOut("configs", result.Err)
		} else if found {
			topics[i].Configs = ownConfigs(result)
		}
	}
}

func ownConfigs(described kadm.ResourceConfig) map[string]string {
	own := map[string]string{}
	for _, c := range described.Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own[c.Key] = c.MaybeValue()
		}
	}
	return own
}
