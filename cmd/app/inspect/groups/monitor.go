// Package groups samples consumer groups: their members, committed offsets and lag. Package lag diagnoses the samples.
package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	// explainPoll is the time between two samples of [Monitor.Explain].
	explainPoll = 2 * time.Second
	// groupsPerRequest limits the size of a coordinator's response.
	groupsPerRequest = 500
)

// Monitor samples consumer groups. It keeps the last sample of each, so that the next one has a trend. It needs
// Describe on the groups and their topics, and Read on a topic for its lag in seconds. It is safe for concurrent use.
type Monitor struct {
	cluster *inspect.Cluster
	image   func(context.Context) *fsm.Image

	// mu guards the following.
	mu sync.Mutex
	// last has the newest successful sample of each group.
	last map[string]lag.Group
	// denied has the time at which a fetch from a topic was last denied.
	denied map[string]time.Time
}

// NewMonitor returns a monitor without samples. The function image returns the current metadata, and may be nil.
func NewMonitor(c *inspect.Cluster, image func(context.Context) *fsm.Image) *Monitor {
	if image == nil {
		image = func(context.Context) *fsm.Image { return nil }
	}
	return &Monitor{cluster: c, image: image, last: map[string]lag.Group{}, denied: map[string]time.Time{}}
}

// List samples all groups, sorted by name. It looks up the age of a record only where the lag has stood still since the
// previous sample. If only some brokers or groups fail, it warns.
func (m *Monitor) List(ctx context.Context) (inspect.Result[[]lag.Group], error) {
	return m.ListWithAges(ctx, func(o *lag.Offset, now time.Time) bool { return o.StillAt(now) > 0 })
}

// ListWithAges is like List, but looks up the age of a record in the partitions that only selects.
func (m *Monitor) ListWithAges(ctx context.Context, only func(*lag.Offset, time.Time) bool) (r inspect.Result[[]lag.Group], err error) {
	r.Value = []lag.Group{}
	img := m.image(ctx)
	r.Warnings, err = m.cluster.WithAdminAt(ctx, img, func(ctx context.Context, a *inspect.Admin) error {
		groups, err := listGroups(ctx, a)
		if err != nil {
			return err
		}
		a.Warnings = append(a.Warnings, a.LeaderlessWarning(ctx, img, fsm.OffsetsTopic)...)
		for chunk := range slices.Chunk(groups, groupsPerRequest) {
			describeGroups(ctx, a, chunk)
			readCommitted(ctx, a, chunk)
		}
		groups = slices.DeleteFunc(groups, func(g *lag.Group) bool { return errors.Is(g.Err, kerr.GroupIDNotFound) })
		if err := m.measure(ctx, a, groups, only); err != nil {
			return err
		}
		var failed []*lag.Group
		for _, g := range groups {
			if r.Value = append(r.Value, *g); g.Err != nil {
				failed = append(failed, g)
			}
		}
		if len(failed) > 0 {
			a.Warnings = append(a.Warnings, fmt.Sprintf("cannot read the lag of %d of %d groups; %q: %s",
				len(failed), len(groups), failed[0].Group, advice.KafkaMessage(failed[0].Err, "")))
		}
		m.forgetOthers(r.Value)
		return nil
	})
	return r, err
}

// Describe samples the named groups, and returns one element for each name. It retries while a coordinator moves.
func (m *Monitor) Describe(ctx context.Context, names []string) (r inspect.Result[[]lag.Group], err error) {
	r.Warnings, err = m.cluster.WithAdminAt(ctx, m.image(ctx), func(ctx context.Context, a *inspect.Admin) error {
		groups, err := findGroups(ctx, a, slices.Compact(slices.Sorted(slices.Values(names))), m.hasSamples())
		if err == nil {
			err = m.measure(ctx, a, groups, nil)
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			r.Value = append(r.Value, *groups[slices.IndexFunc(groups, func(g *lag.Group) bool { return g.Group == name })])
		}
		return nil
	})
	return r, err
}

// DescribeOne is like Describe, but the error of the group is the error of the call.
func (m *Monitor) DescribeOne(ctx context.Context, name string) (inspect.Result[lag.Group], error) {
	r, err := m.Describe(ctx, []string{name})
	if err != nil {
		return inspect.Result[lag.Group]{Warnings: r.Warnings}, err
	}
	return inspect.Result[lag.Group]{Value: r.Value[0], Warnings: r.Warnings}, advice.ItemError(name, r.Value[0].Err)
}

