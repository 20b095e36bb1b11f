package shard

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Config configures a Set. All fields except RunJob are required.
type Config struct {
	// Topic is the name of the topic that stores the state.
	Topic string
	// PartitionOf returns the partition that stores a key.
	PartitionOf func(key string, partitions int32) int32
	// NodeID is this broker's id.
	NodeID int32
	// Replicas are the partitions that this broker holds.
	Replicas Replicas
	// NewMachine returns an empty machine. Each shard calls it before each attempt to load its partition.
	NewMachine func(id fsm.PartitionID, leaderEpoch int32) machine.Machine
	// RunJob runs a job on its own goroutine, and stores the result in it. ctx ends when the machine stops; the job is
	// then dropped.
	RunJob func(ctx context.Context, j machine.Job)
	// Refuse returns an error response to a request.
	Refuse func(kmsg.Request, *kerr.Error) kmsg.Response
	// WhileLoading returns the response to a request that arrives while its partition is being loaded.
	WhileLoading func(kmsg.Request) kmsg.Response
	Logger       hclog.Logger
}

// Replicas is the part of replica.Manager that shards use.
type Replicas interface {
	Appender
	AwaitReplicated(ctx context.Context, appended []replica.Appended) []error
	Fetch(ctx context.Context, req replica.FetchRequest) []replica.FetchResult
	ListOffset(id fsm.PartitionID, query replica.ListOffsetQuery) (replica.ListOffsetResult, error)
	Isolated(id fsm.PartitionID) bool
}

// Set runs one shard for each partition of a topic that this broker leads.
type Set struct {
	cfg Config
	// topic is the topic as of the last Apply. Only the goroutine that calls Apply uses it.
	topic *fsm.Topic
	// image is the image of the last Apply.
	image atomic.Pointer[fsm.Image]
	// running counts the shards' goroutines.
	running sync.WaitGroup

	mu sync.RWMutex
	// mu guards the following. partitions is the partition count of the topic, or 0 if it does not exist.
	partitions int32
	shards     map[int32]*Shard
	closed     bool
}

// NewSet returns a Set. It has no shards until Apply is called.
func NewSet(cfg Config) *Set { return &Set{cfg: cfg, shards: map[int32]*Shard{}} }

// Apply starts and stops shards to match the partition leaders in img, and passes img to their machines. It does not
// block. Call it from a single goroutine, after the replica manager has applied the same image.
func (set *Set) Apply(img *fsm.Image) {
	set.image.Store(img)
	for _, s := range set.All() {
		select {
		case s.imageChanged <- struct{}{}:
		default:
		}
	}
	topic, _ := img.TopicByName(set.cfg.Topic)
	if topic == set.topic {
		return // images share unchanged topics
	}
	set.topic = topic
	if topic == nil {
		set.Lead(fsm.UUID{}, 0, nil)
		return
	}
	epochs := map[int32]int32{}
	for i, p := range topic.Partitions() {
		if p.Leader == set.cfg.NodeID {
			epochs[i] = p.LeaderEpoch
		}
	}
	set.Lead(topic.ID(), topic.NumPartitions(), epochs)
}

// Lead runs one shard for each entry of epochs, which maps a partition to its leader epoch. A running shard is kept if
// its leader epoch has not changed.
func (set *Set) Lead(topic fsm.UUID, partitions int32, epochs map[int32]int32) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.closed {
		return
	}
	set.partitions = partitions
	for i, s := range set.shards {
		if epoch, leads := epochs[i]; !leads || epoch != s.leaderEpoch || topic != s.id.Topic {
			s.resign()
			delete(set.shards, i)
		}
	}
	for i, epoch := range epochs {
		if set.shards[i] == nil {
			set.shards[i] = newShard(set, fsm.PartitionID{Topic: topic, Partition: i}, epoch)
			set.running.Go(set.shards[i].run)
		}
	}
}

// Close stops all shards and waits for them. Waiting requests get NOT_COORDINATOR.
func (set *Set) Close() {
	set.mu.Lock()
	set.closed = true
	for _, s := range set.shards {
		s.resign()
	}
	set.mu.Unlock()
	set.running.Wait()
}

// Find returns the shard of a key, or nil if this broker does not lead its partition.
func (set *Set) Find(key string) *Shard {
	set.mu.RLock()
	defer set.mu.RUnlock()
	if set.partitions == 0 {
		return nil
	}
	return set.shards[set.cfg.PartitionOf(key, set.partitions)]
}

// Of returns the shard of a partition, or nil if this broker does not lead it.
func (set *Set) Of(id fsm.PartitionID) *Shard {
	set.mu.RLock()
	defer set.mu.RUnlock()
	if s := set.shards[id.Partition]; s != nil && s.id == id {
		return s
	}
	return nil
}

// All returns the current shards, in no particular order.
func (set *Set) All() []*Shard {
	set.mu.RLock()
	defer set.mu.RUnlock()
	return slices.Collect(maps.Values(set.shards))
}
