// Package group is the consumer group coordinator. Each group hashes to a partition of __consumer_offsets, and the
// leader of that partition coordinates it. Package state implements the protocol, and package shard supplies the
// goroutines, timers and log access. This package connects the two, and limits the memory of the members.
package group

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
	"unicode/utf16"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/loglimit"
)

// Config configures a Coordinator. NodeID, Replicas and Logger are required.
type Config struct {
	// NodeID is this broker's id.
	NodeID int32
	// Replicas are the partitions that this broker holds.
	Replicas shard.Replicas
	Limits   state.Limits
	// Static holds the broker's defaults and bounds of the group configs.
	Static topicconfig.Static
	// MemberBytesMax bounds the memory of the members and pending offsets of all groups. Default 256 MiB.
	MemberBytesMax int64
	// CommitTimeout is how long a commit waits for the in-sync replicas (offsets.commit.timeout.ms). Default 5 s.
	CommitTimeout time.Duration
	Logger        hclog.Logger
}

// Coordinator coordinates the groups whose partitions this broker leads.
type Coordinator struct {
	shards        *shard.Set
	budget        *memberBudget
	commitTimeout time.Duration
	// consumersDisabled is consumer.Config.Disabled.
	consumersDisabled bool
	consumers         consumerCounts
	// jobs holds a token for each running job.
	jobs chan struct{}
}

// New returns a Coordinator. It serves no groups until Apply is called.
func New(cfg Config) *Coordinator {
	cfg.Limits = cfg.Limits.WithDefaults()
	if cfg.CommitTimeout <= 0 {
		cfg.CommitTimeout = 5 * time.Second
	}
	budget := &memberBudget{
		limit: cmp.Or(cfg.MemberBytesMax, defaultMemberBytes), byHost: map[string]int64{}, byGroup: map[string]int64{},
		log: loglimit.New(cfg.Logger, loglimit.DefaultInterval),
	}
	c := &Coordinator{
		budget: budget, commitTimeout: cfg.CommitTimeout,
		consumersDisabled: cfg.Limits.Consumer.Disabled, jobs: make(chan struct{}, jobsMax),
	}
	cfg.Limits.Consumer.Count = c.consumers.add
	cfg.Limits.Consumer.Timeouts = func(img *fsm.Image, group string) consumer.Timeouts {
		s := topicconfig.OfGroup(img, cfg.Static, group)
		return consumer.Timeouts{Session: s.SessionTimeout, Heartbeat: s.HeartbeatInterval, Assignment: s.AssignmentInterval}
	}
	senders := shard.NewSenders(budget.limit)
	c.shards = shard.NewSet(shard.Config{
		Topic: fsm.OffsetsTopic, PartitionOf: PartitionOf, NodeID: cfg.NodeID, Replicas: cfg.Replicas, Logger: cfg.Logger,
		Refuse: state.Refuse, WhileLoading: whileLoading, RunJob: c.runJob,
		NewMachine: func(fsm.PartitionID, int32) machine.Machine {
			groups := state.New(cfg.Limits, budget, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))) //nolint:gosec // member ids are not secret
			groups.Late, groups.Waiting = senders.Late, c.logWait
			return groups
		},
	})
	return c
}

// logWait names what stops all consumers of a group.
func (c *Coordinator) logWait(w state.Wait) {
	group, left := fmt.Sprintf("%.200s", w.Group), w.Left.Round(time.Second)
	if w.Member == "" {
		c.budget.log.Warn("a rebalance waits for group.initial.rebalance.delay.ms",
			"group", group, "ends_in", left, "fix", "lower that key, and restart the brokers")
		return
	}
	c.budget.log.Warn("a rebalance waits for a member to join again",
		"group", group, "member", fmt.Sprintf("%.200s", w.Member),
		"instance", fmt.Sprintf("%.200s", w.Instance), "host", w.Host, "ends_within", left,
		"fix", "restart that consumer if it hangs; otherwise the group waits for its next poll, its max.poll.interval.ms or its session.timeout.ms")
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

// Apply makes this broker coordinate the partitions that it leads in img. See [shard.Set.Apply].
func (c *Coordinator) Apply(img *fsm.Image) { c.shards.Apply(img) }

// Close stops the coordinator. Waiting requests get NOT_COORDINATOR.
func (c *Coordinator) Close() { c.shards.Close() }

// Handle serves a request for one group. It blocks until the response is ready or ctx is done; a JoinGroup blocks for
// the whole rebalance. If this broker does not coordinate the group or may have been replaced, the response is
// NOT_COORDINATOR. It is nil for a late [state.TxnCommit], and the caller must then close the connection.
func (c *Coordinator) Handle(ctx context.Context, group string, call machine.Call) kmsg.Response {
	s := c.shards.FindFor(ctx, group, &call)
	if s == nil || s.Isolated() {
		return state.Refuse(call.Request, kerr.NotCoordinator)
	}
	switch call.Request.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest:
		return s.Submit(ctx, call)
	}
	limited, cancel := context.WithTimeout(ctx, c.commitTimeout)
	defer cancel()
	resp := s.Submit(limited, call)
	if limited.Err() != nil && ctx.Err() == nil {
		c.budget.log.Warn("group request reached offsets.commit.timeout.ms",
			"group", fmt.Sprintf("%.200s", group), "limit", c.commitTimeout,
			"fix", "check the disks and the replication of __consumer_offsets, or raise that key")
	}
	return resp
}

// Coordinates reports whether this broker leads the partition of a group.
func (c *Coordinator) Coordinates(group string) bool { return c.shards.Find(group) != nil }

