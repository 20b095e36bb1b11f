package group

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sort"
	"sync"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// fakeLog is an in-memory partition leader. Its high watermark follows each append unless held is set.
type fakeLog struct {
	mu      sync.Mutex
	changed chan struct{} // closed and replaced by each change
	batches [][]byte
	end     int64
	high    int64
	held    bool
	// epoch is the leader epoch, and epochStart its first offset.
	epoch      int32
	epochStart int64
	// bytesMax bounds a batch. refusal fails an append before the write, and after fails it afterwards.
	bytesMax       int
	refusal, after error
	appends, waits int
	// repeats makes each marker a duplicate. Transactional batches of the producer fenced get an error.
	repeats bool
	fenced  int64
}

func newFakeLog() *fakeLog {
	return &fakeLog{changed: make(chan struct{}), epoch: 1, bytesMax: 1 << 20}
}

// change modifies the log and wakes all waiters.
func (l *fakeLog) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	if !l.held {
		l.high = l.end
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *fakeLog) leads(epoch int32) error {
	if epoch != l.epoch {
		return replica.ErrFencedLeaderEpoch
	}
	return nil
}

func (l *fakeLog) Append(id fsm.PartitionID, records []byte, o replica.AppendOptions) (a replica.Appended, err error) {
	l.change(func() {
		h, invalid := recordbatch.Parse(records)
		switch {
		case o.Origin != partlog.OriginCoordinator:
			_, invalid = recordbatch.Validate(records, recordbatch.Limits{MaxBytes: l.bytesMax})
		case h.ProducerID == l.fenced:
			invalid = partlog.ErrInvalidProducerEpoch
		}
		if err = errors.Join(l.leads(o.LeaderEpoch), l.refusal, invalid); err != nil {
			return
		}
		b := slices.Clone(records)
		binary.BigEndian.PutUint64(b, uint64(l.end))
		a = replica.Appended{ID: id, LeaderEpoch: o.LeaderEpoch, BaseOffset: l.end, LastOffset: l.end + int64(h.LastOffsetDelta)}
		l.batches = append(l.batches, b)
		l.end = a.LastOffset + 1
		l.appends++
	})
	return a, err
}

func (l *fakeLog) AppendMarker(id fsm.PartitionID, m recordbatch.Marker, o replica.MarkerOptions) (replica.Appended, error) {
	if l.repeats {
		return replica.Appended{ID: id, LeaderEpoch: o.LeaderEpoch, Duplicate: true}, nil
	}
	return l.Append(id, m.Batch(0), replica.AppendOptions{LeaderEpoch: o.LeaderEpoch, Origin: partlog.OriginCoordinator})
}

func (l *fakeLog) AwaitReplicated(ctx context.Context, appended []replica.Appended) (errs []error) {
	l.change(func() { l.waits++ })
	for _, a := range appended {
		errs = append(errs, l.await(ctx, a))
	}
	return errs
}

func (l *fakeLog) await(ctx context.Context, a replica.Appended) error {
	for {
		l.mu.Lock()
		lost, high, after, changed := l.leads(a.LeaderEpoch), l.high, l.after, l.changed
		l.mu.Unlock()
		if lost != nil {
			return replica.ErrNotLeaderOrFollower
		}
		if high > a.LastOffset || errors.Is(after, replica.ErrNotLeaderOrFollower) { // an isolated leader does not wait
			return after
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return replica.ErrRequestTimedOut
		}
	}
}

func (l *fakeLog) Fetch(ctx context.Context, req replica.FetchRequest) []replica.FetchResult {
	p := req.Partitions[0]
	ctx, cancel := context.WithTimeout(ctx, req.MaxWait)
	defer cancel()
	for {
		r, changed := l.read(p)
		if len(r.Records) > 0 || r.Err != nil {
			return []replica.FetchResult{r}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return []replica.FetchResult{r}
		}
	}
}

func (l *fakeLog) read(p replica.FetchPartition) (replica.FetchResult, chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := replica.FetchResult{ID: p.ID, Err: l.leads(p.CurrentLeaderEpoch), HighWatermark: l.high, Records: []byte{}}
	last := func(i int) int64 {
		h, _ := recordbatch.Parse(l.batches[i])
		return h.LastOffset()
	}
	first := sort.Search(len(l.batches), func(i int) bool { return last(i) >= p.Offset })
	for i := first; i < len(l.batches) && last(i) < l.high && r.Err == nil && len(r.Records) < p.MaxBytes; i++ {
		r.Records = append(r.Records, l.batches[i]...)
	}
	return r, l.changed
}

func (*fakeLog) Isolated(fsm.PartitionID) bool { return false }

func (l *fakeLog) ListOffset(_ fsm.PartitionID, q replica.ListOffsetQuery) (replica.ListOffsetResult, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.leads(q.CurrentLeaderEpoch); err != nil || q.Timestamp == replica.TimestampEarliest {
		return replica.ListOffsetResult{}, err
	}
	if l.high < l.epochStart {
		return replica.ListOffsetResult{}, replica.ErrOffsetNotAvailable
	}
	return replica.ListOffsetResult{Offset: l.high}, nil
}