// Explain samples a group until its diagnosis is final, or until ctx is done. It calls waiting once if it needs a
// second sample. Only the first sample must succeed.
func (m *Monitor) Explain(ctx context.Context, name string, waiting func()) (inspect.Result[lag.Group], error) {
	sample := func() (inspect.Result[lag.Group], error) {
		ctx, cancel := context.WithTimeout(ctx, m.cluster.Config().Timeout)
		defer cancel()
		return m.DescribeOne(ctx, name)
	}
	r, err := sample()
	if err != nil || !r.Value.Diagnosis.Provisional {
		return r, err
	}
	waiting()
	var failed error
	for r.Value.Diagnosis.Provisional && sleep.For(ctx, explainPoll) {
		if next, err := sample(); ctx.Err() != nil {
			break // the sample may be incomplete
		} else if failed = err; err == nil {
			r = next
		}
	}
	if failed != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("the result may be stale: ", failed))
	}
	return r, nil
}

// measure completes the groups that have no error.
// The function only selects the partitions that need an age, unless it is nil.
func (m *Monitor) measure(ctx context.Context, a *inspect.Admin, groups []*lag.Group, only func(*lag.Offset, time.Time) bool) error {
	groups = slices.DeleteFunc(slices.Clone(groups), func(g *lag.Group) bool { return g.Err != nil })
	topics, err := readEnds(ctx, a, groups)
	if err != nil {
		return err
	}
	now := time.Now()
	var wanted []*lag.Offset
	for _, g := range groups {
		g.Time = now
		g.Follow(m.Last(g.Group))
		for i := range g.Offsets {
			if o := &g.Offsets[i]; o.Behind() > 0 && o.Next == nil && (only == nil || only(o, now)) {
				wanted = append(wanted, o)
			}
		}
	}
	slices.SortStableFunc(wanted, func(a, b *lag.Offset) int {
		return cmp.Or(cmp.Compare(b.StillAt(now), a.StillAt(now)), cmp.Compare(b.Behind(), a.Behind()))
	})
	if warnings := m.readNextRecords(ctx, a, topics, wanted); only == nil {
		a.Warnings = append(a.Warnings, warnings...)
	}
	for _, g := range groups {
		g.Diagnose()
		m.keep(*g)
	}
	return nil
}

// Last returns the newest successful sample of a group, or the zero Group.
func (m *Monitor) Last(name string) lag.Group {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last[name]
}

func (m *Monitor) hasSamples() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.last) > 0
}

func (m *Monitor) keep(g lag.Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !g.Time.Before(m.last[g.Group].Time) {
		m.last[g.Group] = g
	}
}

// forgetOthers drops the samples of deleted groups. A group is also missing from a list while its coordinator moves, so
// its sample stays for a minute.
func (m *Monitor) forgetOthers(listed []lag.Group) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.last, func(name string, g lag.Group) bool {
		_, found := slices.BinarySearchFunc(listed, name, func(g lag.Group, name string) int { return cmp.Compare(g.Group, name) })
		return !found && time.Since(g.Time) > time.Minute
	})
}

const (
	// agesMax limits the partitions whose next record one sample fetches. Each costs a record batch.
	agesMax = 100
	// ageFetchBytes is enough for some markers. A broker returns the first record batch even if it is larger.
	ageFetchBytes = 1024
	// ageFetchesMax limits the search behind markers and aborted records.
	ageFetchesMax = 8
	// ageBatchBytesMax limits a decompressed record batch. The records of a larger one get its highest timestamp.
	ageBatchBytesMax = 4 << 20
)

