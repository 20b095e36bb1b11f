package replica

import (
	"context"
	"sync"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// ConsumerReplicaID is the replica id that consumers send in a Fetch request.
const ConsumerReplicaID int32 = -1

// FetchRequest is the fetch of a consumer or a follower.
type FetchRequest struct {
	// ReplicaID is the follower's broker id, ConsumerReplicaID for a client.
	ReplicaID int32
	// ReplicaEpoch is the follower's broker epoch, -1 if it sends none.
	ReplicaEpoch int64
	// MaxWait is how long to wait for MinBytes.
	MaxWait time.Duration
	// MinBytes and MaxBytes bound all partitions together. The first record batch is returned even if it is larger.
	MinBytes, MaxBytes int
	// EndPolls asks for nothing but the end of the long polls in the follower's sessions.
	EndPolls bool
	// ReadCommitted makes a consumer read up to the last stable offset, and fills FetchResult.Aborted.
	ReadCommitted bool
	// AnyReplica lets an in-sync follower serve a consumer (KIP-392).
	AnyReplica bool
	// Near, if not nil, reports whether a broker is closer to the consumer than this one. It must not block.
	Near func(broker int32) bool
	// Partitions are read in this order until MaxBytes is reached.
	Partitions []FetchPartition
	// Buffers supplies the memory for the records. If it is nil, Fetch allocates.
	Buffers Buffers
	// KeepRegion, if not nil, allows FetchResult.Region for a consumer. Fetch passes it every region that it opens, and
	// Buffers.Release must close them.
	KeepRegion func(*Region)
	// Waited, if not nil, is called at the end of a fetch that had to wait, with the time at which the wait began.
	Waited func(begun time.Time)
	// Idle, if not nil, grows by the time for which the fetch was blocked until records arrived or MaxWait passed.
	Idle *time.Duration
}

// IsFollower reports whether a follower sent the fetch.
func (r *FetchRequest) IsFollower() bool { return r.ReplicaID != ConsumerReplicaID }

// FetchPartition is one partition of a fetch.
type FetchPartition struct {
	ID fsm.PartitionID
	// condition is what a follower reports about its replica.
	condition condition
	// Offset is the first offset to read. A follower sends its log end offset.
	Offset int64
	// LogStartOffset is the follower's log start offset.
	LogStartOffset int64
	// CurrentLeaderEpoch is the leader epoch that the caller expects, or -1 to skip the check.
	CurrentLeaderEpoch int32
	// LastFetchedEpoch is the leader epoch of the record before Offset, or -1. The leader uses it to detect a diverging
	// log (KIP-595).
	LastFetchedEpoch int32
	// MaxBytes limits the records from this partition.
	MaxBytes int
}

// FetchResult is the result for one partition of a fetch.
type FetchResult struct {
	ID  fsm.PartitionID
	Err error
	// HighWatermark, LastStableOffset and LogStartOffset are -1 if unknown. They are also set with ErrOffsetOutOfRange,
	// so that a follower can restart at the leader's start offset.
	HighWatermark, LastStableOffset, LogStartOffset int64
	// Records holds whole record batches and is never nil. It is valid until the caller releases FetchRequest.Buffers.
	Records []byte
	// Region, if not nil, holds the batches instead of Records.
	Region *Region
	// Aborted lists the aborted transactions that overlap Records, sorted by first offset.
	Aborted []partlog.AbortedTxn
	// Diverging is set if the caller's log diverges from the leader's. Records is then empty.
	Diverging *EpochEnd
	// Redirect is set if the consumer should read from this follower instead. Records is then empty.
	Redirect *int32
	// ExpectedEpoch repeats FetchPartition.CurrentLeaderEpoch, which the client of a session sends only once.
	ExpectedEpoch int32
	// leaderEpoch is the leader epoch in which the read began.
	leaderEpoch int32
	// caughtUp is true if the caller has every record that it may read. A follower must also be in the maximal ISR, and
	// the leader must have recorded its position.
	caughtUp bool
	// compacted is true if the topic is compacted. Its log can have empty batches, which a region cannot leave out.
	compacted bool
	// followerVerifies leaves the checksums to an in-sync follower. See asksForChecksums.
	followerVerifies bool
	// source is the partition that was read, or nil.
	source *Partition
	// next is the offset after Records, if there are any.
	next int64
	// delay is positive if the pacing of a copy has held back records. A read after that time may return them.
	delay time.Duration
}

// newFetchResult returns a result without offsets and records.
func newFetchResult(f FetchPartition, source *Partition, err error) FetchResult {
	return FetchResult{
		ID: f.ID, Err: err, HighWatermark: -1, LastStableOffset: -1, LogStartOffset: -1, Records: []byte{},
		ExpectedEpoch: f.CurrentLeaderEpoch, source: source,
	}
}

// Size returns the size of the record batches.
func (r *FetchResult) Size() int {
	if r.Region != nil {
		return r.Region.Len()
	}
	return len(r.Records)
}

// refuses reports whether the caller cannot continue at its position on this broker.
func (r *FetchResult) refuses() bool { return r.Err != nil || r.Diverging != nil || r.Redirect != nil }

// Buffers supplies the memory for the records of one fetch, so that the caller can pool and limit it.
type Buffers interface {
	// Get returns between least and most bytes, or nil if memory is short. It does not block.
	Get(least, most int) []byte
	// Reserve waits until the next Get can return n bytes. Fetch calls it only directly after Release: two fetches that
	// waited while holding memory could deadlock.
	Reserve(ctx context.Context, n int) error
	// Release frees everything that Get returned or Reserve reserved.
	Release()
}

// abortedTxnBytes is what an element of FetchResult.Aborted counts against Buffers. It covers the element, its copy in
// the response and its encoding.
const abortedTxnBytes = 64

// heapBuffers allocates without a limit.
type heapBuffers struct{}

func (heapBuffers) Get(_, most int) []byte             { return make([]byte, most) }
func (heapBuffers) Reserve(context.Context, int) error { return nil }
func (heapBuffers) Release()                           {}

// fetchServer serves the fetches of followers and consumers, on the goroutines of their requests.
type fetchServer struct {
	lagMax, fetchWaitMax time.Duration
	images               *images
	partitions           *partitionSet
	contacts             *contacts
	throttles            *throttles
	proposer             *proposer

	// mu guards sessions, which lists the open sessions of each follower. It is acquired before contacts.mu.
	mu       sync.RWMutex
	sessions map[int32][]*Session
}

// Fetch reads partitions, and waits up to MaxWait for MinBytes. It returns early if a partition has an error or a
// redirect, if the follower's log diverges or starts below the leader's, or if memory is too short for more records.
//
// A follower's fetch also reports its log end offset.
// It may advance the high watermark and add the follower to the ISR.
func (m *Manager) Fetch(ctx context.Context, req FetchRequest) []FetchResult {
	return m.fetchServer.fetch(ctx, req)
}

func (fs *fetchServer) fetch(ctx context.Context, req FetchRequest) []FetchResult {
	if req.EndPolls {
		fs.endPolls(req.ReplicaID)
		return nil
	}
	if req.Buffers == nil {
		req.Buffers = heapBuffers{}
	}
	if req.IsFollower() && fs.images.knowsBrokerEpoch(req) {
		fs.contacts.heard(req.ReplicaID, time.Now())
	}
	pass := fs.readAll(req, true)
	if pass.final() || len(req.Partitions) == 0 {
		return pass.results
	}
	if req.Waited != nil {
		defer req.Waited(time.Now())
	}
	w := newWaiter()
	defer fs.removeWaiter(w, req)
	if req.MaxWait > 0 && !fs.addWaiter(w, req) {
		req.MaxWait = 0
	}
	w.signal() // records may have arrived before the waiter was registered
	return pass.repeat(ctx, req, w, func() readPass { return fs.readAll(req, false) })
}

// readPass is the result of reading every partition of a fetch once.
type readPass struct {
	results []FetchResult
	// complete is true if the fetch should not wait for more records.
	complete bool
	// needed is the size of the first record batch if there was no memory for it. The pass then has no records.
	needed int
	// delay is the shortest positive FetchResult.delay, or 0.
	delay time.Duration
}

// final reports whether the pass is the response, without a wait for records or for memory.
func (pass readPass) final() bool { return pass.complete && pass.needed == 0 }

// repeat calls read whenever w is signalled or memory becomes available, until a pass is complete or MaxWait has
// passed. It releases the records before it waits. Otherwise a client could hold memory for a minute by asking for one
// byte more than the log contains.
//
// The price is that each pass reads the records again. A last pass runs after MaxWait, to return what has arrived even
// if it is less than MinBytes.
func (pass readPass) repeat(ctx context.Context, req FetchRequest, w *waiter, read func() readPass) []FetchResult {
	ctx, cancel := context.WithTimeout(ctx, req.MaxWait)
	defer cancel()
	for {
		if pass.complete {
			cancel() // ends the wait as MaxWait does; memory that is free now can still be reserved
		}
		if pass.needed > 0 {
			req.Buffers.Release()
			if req.Buffers.Reserve(ctx, pass.needed) != nil {
				return pass.results // an empty response is always valid, and the client retries
			}
			if pass = read(); ctx.Err() == nil {
				continue
			}
		}
		if ctx.Err() != nil {
			return pass.results
		}
		req.Buffers.Release()
		w.await(ctx, pass.delay, req.Idle)
		pass = read()
	}
}

// await waits for a signal, the end of ctx, or for delay if that is positive.
// It adds the time to idle, unless that is nil.
func (w *waiter) await(ctx context.Context, delay time.Duration, idle *time.Duration) {
	begun := time.Now()
	if delay > 0 {
		defer time.AfterFunc(delay, w.signal).Stop()
	}
	select {
	case <-w.wake:
	case <-ctx.Done():
	}
	if idle != nil {
		*idle += time.Since(begun)
	}
}

// readAll reads every partition once. first is true for the first pass of a request.
func (fs *fetchServer) readAll(req FetchRequest, first bool) readPass {
	caller := reader{replicaID: req.ReplicaID, replicaEpoch: req.ReplicaEpoch}
	if req.IsFollower() {
		caller.firstPass = first && fs.images.knowsBrokerEpoch(req)
	} else {
		caller.committed, caller.anyReplica, caller.near = req.ReadCommitted, req.AnyReplica, req.Near
		caller.keepRegion = req.KeepRegion
		caller.silenceMax = silenceMax(fs.lagMax, fs.fetchWaitMax)
	}
	pass := readPass{results: make([]FetchResult, 0, len(req.Partitions))}
	// short is true once a read has got less memory than it asked for. needed is its least size if it got none.
	total, needed, short := 0, 0, false
	limit := readLimit{bytes: req.MaxBytes, atLeastOne: true, buffer: func(least, most int) []byte {
		buf := req.Buffers.Get(least, most)
		if short = len(buf) < most; buf == nil {
			needed = least
		}
		return buf
	}}
	for _, f := range req.Partitions {
		res := fs.readOne(f, caller, limit)
		total += res.Size()
		limit.bytes, limit.atLeastOne = req.MaxBytes-total, total == 0
		// The size of the list is known only after the read. If it does not fit, it is the last one of the response.
		if n := len(res.Aborted) * abortedTxnBytes; n > 0 && req.Buffers.Get(n, n) == nil {
			short = true
		}
		if short {
			// Later partitions get nothing. Their small batches might fit every time and starve this partition.
			limit = readLimit{}
		}
		pass.complete = pass.complete || res.refuses() || caller.isFollower() && f.LogStartOffset < res.LogStartOffset
		if res.delay > 0 && (pass.delay == 0 || res.delay < pass.delay) {
			pass.delay = res.delay
		}
		pass.results = append(pass.results, res)
	}
	if total == 0 {
		pass.needed = needed
	}
	pass.complete = pass.complete || total >= min(req.MinBytes, req.MaxBytes) || short && total > 0
	return pass
}

// knowsBrokerEpoch reports whether the metadata has reached the broker epoch of a follower's fetch. Until then, the
// position is not recorded. The leader rejects epochs below the highest one it has recorded, so a single forged epoch
// would lock the real follower out until the next election.
func (i *images) knowsBrokerEpoch(req FetchRequest) bool {
	img := i.latest.Load()
	if img == nil {
		return false
	}
	b, ok := img.Broker(req.ReplicaID)
	return ok && req.ReplicaEpoch <= b.Epoch
}

// readOne reads one partition. A throttled or paused follower gets no records, but its position is still recorded.
func (fs *fetchServer) readOne(f FetchPartition, caller reader, limit readLimit) FetchResult {
	p, err := fs.contacts.requested(f.ID)
	if err != nil {
		return newFetchResult(f, nil, err)
	}
	var res FetchResult
	var proposal *isrProposal
	switch {
	case f.condition == conditionPaused:
		res, proposal = p.read(f, caller, readLimit{})
	case caller.isFollower() && p.outsideISR(caller.replicaID):
		res, proposal = fs.throttles.readLimited(p, f, caller, limit)
	default:
		res, proposal = p.read(f, caller, limit)
	}
	if proposal != nil {
		fs.proposer.propose(p, *proposal)
	}
	return res
}

// addWaiter registers w with every partition of req. Consumers wait for the high watermark, and followers for the log
// end offset. It returns false if a wait list is full.
func (fs *fetchServer) addWaiter(w *waiter, req FetchRequest) bool {
	ev := highWatermarkMoved
	if req.IsFollower() {
		ev = logChanged
	}
	for _, f := range req.Partitions {
		if p, err := fs.partitions.get(f.ID); err == nil && !p.addWaiter(w, ev) {
			return false
		}
	}
	return true
}

func (fs *fetchServer) removeWaiter(w *waiter, req FetchRequest) {
	for _, f := range req.Partitions {
		if p, err := fs.partitions.get(f.ID); err == nil {
			p.removeWaiter(w)
		}
	}
}
