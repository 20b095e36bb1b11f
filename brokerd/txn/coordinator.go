// Package txn is the transaction coordinator of a broker. It runs the rules of package state on the partitions of
// __transaction_state that the broker leads, and connects them to the leaders of other partitions. It does not check
// rights; package kafka does.
package txn

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/pattern"
)

const (
	// callTimeout bounds a call, including its write. The client then retries.
	callTimeout = 5 * time.Second
	// producerIDTimeout bounds the wait for a block of producer ids.
	producerIDTimeout = 10 * time.Second
)

// Config configures a Coordinator. Limits and BytesMax are optional.
type Config struct {
	// NodeID is this broker's id.
	NodeID int32
	// Replicas are the partitions that this broker holds.
	Replicas shard.Replicas
	Limits   state.Limits
	// BytesMax bounds the memory of all ids, open transactions and waiting calls. Default 256 MiB.
	BytesMax int64
	// NextProducerID returns an unused producer id.
	NextProducerID func(context.Context) (int64, error)
	// SendMarkers returns when each partition has a replicated marker or needs none, or when the context is done. Its
	// metadata must be at least as new as the last image of [Coordinator.Apply], or a new topic would seem deleted.
	SendMarkers func(context.Context, state.Decision) error
	Logger      hclog.Logger
}

// Coordinator coordinates the transactional ids whose partitions this broker leads.
type Coordinator struct {
	cfg     Config
	shards  *shard.Set
	senders *shard.Senders
	budget  *budget
	log     loglimit.Logger
	// blocked, commits and aborts are read by Stats.
	blocked         blockedIDs
	commits, aborts atomic.Int64
}

// New returns a Coordinator. It serves no ids until Apply is called.
func New(cfg Config) *Coordinator {
	c := &Coordinator{cfg: cfg, log: loglimit.New(cfg.Logger, loglimit.DefaultInterval)}
	c.budget = newBudget(cmp.Or(cfg.BytesMax, defaultBytes), c.log)
	c.senders = shard.NewSenders(cmp.Or(cfg.BytesMax, defaultBytes))
	c.shards = shard.NewSet(shard.Config{
		Topic: fsm.TransactionsTopic, PartitionOf: group.PartitionOf,
		NodeID: cfg.NodeID, Replicas: cfg.Replicas, Logger: cfg.Logger,
		NewMachine: c.newMachine, RunJob: c.runJob, Refuse: state.Refuse,
		WhileLoading: func(req kmsg.Request) kmsg.Response { return state.Refuse(req, kerr.CoordinatorLoadInProgress) },
	})
	return c
}

func (c *Coordinator) newMachine(_ fsm.PartitionID, leaderEpoch int32) machine.Machine {
	return state.New(state.Config{
		Limits: c.cfg.Limits, Budget: c.budget, CoordinatorEpoch: leaderEpoch, Late: c.senders.Late,
		OffsetsTopic: fsm.OffsetsTopic, GroupPartition: group.PartitionOf, Blocked: c.blocked.add,
	})
}

func (c *Coordinator) runJob(ctx context.Context, j machine.Job) {
	switch job := j.(type) {
	case *state.ProducerIDJob:
		limited, cancel := context.WithTimeout(ctx, producerIDTimeout)
		defer cancel()
		if job.ID, job.Err = c.cfg.NextProducerID(limited); job.Err != nil && ctx.Err() == nil {
			c.log.Warn("cannot allocate a producer id", "transactional_id", job.TransactionalID, "error", job.Err)
		}
	case *state.MarkersJob:
		if job.TimedOut {
			c.log.Warn("aborting a transaction after its timeout",
				"transactional_id", job.TransactionalID, "producer_id", job.ProducerID)
		}
		switch job.Err = c.cfg.SendMarkers(ctx, job.Decision); {
		case job.Err == nil && job.Commit:
			c.commits.Add(1)
		case job.Err == nil:
			c.aborts.Add(1)
		case ctx.Err() == nil:
			c.log.Warn("cannot write transaction markers", "transactional_id", job.TransactionalID, "error", job.Err)
		}
	}
}

// Apply makes this broker coordinate the partitions that it leads in img. See [shard.Set.Apply].
func (c *Coordinator) Apply(img *fsm.Image) { c.shards.Apply(img) }

// Close stops the coordinator. Waiting requests get NOT_COORDINATOR.
func (c *Coordinator) Close() { c.shards.Close() }