// readNextRecords sets Next in the first partitions of wanted, and returns warnings about the others.
func (m *Monitor) readNextRecords(ctx context.Context, a *inspect.Admin, topics map[string]inspect.TopicLeaders, wanted []*lag.Offset) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout/4)
	defer cancel()
	allowed := slices.DeleteFunc(slices.Clone(wanted), func(o *lag.Offset) bool { return m.isDenied(o.Topic) })
	if len(allowed) > agesMax {
		warnings = append(warnings,
			fmt.Sprintf("the lag in seconds is missing for %d partitions, because a sample reads the records of at most %d",
				len(allowed)-agesMax, agesMax))
		allowed = allowed[:agesMax]
	}
	byLeader := map[int32][]int{}
	for i, o := range allowed {
		leader := topics[o.Topic].Leaders[o.Partition]
		byLeader[leader] = append(byLeader[leader], i)
	}
	errs := make([]error, len(allowed))
	var all sync.WaitGroup
	for leader, indexes := range byLeader {
		all.Go(func() {
			for _, i := range indexes {
				errs[i] = m.readNextRecord(ctx, a.Kafka.Broker(int(leader)), topics[allowed[i].Topic].ID, allowed[i])
			}
		})
	}
	all.Wait()
	if i := slices.IndexFunc(wanted, func(o *lag.Offset) bool { return m.isDenied(o.Topic) }); i >= 0 {
		warnings = append(warnings,
			"the lag in seconds needs Read on the topic "+wanted[i].Topic+", because it is the age of a record")
	}
	if err := cmp.Or(errs...); err != nil {
		warnings = append(warnings, fmt.Sprint("cannot read the lag in seconds of ", err))
	}
	return warnings
}

func (m *Monitor) readNextRecord(ctx context.Context, leader *kgo.Broker, topic [16]byte, o *lag.Offset) (err error) {
	if m.isDenied(o.Topic) {
		return nil
	}
	if o.Next, err = nextRecord(ctx, leader, topic, *o); errors.Is(err, kerr.TopicAuthorizationFailed) {
		m.deny(o.Topic)
	} else if err != nil {
		return fmt.Errorf("%s: %w", o.Name(), err)
	}
	return nil
}

func (m *Monitor) isDenied(topic string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.denied[topic]) < inspect.DenialPause
}

func (m *Monitor) deny(topic string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.denied, func(_ string, at time.Time) bool { return time.Since(at) >= inspect.DenialPause })
	m.denied[topic] = time.Now()
}

// nextRecord fetches the first record that the group has not committed. It skips markers, and below the last stable
// offset also aborted records.
func nextRecord(ctx context.Context, leader *kgo.Broker, topic [16]byte, o lag.Offset) (*lag.Record, error) {
	offset := o.NextOffset()
	for fetches := 0; offset < *o.End; fetches++ {
		if fetches == ageFetchesMax {
			return nil, fmt.Errorf("offsets %d to %d have only markers and aborted records", *o.Committed, offset)
		}
		req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		if offset < o.Stable {
			req.IsolationLevel = 1
		}
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = o.Partition, offset, ageFetchBytes
		req.SessionEpoch, req.MaxBytes = -1, ageFetchBytes
		req.Topics = []kmsg.FetchRequestTopic{{Topic: o.Topic, TopicID: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(ctx, leader)
		if err != nil {
			return nil, err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errors.New("the Fetch response lacks the partition"))
		}
		var found *lag.Record
		if found, offset, err = firstRecord(resp.Topics[0].Partitions[0], offset); found != nil || err != nil {
			return found, err
		}
	}
	return &lag.Record{Offset: *o.End}, nil
}

// firstRecord returns the first record from an offset on that a consumer gets, or else the offset for the next fetch.
// It does not use franz-go's decoder, which unpacks every record without a limit.
func firstRecord(p kmsg.FetchResponseTopicPartition, offset int64) (found *lag.Record, next int64, _ error) {
	aborts := committed.NewAborts(p.AbortedTransactions)
	for batch, err := range recordbatch.Split(p.RecordBatches) {
		h, parseErr := recordbatch.Parse(batch)
		if err = cmp.Or(err, parseErr); err == nil && !aborts.Hides(h, batch) {
			err = recordbatch.Iterate(batch, ageBatchBytesMax, func(r recordbatch.Record) bool {
				if r.Offset >= offset {
					found = &lag.Record{Offset: r.Offset, Time: time.UnixMilli(r.TimestampMs)}
				}
				return found == nil
			})
		}
		switch {
		case errors.Is(err, recordbatch.ErrExpansion):
			return &lag.Record{Offset: max(offset, h.BaseOffset), Time: time.UnixMilli(h.MaxTimestamp)}, offset, nil
		case found != nil && found.Time.UnixMilli() < 0:
			return nil, offset, fmt.Errorf("the record at offset %d has no timestamp", found.Offset)
		case found != nil || err != nil:
			return found, offset, err
		}
		offset = max(offset, h.NextOffset())
	}
	return nil, offset, kerr.ErrorForCode(p.ErrorCode)
}
