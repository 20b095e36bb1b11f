package mirror

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

const (
	// retryPause is the longest wait after an ordinary error. The first retries come sooner.
	retryPause = time.Second
	// stoppedPause is the wait before a stopped partition is checked again, and badBatchPause the one before a bad
	// batch, which may be huge, is fetched again.
	stoppedPause, badBatchPause = 10 * time.Second, time.Minute
	// checkedFor is how long a check stays valid without a fetch. Without topic ids, nothing else shows that a topic was
	// deleted and created again in between.
	checkedFor = 5 * time.Second
)

// partition is a mirrored partition that this broker leads. Its methods take the time as an argument, and reach the
// source only through theirs, so that a simulator can run them.
type partition struct {
	id     fsm.PartitionID
	record fsm.TopicMirror
	// removed is set when the broker no longer leads the partition, or the topic is promoted.
	removed atomic.Bool

	// The router sets from and local. known is the last state of local.
	from  source.Partition
	local replica.Mirror
	known replica.MirrorState
	// position is the offset to fetch next. It is above known.End after a gap or an aborted batch, until the next batch
	// is appended: librdkafka fails if it gets many responses with only placeholders.
	position int64
	// fetchedAt is when a check or a fetch last showed that the source continues the log.
	fetchedAt time.Time
	// sourceStart is the source's log start offset. skippedTo is the last one that was ahead of the copy.
	sourceStart, skippedTo int64
	// batchBytes is the largest batch so far, and unreplicated lists the appends above the high watermark.
	batchBytes   int
	unreplicated []appended
	// diverged is the error of a check that has found other records. See check.
	diverged error
	// failures counts the errors since the last response, and retryAt is when the router tries again.
	failures int
	retryAt  time.Time

	mu sync.Mutex
	// mu guards shared, which the reporter reads. It is never held during I/O.
	shared progress
}

// appended is the log end offset after an append, and its size.
type appended struct {
	end   int64
	bytes int
}

// progress is what the reporter needs of a partition.
type progress struct {
	// active is true from a successful check to the next error.
	active bool
	// measuredAt is when the source first gave sourceEnd, or zero.
	measuredAt                 time.Time
	start, position, sourceEnd int64
	sizeBytes                  int64
	// current is a time at which the source had no more than the log has now.
	current time.Time
	// polled, if not nil, is when the fetcher sent its last answered fetch. It is set while the log is complete, and so
	// keeps current up to date without a visit to each idle partition.
	polled *atomic.Pointer[time.Time]
	// problem is the present one. skipped is the last loss.
	problem, skipped problem
	// copiedBytes and skippedRecords count up until the reporter takes them.
	copiedBytes, skippedRecords int64
}

func (p *partition) name() string { return fmt.Sprintf("%s-%d", p.record.Topic, p.id.Partition) }

func (p *partition) update(change func(*progress)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.shared)
}

// settle ends the use of polled.
func (s *progress) settle() {
	if s.polled != nil {
		if at := s.polled.Load(); at != nil && at.After(s.current) {
			s.current = *at
		}
	}
	s.polled = nil
}

// setProblem keeps the start time of a problem that continues.
func (s *progress) setProblem(p problem, now time.Time) {
	if p.since = now; p.cause == s.problem.cause {
		p.since = s.problem.since
	}
	s.problem = p
}

// fail records an error, and sets the time of the next attempt. whole is true if the error is not this partition's own.
// A stopped partition keeps its cause while the source is down.
func (p *partition) fail(err error, whole bool, now time.Time) {
	found := problemOf(err)
	if !whole {
		found.topic = p.record.Topic
	}
	p.failures++
	switch {
	case found.cause == causeBadBatch:
		p.retryAt = now.Add(badBatchPause)
	case found.stops():
		p.retryAt = now.Add(stoppedPause)
	default:
		p.retryAt = now.Add(min(retryPause, 10*time.Millisecond<<min(p.failures, 10)))
	}
	p.update(func(s *progress) {
		s.settle()
		if s.active = false; found.stops() || !s.problem.stops() {
			s.setProblem(found, now)
		}
	})
}

// refresh reads the local state. It fails if the log is no longer the one that was checked.
func (p *partition) refresh() error {
	state, err := p.local.State()
	if err == nil && (state.LeaderEpoch != p.known.LeaderEpoch || state.End != p.known.End) {
		err = replica.ErrNotLeaderOrFollower
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errLocal, err)
	}
	p.known = state
	for len(p.unreplicated) > 0 && p.unreplicated[0].end <= state.High {
		p.unreplicated = p.unreplicated[1:]
	}
	return nil
}