// Handle serves a request for one id: InitProducerId, AddPartitionsToTxn up to version 3, AddOffsetsToTxn, EndTxn or
// DescribeTransactions. It blocks until the response is ready or ctx is done. If this broker does not coordinate the id
// or may have been replaced, the response is NOT_COORDINATOR.
//
// It returns nil for a late request, which it has not executed (I28). The caller must then close the connection.
func (c *Coordinator) Handle(ctx context.Context, id string, call machine.Call) kmsg.Response {
	if id == "" {
		return state.Refuse(call.Request, kerr.InvalidRequest)
	}
	s := c.shards.FindFor(ctx, id, &call)
	if s == nil || s.Isolated() {
		return state.Refuse(call.Request, kerr.NotCoordinator)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.Submit(ctx, call)
}

// Verify answers a partition leader. It blocks like Handle.
func (c *Coordinator) Verify(ctx context.Context, v state.Verification) state.Verdict {
	return c.Handle(ctx, v.TransactionalID,
		machine.Call{Request: &state.VerifyRequest{Verification: v}}).(*state.VerifyResponse).Verdict
}

// List lists the ids that this broker coordinates and that are visible to the client. The pattern never runs on a
// hidden id, because a slow pattern would reveal the id by the time that it takes.
func (c *Coordinator) List(ctx context.Context, req *kmsg.ListTransactionsRequest, visible func(id string) bool) *kmsg.ListTransactionsResponse {
	all := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	matches, err := compilePattern(req.TransactionalIDPattern)
	if err != nil {
		all.ErrorCode = kerr.InvalidRegularExpression.Code
		return all
	}
	all.UnknownStateFilters = slices.DeleteFunc(slices.Clone(req.StateFilters), state.KnownState)
	for _, s := range c.shards.All() {
		if s.Isolated() {
			all.ErrorCode = kerr.CoordinatorNotAvailable.Code
			continue
		}
		// A partition that has just moved must not look empty: `skiff txn hanging` would take its transactions for lost.
		some := s.Submit(ctx, machine.Call{Request: req}).(*kmsg.ListTransactionsResponse)
		if some.ErrorCode == kerr.NotCoordinator.Code {
			some.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		}
		all.ErrorCode = cmp.Or(all.ErrorCode, some.ErrorCode)
		for _, t := range some.TransactionStates {
			if ctx.Err() != nil {
				return state.Refuse(req, kerr.CoordinatorNotAvailable).(*kmsg.ListTransactionsResponse)
			}
			if visible(t.TransactionalID) && matches(t.TransactionalID) {
				all.TransactionStates = append(all.TransactionStates, t)
			}
		}
	}
	return all
}

// compilePattern returns a function that accepts every id if the pattern is missing or empty.
func compilePattern(text *string) (matches func(id string) bool, err error) {
	if text == nil || *text == "" {
		return func(string) bool { return true }, nil
	}
	return pattern.Compile(*text)
}

// Stats describes the ids that this broker coordinates.
type Stats struct {
	// IDs counts the transactional ids, and Open their transactions that are not complete.
	IDs, Open int64
	// Commits and Aborts count the transactions that got their markers from this process.
	Commits, Aborts int64
	// Loading is the number of partitions that are still being loaded.
	Loading int
	// IDBytes is the memory that ids use, and IDBytesMax its limit.
	IDBytes, IDBytesMax int64
	// Blocked lists the ids whose last record is malformed, sorted.
	Blocked []string
}

// Stats returns the current counts. It is safe for concurrent use.
func (c *Coordinator) Stats() Stats {
	all := Stats{
		Commits: c.commits.Load(), Aborts: c.aborts.Load(),
		IDBytes: c.budget.used[state.IDs].Load(), IDBytesMax: c.budget.limits[state.IDs], Blocked: c.blocked.list(),
	}
	for _, s := range c.shards.All() {
		ids, open := s.Size()
		all.IDs += ids
		all.Open += open
		if s.Loading() {
			all.Loading++
		}
	}
	return all
}

// blockedIDs collects the blocked ids of all shards, so that a health report needs no search through a million ids.
type blockedIDs struct {
	mu sync.Mutex
	// counts, guarded by mu, has the number of machines that block each id. A machine can overlap with its successor.
	counts map[string]int
}

func (b *blockedIDs) add(id string, change int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.counts == nil {
		b.counts = map[string]int{}
	}
	if b.counts[id] += change; b.counts[id] == 0 {
		delete(b.counts, id)
	}
}

func (b *blockedIDs) list() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.counts))
}

const (
	// defaultBytes is the default of Config.BytesMax. It holds a million ids of 80 characters.
	defaultBytes = 256 << 20
	// workShare is the inverse of the budget's share for open transactions and waiting calls.
	workShare = 8
)

// budget implements state.Budget for all shards of a broker (I20).
//
// Checking and adding are separate steps, so requests in progress can exceed a limit by their own size. Ids that are
// loaded from the log are counted but never rejected.
type budget struct {
	limits [state.Accounts]int64
	used   [state.Accounts]atomic.Int64
	log    loglimit.Logger
}

func newBudget(bytes int64, log loglimit.Logger) *budget {
	return &budget{limits: [...]int64{state.IDs: bytes - bytes/workShare, state.Work: bytes / workShare}, log: log}
}

// Allows implements state.Budget.
func (b *budget) Allows(a state.Account, bytes int) bool {
	used := b.used[a].Load()
	if used+int64(bytes) <= b.limits[a] {
		return true
	}
	if a == state.IDs {
		b.log.Warn("new transactional id rejected: ids use too much memory; lower transactional.id.expiration.ms",
			"used", used, "limit", b.limits[a])
	} else {
		b.log.Warn("transaction request rejected: open transactions use too much memory", "requested", bytes,
			"used", used, "limit", b.limits[a])
	}
	return false
}

// Add implements state.Budget.
func (b *budget) Add(a state.Account, bytes int) { b.used[a].Add(int64(bytes)) }
