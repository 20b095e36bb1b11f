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
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/loglimit"
)

// OffsetsTopic holds the groups' records.
const OffsetsTopic = "__consumer_offsets"

// Config of a Coordinator. All fields must be set but Limits and CommitTimeout.
type Config struct {
	// NodeID is this broker's id.
	NodeID int32
	// Replicas are the partitions that this broker holds.
	Replicas Replicas
	// Limits of the groups.
	Limits state.Limits
	// MemberBytesMax bounds the memory of the members of all groups. Default 256 MiB.
	MemberBytesMax int64
	// CommitTimeout is how long a client waits for the in-sync replicas to have what it commits
	// (offsets.commit.timeout.ms). Default 5 s.
	CommitTimeout time.Duration
	Logger        hclog.Logger
}

// Replicas is what the coordinator needs of brokerd/replica's Manager.
type Replicas interface {
	Append(id fsm.PartitionID, records []byte, opts replica.AppendOptions) (replica.Appended, error)
	AwaitReplicated(ctx context.Context, appended []replica.Appended) []error
	Fetch(ctx context.Context, req replica.FetchRequest) []replica.FetchResult
	ListOffset(id fsm.PartitionID, query replica.ListOffsetQuery) (replica.ListOffsetResult, error)
}

// Coordinator coordinates the groups whose partitions this broker leads.
type Coordinator struct {
	cfg    Config
	budget *memberBudget
	// topic is the offsets topic that the shards stand by. apply: owned by the goroutine that calls Apply.
	topic *fsm.Topic
	// running counts the shards' goroutines.
	running sync.WaitGroup

	mu sync.RWMutex
	// mu guards the following. partitions is how many the topic has, 0 without one.
	partitions int32
	shards     map[int32]*shard
	closed     bool
}

// New returns a coordinator that has no groups before Apply.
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

// PartitionOf is the partition that a group belongs to, of that many: Java's hash of the name without its sign bit. Kafka takes the
// absolute value instead, so that about half of all names are in another partition there. It stays as it is, because offsets that
// were committed are found by it.
func PartitionOf(group string, partitions int32) int32 {
	var hash int32
	for _, unit := range utf16.Encode([]rune(group)) {
		hash = 31*hash + int32(unit)
	}
	return hash & 0x7fffffff % partitions
}

// Apply begins to coordinate where this broker has become the leader, and ends where it is no longer. The replicas have their roles by
// then. It is called on one goroutine and waits for nobody.
func (c *Coordinator) Apply(img *fsm.Image) {
	topic, _ := img.TopicByName(OffsetsTopic)
	if topic == c.topic {
		return // an image shares with the one before it what did not change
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

// lead makes the shards those of the partitions that this broker leads, with their leader epochs. A partition that is led in the same
// leader epoch as before goes on.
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

// Close ends all shards and waits until they have. Who waits for them is told NOT_COORDINATOR.
func (c *Coordinator) Close() {
	c.mu.Lock()
	c.closed = true
	for _, s := range c.shards {
		s.resign()
	}
	c.mu.Unlock()
	c.running.Wait()
}

// Handle has a request to one group answered by its coordinator, if that is this broker. It returns when there is an answer, which for
// JoinGroup may take a rebalance, or when ctx ends.
func (c *Coordinator) Handle(ctx context.Context, group string, call state.Call) kmsg.Response {
	s := c.shard(group)
	if s == nil {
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

// shard of a group, nil if another broker has it.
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
		some := s.submit(ctx, state.Call{Request: req}).(*kmsg.ListGroupsResponse)
		all.Groups = append(all.Groups, some.Groups...)
		if some.ErrorCode != 0 && some.ErrorCode != kerr.NotCoordinator.Code { // one that has just gone elsewhere is listed there
			all.ErrorCode = some.ErrorCode
		}
	}
	return all
}

// Stats are figures of the groups that this broker coordinates.
type Stats struct {
	// Groups and Offsets are how many there are.
	Groups, Offsets int64
	// Loading are the partitions whose groups are not known yet.
	Loading int
	// MemberBytes is the memory that group members use.
	MemberBytes int64
}

// Stats may be called from any goroutine.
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