// mayFetch reports whether the partition can take more records now. It waits while more than window bytes are not
// replicated, because a first copy would otherwise push the followers out of the ISR.
func (p *partition) mayFetch(window int, now time.Time) (bool, error) {
	if err := p.refresh(); err != nil {
		return false, err
	}
	if min(p.sourceStart, p.known.High) > p.known.Start {
		if err := p.local.AdvanceStart(p.known, p.sourceStart); err != nil {
			return false, fmt.Errorf("%w: %w", errLocal, err)
		}
	}
	for _, a := range p.unreplicated {
		window -= a.bytes
	}
	p.update(func(s *progress) {
		s.sizeBytes, s.start = p.known.SizeBytes, max(p.known.Start, p.sourceStart)
		if p.known.Blocked != nil {
			blocked := problemOf(fmt.Errorf("%w: %w", errLocal, p.known.Blocked))
			blocked.topic = p.record.Topic
			s.settle()
			s.setProblem(blocked, now)
		}
	})
	may := p.known.Blocked == nil && window >= 0
	if p.removed.Load() || may && now.Sub(p.fetchedAt) > checkedFor {
		return false, errOutdated
	}
	return may, nil
}

// fetching notes that the partition is in a session. The source lists it in a response only if it has news.
func (p *partition) fetching(polled *atomic.Pointer[time.Time]) {
	p.update(func(s *progress) {
		if s.problem.cause == causeNoSpace || s.problem.cause == causeLocal {
			s.problem = problem{}
		}
		if s.position >= s.sourceEnd {
			s.polled = polled
		}
	})
}

// take appends a response to a fetch at p.position, which was sent at the given time.
func (p *partition) take(f committed.Fetched, sent time.Time) error {
	prepared, bad := committed.Prepare(f, p.position)
	end := p.known.End
	if prepared.Next == f.High {
		end = f.High // no batch will end this gap for now
	}
	if len(prepared.Batches) > 0 || end > p.known.End {
		if err := p.local.Append(p.known, prepared.Batches, end); err != nil {
			return fmt.Errorf("%w: %w", errLocal, err)
		}
		p.known.End = max(end, prepared.End)
		p.unreplicated = append(p.unreplicated, appended{p.known.End, len(prepared.Batches)})
	}
	p.position, p.sourceStart, p.fetchedAt = prepared.Next, f.Start, sent
	p.batchBytes, p.failures = max(p.batchBytes, prepared.LargestBytes), 0
	p.update(func(s *progress) {
		s.settle()
		moved := p.position != s.position
		s.position, s.sourceEnd, s.copiedBytes = p.position, f.High, s.copiedBytes+int64(len(prepared.Batches))
		if newest := time.UnixMilli(prepared.NewestMs); p.position >= f.High {
			s.current = sent
		} else if prepared.NewestMs > 0 && newest.After(s.current) && newest.Before(sent) {
			s.current = newest
		}
		if moved || p.position >= f.High {
			s.problem = problem{}
		}
		if p.position >= f.Stable && p.position < f.High {
			s.setProblem(problem{cause: causeOpenTransaction, topic: p.record.Topic, detail: fmt.Sprintf(
				"a transaction is open at offset %d, and hides the offsets up to %d", f.Stable, f.High-1)}, sent)
		}
	})
	return bad
}

// partitionSet holds the partitions of one mirror that this broker leads. The zero value is empty.
type partitionSet struct {
	// all is replaced as a whole, by the mirror's goroutine.
	all atomic.Pointer[map[fsm.PartitionID]*partition]
}

func (s *partitionSet) load() map[fsm.PartitionID]*partition {
	if all := s.all.Load(); all != nil {
		return *all
	}
	return nil
}

// update makes the set match an image.
func (s *partitionSet) update(img *fsm.Image, mirror string, self int32) {
	old, all := s.load(), map[fsm.PartitionID]*partition{}
	for record := range img.TopicMirrors() {
		topic, ok := img.Topic(record.TopicID)
		if !ok || record.Promoted || record.Mirror != mirror {
			continue
		}
		for number, assigned := range topic.Partitions() {
			id := fsm.PartitionID{Topic: record.TopicID, Partition: number}
			if assigned.Leader != self {
				continue
			}
			if all[id] = old[id]; all[id] == nil {
				all[id] = &partition{id: id, record: record}
			}
		}
	}
	for id, p := range old {
		p.removed.Store(all[id] == nil)
	}
	s.all.Store(&all)
}