// Copy stores offsets of another cluster, and waits for the in-sync replicas.
func (c *Coordinator) Copy(ctx context.Context, req *state.Copy) *state.CopyResult {
	return c.Handle(ctx, req.Group, machine.Call{Request: req}).(*state.CopyResult)
}

// WriteMarker ends a transaction in a partition of the offsets topic, and waits for the in-sync replicas. The marker
// goes through the shard, so that the pending offsets follow the log. It returns the error for WriteTxnMarkers, or nil.
func (c *Coordinator) WriteMarker(
	ctx context.Context, id fsm.PartitionID, m recordbatch.Marker, o replica.MarkerOptions,
) *kerr.Error {
	s := c.shards.Of(id)
	if s == nil || o.LeaderEpoch >= 0 && o.LeaderEpoch != s.LeaderEpoch() {
		return kerr.NotLeaderForPartition
	}
	refusal := s.Submit(ctx, machine.Call{Request: state.NewMarker(m, o.MarkerSource)}).(*state.MarkerResult).Refusal
	if refusal != nil && refusal.Retriable {
		return kerr.NotLeaderForPartition // the coordinator's codes are not valid in WriteTxnMarkers
	}
	return refusal
}

// whileLoading returns the response for a request that arrives while the partition is loading. Heartbeat succeeds and
// SyncGroup triggers a rejoin, as in Kafka, because older clients do not expect COORDINATOR_LOAD_IN_PROGRESS there.
func whileLoading(req kmsg.Request) kmsg.Response {
	switch req.(type) {
	case *kmsg.HeartbeatRequest:
		return req.ResponseKind()
	case *kmsg.SyncGroupRequest:
		return state.Refuse(req, kerr.RebalanceInProgress)
	default:
		return state.Refuse(req, kerr.CoordinatorLoadInProgress)
	}
}

// List lists the groups that this broker coordinates.
func (c *Coordinator) List(ctx context.Context, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	all := req.ResponseKind().(*kmsg.ListGroupsResponse)
	all.Groups = []kmsg.ListGroupsResponseGroup{}
	for _, s := range c.shards.All() {
		if s.Isolated() {
			all.ErrorCode = kerr.CoordinatorNotAvailable.Code
			continue
		}
		some := s.Submit(ctx, machine.Call{Request: req}).(*kmsg.ListGroupsResponse)
		all.Groups = append(all.Groups, some.Groups...)
		// A partition that just moved is listed by its new leader.
		if some.ErrorCode != 0 && some.ErrorCode != kerr.NotCoordinator.Code {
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
	// MemberBytes is the memory that group members and pending offsets use.
	MemberBytes int64
	// Consumers describes the KIP-848 groups among them.
	Consumers consumer.Counts
}

// Stats returns the current counts. It is safe for concurrent use.
func (c *Coordinator) Stats() Stats {
	all := Stats{MemberBytes: c.budget.inUse(), Consumers: c.consumers.load()}
	for _, s := range c.shards.All() {
		groups, offsets := s.Size()
		all.Groups += groups
		all.Offsets += offsets
		if s.Loading() {
			all.Loading++
		}
	}
	return all
}

// jobsMax bounds the regular expressions that a broker resolves at once. A new topic starts a job for every group that
// has one, and those jobs must not take all processors.
const jobsMax = 2

// ServesConsumers reports whether group.coordinator.rebalance.protocols allows KIP-848 groups.
func (c *Coordinator) ServesConsumers() bool { return !c.consumersDisabled }

func (c *Coordinator) runJob(ctx context.Context, j machine.Job) {
	select {
	case c.jobs <- struct{}{}:
		j.(*consumer.Job).Run(ctx)
		<-c.jobs
	case <-ctx.Done():
	}
}

// consumerCounts sums the consumer.Counts of all shards.
type consumerCounts struct{ groups, members, assignments, expired atomic.Int64 }

func (c *consumerCounts) add(change consumer.Counts) {
	c.groups.Add(change.Groups)
	c.members.Add(change.Members)
	c.assignments.Add(change.Assignments)
	c.expired.Add(change.Expired)
}

func (c *consumerCounts) load() consumer.Counts {
	return consumer.Counts{
		Groups: c.groups.Load(), Members: c.members.Load(), Assignments: c.assignments.Load(), Expired: c.expired.Load(),
	}
}

// Progress is a copy of the committed offsets in one partition of the offsets topic.
type Progress struct {
	Groups []state.GroupProgress
	// Coordinated reports whether this broker still coordinates these groups. It does not block.
	Coordinated func() bool
}

// Progress copies the committed offsets of all groups that this broker coordinates. It omits a partition that is being
// loaded, or that moves to another broker meanwhile.
func (c *Coordinator) Progress(ctx context.Context) []Progress {
	var all []Progress
	for _, s := range c.shards.All() {
		// Records that a tool has written can put a group into a second partition. No request reaches that copy.
		groups := slices.DeleteFunc(progressOf(ctx, s), func(g state.GroupProgress) bool {
			return c.shards.Find(g.Group) != s
		})
		if len(groups) > 0 {
			all = append(all, Progress{Groups: groups, Coordinated: s.Serving})
		}
	}
	return all
}

// progressOf copies in several calls, so that the shard serves its clients in between.
func progressOf(ctx context.Context, s *shard.Shard) (groups []state.GroupProgress) {
	for req := new(state.Progress); s.Serving(); {
		result := s.Submit(ctx, machine.Call{Request: req}).(*state.ProgressResult)
		if result.ErrorCode != 0 {
			break
		}
		if groups = append(groups, result.Copied...); len(result.Rest) == 0 {
			return groups
		}
		req = &state.Progress{Groups: result.Rest}
	}
	return nil
}
