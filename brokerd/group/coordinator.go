package group

import (
	"cmp"
	"context"
	"sync"
	"time"
	"unicode/utf16"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
)

// OffsetsTopic is the internal topic that stores group membership and committed offsets.
const OffsetsTopic = "__consumer_offsets"

// Config configures a Coordinator. Limits, MemberBytesMax and CommitTimeout are optional.
type Config struct {
	// NodeID is this broker's id.
	NodeID int32
	// Replicas are the partitions that this broker holds.
	Replicas Replicas
	Limits   state.Limits
	// MemberBytesMax bounds the memory of the members of all groups. Default 256 MiB.
	MemberBytesMax int64
	// CommitTimeout is how long a commit waits for the in-sync replicas (offsets.commit.timeout.ms). Default 5 s.
	CommitTimeout time.Duration
	Logger        hclog.Logger
}

// Replicas is the part of replica.Manager that the coordinator uses.
type Replicas interface {
	Append(id fsm.PartitionID, records []byte, opts replica.AppendOptions) (replica.Appended, error)
	AwaitReplicated(ctx context.Context, appended []replica.Appended) []error
	Fetch(ctx context.Context, req replica.FetchRequest) []replica.FetchResult
	ListOffset(id fsm.PartitionID, query replica.ListOffsetQuery) (replica.ListOffsetResult, error)
	Isolated(id fsm.PartitionID) bool
}

// Coordinator coordinates the groups whose partitions this broker leads.
type Coordinator struct {
	cfg    Config
	budget *memberBudget
	// topic is the offsets topic as of the last Apply. Only the goroutine that calls Apply uses it.
	topic *fsm.Topic
	// running counts the shards' goroutines.
	running sync.WaitGroup

	mu sync.RWMutex
	// mu guards the following. partitions is the partition count of the offsets topic, or 0 if it does not exist.
	partitions int32
	shards     map[int32]*shard
	closed     bool
}

// New returns a Coordinator. It serves no groups until Apply is called.
func New(cfg Config) *Coordinator {
	cfg.Limits = cfg.Limits.WithDefaults()
	if cfg.CommitTimeout <= 0 {
		cfg.CommitTimeout = 5 * time.Second
	}
	budget := &memberBudget{
		limit: cmp.Or(cfg.MemberBytesMax, defaultMemberBytes), byHost: map[string]int64{},
		log: loglimit.New(cfg.Logger, loglimit.DefaultInterval),
	}
	return &Coordinator{cfg: cfg, budget: budget, shards: map[int32]*shard{}}
}

// PartitionOf returns the partition of the offsets topic that stores a group.
//
// It clears the sign bit of Java's String.hashCode. Kafka takes the absolute value instead, so about half of all groups
// map to a different partition there. Do not change it: existing clusters would no longer find their committed offsets.
func PartitionOf(group string, partitions int32) int32 {
	var hash int32
	for _, unit := range utf16.Encode([]rune(group)) {
		hash = 31*hash + int32(unit)
	}
	return hash & 0x7fffffff % partitions
}

// Apply starts and stops shards to match the partition leaders in img. It does not block. Call it from a single
// goroutine, after the replica manager has applied the same image.
func (c *Coordinator) Apply(img *fsm.Image) {
	topic, _ := img.TopicByName(OffsetsTopic)
	if topic == c.topic {
		return // images share unchanged topics
	}
	c.topic = topic
	if topic == nil {
		c.lead(fsm.UUID{}, 0, nil)
		return
	}
	epochs := map[int32]int32{}
	for i, p := range topic.Partitions() {
		if p.Leader == c.cfg.NodeID {
			epochs[i] = p.LeaderEpoch
		}
	}
	c.lead(topic.ID(), topic.NumPartitions(), epochs)
}

// lead runs one shard for each entry of epochs, which maps a partition to its leader epoch. A running shard is kept if
// its leader epoch has not changed.
func (c *Coordinator) lead(topic fsm.UUID, partitions int32, epochs map[int32]int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.partitions = partitions
	for i, s := range c.shards {
		if epoch, leads := epochs[i]; !leads || epoch != s.leaderEpoch || topic != s.id.Topic {
			s.resign()
			delete(c.shards, i)
		}
	}
	for i, epoch := range epochs {
		if c.shards[i] == nil {
			c.shards[i] = c.newShard(fsm.PartitionID{Topic: topic, Partition: i}, epoch)
			c.running.Go(c.shards[i].run)
		}
	}
}

// Close stops all shards and waits for them. Waiting requests get NOT_COORDINATOR.
func (c *Coordinator) Close() {
	c.mu.Lock()
	c.closed = true
	for _, s := range c.shards {
		s.resign()
	}
	c.mu.Unlock()
	c.running.Wait()
}

// Handle serves a request for one group. It blocks until the response is ready or ctx is done; a JoinGroup blocks for
// the whole rebalance. If this broker does not coordinate the group or may have been replaced, the response is
// NOT_COORDINATOR.
func (c *Coordinator) Handle(ctx context.Context, group string, call machine.Call) kmsg.Response {
	s := c.shard(group)
	if s == nil || c.cfg.Replicas.Isolated(s.id) {
		return state.Refuse(call.Request, kerr.NotCoordinator)
	}
	switch call.Request.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest:
	default:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.CommitTimeout)
		defer cancel()
	}
	return s.submit(ctx, call)
}

// shard returns the shard of a group, or nil if this broker does not coordinate the group.
func (c *Coordinator) shard(group string) *shard {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.partitions == 0 {
		return nil
	}
	return c.shards[PartitionOf(group, c.partitions)]
}

// List lists the groups that this broker coordinates.
func (c *Coordinator) List(ctx context.Context, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	c.mu.RLock()
	shards := make([]*shard, 0, len(c.shards))
	for _, s := range c.shards {
		shards = append(shards, s)
	}
	c.mu.RUnlock()
	all := req.ResponseKind().(*kmsg.ListGroupsResponse)
	all.Groups = []kmsg.ListGroupsResponseGroup{}
	for _, s := range shards {
		if c.cfg.Replicas.Isolated(s.id) {
			all.ErrorCode = kerr.CoordinatorNotAvailable.Code
			continue
		}
		some := s.submit(ctx, machine.Call{Request: req}).(*kmsg.ListGroupsResponse)
		all.Groups = append(all.Groups, some.Groups...)
		if some.ErrorCode != 0 && some.ErrorCode != kerr.NotCoordinator.Code { // a partition that just moved is listed by its new leader
			all.ErrorCode = some.ErrorCode
		}
	}
	return all
}

// Stats describes the groups that this broker coordinates.
type Stats struct {
	// Groups and Offsets count the groups and their committed offsets.
	Groups, Offsets int64
	// Loading is the number of partitions that are still being loaded.
	Loading int
	// MemberBytes is the memory that group members use.
	MemberBytes int64
}

// Stats returns the current counts. It is safe for concurrent use.
func (c *Coordinator) Stats() Stats {
	all := Stats{MemberBytes: c.budget.inUse()}
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, s := range c.shards {
		all.Groups += s.numGroups.Load()
		all.Offsets += s.numOffsets.Load()
		if s.service.Load() == nil {
			all.Loading++
		}
	}
	return all
}
