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

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
)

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
		warnings = append(warnings, fmt.Sprintf("the lag in seconds is missing for %d partitions, because a sample reads the records of at most %d", len(allowed)-agesMax, agesMax))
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
		warnings = append(warnings, "the lag in seconds needs Read on the topic "+wanted[i].Topic+", because it is the age of a record")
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

// firstRecord returns the first record from an offset on that a consumer gets, or else the offset for the next fetch. It
// does not use franz-go's decoder, which unpacks every record without a limit.
func firstRecord(p kmsg.FetchResponseTopicPartition, offset int64) (found *lag.Record, next int64, _ error) {
	aborts := inspect.NewAborts(p.AbortedTransactions)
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
