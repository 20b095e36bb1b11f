package replica

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// fetcherSession is the follower's side of a Session. It ends with the connection.
type fetcherSession struct {
	// id is 0 until the leader has opened a session. Every request then lists all partitions and asks for one.
	id, epoch int32
	// brokerEpoch is this broker's epoch when the session began.
	brokerEpoch int64
	// partitions holds the position that was last sent for each partition in the session.
	partitions map[fsm.PartitionID]fetchItem
	// recheck lists the partitions whose position may have changed: those in the last response and those that are delayed.
	recheck []fsm.PartitionID
	// spaceChanges is Manager.spaceChanges at the last round.
	spaceChanges int64
}

// round is the content of one fetch request.
type round struct {
	// items are the partitions that are new in the session or have a new position.
	items []fetchItem
	// forgotten are the partitions that leave the session.
	forgotten []fsm.PartitionID
	// leaving are the partitions that belong to another fetcher of the leader, because their lane has changed.
	leaving []*assignment
	// next is when the first delayed partition may be fetched again, or zero if no partition is delayed.
	next time.Time
}

// fetchItem is one partition of a request.
type fetchItem struct {
	*assignment
	sent FetchPartition
}

// nextRound compares the local logs with the positions that the leader has, and returns the difference.
//
// For example, with partitions A, B and C, of which only A gets records:
//
//	request             response
//	A@10, B@50, C@70    a session id; records 10 to 14 of A
//	A@15                no records, after the maximum wait
//	(no partitions)     records 15 to 19 of A
//
// A delayed partition must leave the session. If it were merely omitted, the leader would keep serving its last
// position.
func (f *fetcher) nextRound(now time.Time) round {
	s := &f.session
	if brokerEpoch := f.cfg.brokerEpoch(); s.id == 0 || s.brokerEpoch != brokerEpoch {
		*s = fetcherSession{brokerEpoch: brokerEpoch, partitions: map[fsm.PartitionID]fetchItem{}}
	}
	candidates := f.candidates()
	r := round{items: make([]fetchItem, 0, len(candidates))}
	for id, a := range candidates {
		old, inSession := s.partitions[id]
		switch item, ok := f.itemFor(a, now, &r); {
		case ok && item != old:
			s.partitions[id] = item
			r.items = append(r.items, item)
		case !ok && inSession:
			delete(s.partitions, id)
			r.forgotten = append(r.forgotten, id)
		}
	}
	return r
}

// candidates returns the partitions whose position may have changed, with a nil assignment for those that were removed.
// It returns all partitions for a new session, and when a disk fills up or has space again.
func (f *fetcher) candidates() map[fsm.PartitionID]*assignment {
	s := &f.session
	f.mu.Lock()
	defer f.mu.Unlock()
	s.recheck, f.changed = slices.AppendSeq(s.recheck, maps.Keys(f.changed)), nil
	f.grown, f.outdated = false, false
	if changes := f.cfg.spaceChanges.Load(); changes != s.spaceChanges || s.id == 0 {
		s.spaceChanges = changes
		for id := range f.set {
			s.recheck = append(s.recheck, id)
		}
	}
	candidates := make(map[fsm.PartitionID]*assignment, len(s.recheck))
	for _, id := range s.recheck {
		candidates[id] = f.set[id]
	}
	s.recheck = s.recheck[:0]
	return candidates
}

// itemFor returns the position of a partition, or false if it must not be fetched now.
// A delayed partition lowers r.next.
func (f *fetcher) itemFor(a *assignment, now time.Time, r *round) (fetchItem, bool) {
	if a == nil {
		return fetchItem{}, false
	}
	if f.cfg.throttles.laneOf(a.p) != f.lane {
		r.leaving = append(r.leaving, a)
		return fetchItem{}, false
	}
	position, err := a.p.position(a.leaderEpoch)
	if errors.Is(err, errNotFlushed) {
		a.notBefore = later(a.notBefore, now.Add(flushPoll))
	}
	if err == nil && !a.notBefore.After(now) {
		a.notBefore = now.Add(f.limitReceiving(a, &position, now))
	}
	if a.notBefore.After(now) {
		if r.next.IsZero() || a.notBefore.Before(r.next) {
			r.next = a.notBefore
		}
		f.session.recheck = append(f.session.recheck, a.p.id)
		return fetchItem{}, false
	}
	return fetchItem{assignment: a, sent: position}, err == nil // an error means that the follower role has ended
}

// request builds the Fetch request for a round.
func (f *fetcher) request(r round, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = wire.ReplicaFetchVersion
	req.ReplicaState.ID, req.ReplicaState.Epoch = f.cfg.self, f.session.brokerEpoch
	// Round up, or the fetcher would spin during the last millisecond of a partition's delay.
	req.MaxWaitMillis = int32((wait + time.Millisecond - 1).Milliseconds())
	req.MinBytes, req.MaxBytes = 1, f.all.responseBytesMax()
	req.SessionID, req.SessionEpoch = f.session.id, f.session.epoch
	topics := map[fsm.UUID]int{}
	for _, item := range r.items {
		i, ok := topics[item.sent.ID.Topic]
		if !ok {
			i = len(req.Topics)
			topics[item.sent.ID.Topic] = i
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{TopicID: item.sent.ID.Topic})
		}
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, encodePosition(item.sent))
	}
	for _, id := range r.forgotten {
		req.ForgottenTopics = append(req.ForgottenTopics,
			kmsg.FetchRequestForgottenTopic{TopicID: id.Topic, Partitions: []int32{id.Partition}})
	}
	return req
}

