package replica

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// failingAfter is how long fetches must fail before that is reported. Errors are normal during a leader change.
	failingAfter = 3 * time.Second
	// failureExpiry, added to the maximum wait of a fetch, is the time without an error after which a partition has
	// recovered. A fetch session sends no response for a partition that has nothing new.
	failureExpiry = 2 * time.Second
)

// FetchFailure describes fetches from one leader that keep failing.
type FetchFailure struct {
	Leader int32
	Step   quorumv1.FetchStep
	// Err is the latest error. It is nil while the first attempt still waits.
	Err   error
	Since time.Time
	// Partitions counts the affected partitions. For the step PARTITION, Topic and Partition name the first that failed.
	Partitions int
	Topic      string
	Partition  int32
}

// fetchStatus records since when a fetcher has had no success. It counts time and not errors, because a request whose
// packets are dropped fails only after fetchGrace, and a write to a hung disk never does.
type fetchStatus struct {
	mu sync.Mutex
	// mu guards the following.
	//
	// due is when the first attempt since the last success should have ended. It is zero after a success.
	due time.Time
	// step is what the fetcher does now. err is its latest error, which occurred in errStep.
	step, errStep quorumv1.FetchStep
	err           error
	partitions    map[*Partition]partitionFailure
	// warned is when a failing partition was last logged.
	warned time.Time
}

// partitionFailure is a series of errors of one partition.
type partitionFailure struct {
	first, last time.Time
	err         error
}

func (s *fetchStatus) begin(step quorumv1.FetchStep, due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.step = step; s.due.IsZero() {
		s.due = due
	}
}

func (s *fetchStatus) failed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errStep, s.err = s.step, err
}

// responded records that the leader works. What remains of the attempt is local.
func (s *fetchStatus) responded(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.step, s.due, s.err = quorumv1.FetchStep_FETCH_STEP_WRITE, now, nil
}

func (s *fetchStatus) succeeded() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due, s.err = time.Time{}, nil
}

func (s *fetchStatus) copied(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.partitions, p)
}

// partitionFailed records and logs an error of one partition. Only a lasting failure is a warning.
func (f *fetcher) partitionFailed(p *Partition, err error) {
	s, now := &f.status, time.Now()
	s.mu.Lock()
	failure := s.partitions[p]
	if f.expired(failure, now) {
		failure.first = now
	}
	failure.last, failure.err = now, err
	if s.partitions == nil {
		s.partitions = map[*Partition]partitionFailure{}
	}
	s.partitions[p] = failure
	log, message := f.cfg.logger.Debug, "partition fetch failed"
	if now.Sub(failure.first) >= failingAfter && now.Sub(s.warned) >= warnInterval {
		s.warned, log, message = now, f.cfg.logger.Warn, "partition fetch keeps failing"
	}
	s.mu.Unlock()
	log(message, "partition", p.name(), "leader", f.leader, "duration", now.Sub(failure.first), "error", err)
}

func (f *fetcher) expired(failure partitionFailure, now time.Time) bool {
	return now.Sub(failure.last) > f.cfg.waitMax+failureExpiry
}

// failure returns the fetcher's lasting failure, if it has one.
func (f *fetcher) failure(now time.Time) (FetchFailure, bool) {
	f.mu.Lock()
	assigned := len(f.set)
	f.mu.Unlock()
	s := &f.status
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.partitions, func(_ *Partition, failure partitionFailure) bool { return f.expired(failure, now) })
	if !s.due.IsZero() && now.Sub(s.due) >= failingAfter {
		out := FetchFailure{Leader: f.leader, Step: s.step, Err: s.err, Since: s.due, Partitions: assigned}
		if s.err != nil {
			out.Step = s.errStep
		}
		return out, assigned > 0
	}
	out := FetchFailure{Leader: f.leader, Step: quorumv1.FetchStep_FETCH_STEP_PARTITION, Since: now}
	for p, failure := range s.partitions {
		if failure.last.Sub(failure.first) < failingAfter {
			continue
		}
		if out.Partitions++; failure.first.Before(out.Since) {
			out.Err, out.Since, out.Topic, out.Partition = failure.err, failure.first, p.topic, p.id.Partition
		}
	}
	return out, out.Partitions > 0
}

// FetchFailures returns at most one failure for each leader, the longest first. It never waits for a disk.
func (m *Manager) FetchFailures() []FetchFailure { return m.fetchers.failures() }

func (fs *fetchers) failures() []FetchFailure {
	fs.mu.Lock()
	all := slices.Collect(maps.Values(fs.bySource))
	fs.mu.Unlock()
	var list []FetchFailure
	now := time.Now()
	for _, f := range all {
		if failure, ok := f.failure(now); ok {
			list = append(list, failure)
		}
	}
	slices.SortFunc(list, func(a, b FetchFailure) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Leader, b.Leader)) })
	var merged []FetchFailure
	for _, failure := range list { // a leader can have several fetchers
		if i := slices.IndexFunc(merged, func(f FetchFailure) bool { return f.Leader == failure.Leader }); i >= 0 {
			merged[i].Partitions += failure.Partitions
		} else {
			merged = append(merged, failure)
		}
	}
	return merged
}

// Lag returns how far a follower's log ends below the high watermark in its latest fetch response. It never waits for a
// disk.
func (m *Manager) Lag(id fsm.PartitionID) int64 {
	p, err := m.partitions.get(id)
	if err != nil {
		return 0
	}
	return max(p.leaderHigh.Load(), 0) - p.log.EndOffset()
}

// FailedReplicas returns the error of each replica that could not be opened, has failed in an online directory, or has
// records that cannot be read. It never waits for a disk.
func (m *Manager) FailedReplicas() map[fsm.PartitionID]error {
	failed, closed := m.partitions.failures()
	for p := range sleep.Spread(m.partitions.all()) {
		switch err, d := p.failure.Load(), p.damaged(); {
		// The last one was removed meanwhile.
		case closed || p.offline() || err != nil && errors.Is(*err, ErrUnknownPartition):
		case err != nil:
			failed[p.id] = *err
		case d != nil:
			failed[p.id] = fmt.Errorf("%w, in %s", d, p.log.Dir())
		}
	}
	return failed
}