// handleResponse applies a Fetch response. An error for one partition delays only that partition.
func (f *fetcher) handleResponse(resp *kmsg.FetchResponse) error {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	now := time.Now()
	f.status.responded(now)
	f.responded.Store(&now)
	s := &f.session
	s.id, s.epoch = resp.SessionID, wire.NextSessionEpoch(s.epoch)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			q := &t.Partitions[j]
			id := fsm.PartitionID{Topic: t.TopicID, Partition: q.Partition}
			item, ok := s.partitions[id]
			if !ok {
				continue
			}
			s.recheck = append(s.recheck, id)
			if q.ErrorCode != 0 {
				// The leader has dropped the partition from the session. Send its position again, even if it is unchanged.
				s.partitions[id] = fetchItem{assignment: item.assignment}
			}
			f.handlePartition(item, q)
		}
	}
	return nil
}

// handlePartition applies the response for one partition.
func (f *fetcher) handlePartition(item fetchItem, q *kmsg.FetchResponseTopicPartition) {
	c, err := parseFetchedPartition(item, q)
	var t truncation
	if err == nil {
		c.stable, c.responded = q.LastStableOffset, &f.responded
		t, err = item.p.applyFetch(c)
	} else {
		item.p.refusedByLeader(item.leaderEpoch)
	}
	switch {
	case errors.Is(err, errNotFollowing):
		return // the role changed while the fetch was in flight
	case errors.Is(err, ErrStorage):
		f.cfg.logger.Error("cannot write replicated records", "error", err)
	case err != nil:
		f.partitionFailed(item.p, err)
		item.backoff = min(max(2*item.backoff, partitionBackoffMin), partitionBackoffMax)
		item.notBefore = time.Now().Add(item.backoff)
		return
	}
	item.backoff = 0
	item.p.leaderHigh.Store(c.high)
	if len(c.records) > 0 {
		f.status.copied(item.p)
	}
	// The first transaction moves a partition to laneDurable, which would have to poll for this flush.
	if len(c.records) > 0 && (f.lane == laneDurable || f.lane == laneOrdinary && item.p.log.TransactionalEnd() > 0) {
		f.flushes = append(f.flushes, flushWait{id: item.p.id, end: item.p.log.EndOffset()})
	}
	f.cfg.counters.bytesCopied.Add(int64(len(c.records)))
	f.recordReceived(item, c)
	f.reportTruncation(item, t)
}

// parseFetchedPartition converts the response for one partition. OFFSET_OUT_OF_RANGE is not an error if it includes the
// leader's log start offset, because the follower can continue from there.
func parseFetchedPartition(item fetchItem, q *kmsg.FetchResponseTopicPartition) (fetchedData, error) {
	c := fetchedData{leaderEpoch: item.leaderEpoch, records: q.RecordBatches, high: q.HighWatermark, logStart: q.LogStartOffset}
	err := kerr.ErrorForCode(q.ErrorCode)
	switch {
	case errors.Is(err, kerr.OffsetOutOfRange) && q.LogStartOffset >= 0:
		c.outOfRange = true
	case err != nil:
		return c, fmt.Errorf("leader returned an error: %w", err)
	case q.DivergingEpoch.EndOffset >= 0:
		c.diverging = &EpochEnd{Epoch: q.DivergingEpoch.Epoch, EndOffset: q.DivergingEpoch.EndOffset}
	}
	return c, nil
}

// reportTruncation logs a truncation. It is a warning if the records may have been acknowledged (I17).
func (f *fetcher) reportTruncation(item fetchItem, t truncation) {
	if t.none() {
		return
	}
	f.cfg.counters.truncations.Add(1)
	fields := []any{"partition", item.p.name(), "leader", f.leader, "leader_epoch", item.leaderEpoch, "from", t.from, "to", t.to, "high_watermark", t.high}
	if t.kept.Path != "" {
		fields = append(fields, "first_offset", t.kept.First, "last_offset", t.kept.Last, "path", t.kept.Path)
	}
	switch {
	case t.kept.GivenUp:
		f.cfg.logger.Warn("truncated records that may have been acknowledged; print them with `skiff log dump PATH`",
			fields...)
		f.cfg.purgeSoon() // also lists the tail
	case t.kept.skipped != nil:
		f.cfg.logger.Warn("truncated uncommitted records without saving them", append(fields, "error", t.kept.skipped)...)
	default:
		f.cfg.logger.Info("truncated to follow the leader", fields...)
	}
}
