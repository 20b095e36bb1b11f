package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/invariants"
)

// Append appends one record batch to a partition that this broker leads. It may write the offset and the leader epoch
// into records, so the caller must not use the slice concurrently. It returns errors of this package, partlog and
// recordbatch.
//
// Append waits neither for the disk nor for followers. Pass the result to AwaitFlushed for acks=1, and to
// AwaitReplicated for acks=all.
func (m *Manager) Append(id fsm.PartitionID, records []byte, o AppendOptions) (Appended, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return Appended{}, err
	}
	size := len(records)
	a, err := p.append(records, o)
	if errors.Is(err, ErrNotLeaderOrFollower) && time.Now().Before(o.AwaitRoleUntil) {
		ctx, cancel := context.WithDeadline(context.Background(), o.AwaitRoleUntil)
		defer cancel()
		await(ctx, m.partitions, []roleWait{{id}})
		a, err = p.append(records, o)
	}
	m.counters.appended(size, err)
	if a.lostMarker {
		m.counters.lostMarkers.Add(1)
		p.reportLostMarker(records, a.BaseOffset)
	}
	return a, err
}

// roleWait waits until a replica leads. A producer can get the old leader's hint (KIP-951) before the new leader has
// applied the same change.
// An error would then name the old leader again, and the client would back off for 100 to 250 ms.
//
// The old leader does not wait, because its hint is what the producer needs.
type roleWait struct{ id fsm.PartitionID }

func (w roleWait) partition() fsm.PartitionID { return w.id }

func (roleWait) event() event { return followersChanged } // any event will do: a role change wakes all waiters

func (roleWait) done(p *Partition) (done bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader != nil || p.handedOver || p.failed != nil, nil
}

// append appends one record batch as the leader. It acquires mu twice: first to reject the request early, and then to
// write. The expensive validation runs in between, so producers of the same partition validate in parallel.
//
// A duplicate batch takes the same path and returns the original offsets, so with acks=all it waits until the original
// is replicated.
func (p *Partition) append(records []byte, o AppendOptions) (Appended, error) {
	ac, err := p.prepareAppend(o)
	if err != nil {
		return Appended{}, err
	}
	h, stored, err := p.validate(records, ac)
	grown := min(int64(len(stored)-len(records)), growthMax(p.plainBytesMax))
	if err == nil && grown > 0 && p.growth != nil {
		if !p.growth.TryAcquire(grown) {
			// Wait without the converted batch. An error would let the producer's next batch overtake this one.
			_ = p.growth.Acquire(context.Background(), grown) // only a context can make it fail
			h, stored, err = p.validate(records, ac)
		}
		defer p.growth.Release(grown)
	}
	if err != nil {
		return Appended{}, fmt.Errorf("append to %s: %w", p.name(), err)
	}
	return p.write(stored, h.IsTransactional(), o)
}

// appendContext is the partition state that validation needs. It is copied so that validation can run without mu.
type appendContext struct {
	settings topicconfig.Settings
	now      time.Time
	origin   partlog.Origin
}

// prepareAppend rejects an append that cannot succeed, before any time is spent on validating it.
func (p *Partition) prepareAppend(o AppendOptions) (appendContext, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.view()
	if err := p.checkProduce(o, v); err != nil {
		return appendContext{}, err
	}
	return appendContext{settings: *p.settings, now: v.now, origin: o.Origin}, nil
}

// checkProduce is checkAppend for producers and coordinators, which must not write to a mirror (I37). mu must be held.
func (p *Partition) checkProduce(o AppendOptions, v view) error {
	if p.settings.Mirrored && p.checkLeader(o.LeaderEpoch) == nil { // a follower may not have seen the promotion yet
		return fmt.Errorf("append to %s: %w", p.name(), ErrMirrored)
	}
	return p.checkAppend(o, v)
}

// checkAppend checks the leadership, the free space and, for acks=all, min.insync.replicas. mu must be held.
func (p *Partition) checkAppend(o AppendOptions, v view) error {
	if err := p.checkLeader(o.LeaderEpoch); err != nil {
		return err
	}
	p.recordIdleFetches()
	if err := p.checkSpace(o.Urgent, v); err != nil {
		return fmt.Errorf("append to %s: %w", p.name(), err)
	}
	if o.Acks == AcksLeader && p.leader.offer.pending { // the successor would lack the record
		return fmt.Errorf("append to %s: this broker has offered the leadership: %w", p.name(), ErrNotLeaderOrFollower)
	}
	if o.Acks == AcksAll && p.leader.underMinISR(v) {
		return fmt.Errorf("append to %s: ISR is %v, %d replicas are required: %w",
			p.name(), p.leader.isr.committed, p.leader.effectiveMinISR(v), ErrNotEnoughReplicas)
	}
	return nil
}

// validate checks the batch, as Kafka's LogValidator does, and returns the batch to store. max.message.bytes applies
// both before and after a conversion to the topic's codec.
func (p *Partition) validate(records []byte, ac appendContext) (recordbatch.Header, []byte, error) {
	s := ac.settings
	h, err := recordbatch.Validate(records, recordbatch.Limits{
		MaxBytes:        max(1, int(s.MaxMessageBytes)), // 0 would mean no limit
		FromCoordinator: ac.origin == partlog.OriginCoordinator,
	})
	if err != nil {
		return h, nil, err
	}
	stored, err := recordbatch.CheckRecords(records, h, recordbatch.Rules{
		KeysRequired: s.Compact, LogAppendTime: s.LogAppendTime,
		NowMs: ac.now.UnixMilli(), MaxAfterMs: boundMs(s.TimestampAfterMax), MaxBeforeMs: boundMs(s.TimestampBeforeMax),
		MaxPlainBytes: cmp.Or(p.plainBytesMax, plainBytesMax), MaxRecordBytes: s.MaxDecompressedBytes,
		Compression: recordbatch.CompressionOf(s.Compression, s.CompressionLevel),
	})
	if err == nil && len(stored) > int(s.MaxMessageBytes) {
		err = fmt.Errorf("%w: %d bytes with the topic's compression.type=%s, but max.message.bytes is %d",
			recordbatch.ErrTooLarge, len(stored), s.Compression, s.MaxMessageBytes)
	}
	return h, stored, err
}

// boundMs converts a limit to milliseconds. A negative limit means unlimited.
func boundMs(bound time.Duration) int64 {
	if bound < 0 {
		return math.MaxInt64
	}
	return bound.Milliseconds()
}

// write checks the leadership again and appends, both under mu. The role may have changed during validation, and only
// the current leader may append (I14).
func (p *Partition) write(records []byte, transactional bool, o AppendOptions) (Appended, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.view()
	if err := p.checkProduce(o, v); err != nil {
		return Appended{}, err
	}
	stamp := int64(-1)
	if p.settings.LogAppendTime {
		stamp = v.now.UnixMilli()
	}
	began := p.dir.pending().Begin()
	info, err := p.log.Append(records, p.leaderEpoch, partlog.AppendOptions{
		LogAppendTimeMs: stamp, ChecksumVerified: true, Origin: o.Origin, Verification: o.Verification,
	})
	p.dir.pending().End(began)
	if transactional && err == nil {
		p.listTransacting()
	}
	if o.Acks != AcksAll && err == nil {
		p.leader.sentAlone = p.log.EndOffset()
	}
	if o.Acks == AcksLeader && err == nil {
		p.leader.ackedAlone = p.log.EndOffset()
	}
	return p.written(info, len(records), stamp, err)
}

// written handles the result of a leader's write of size bytes. mu must be held.
func (p *Partition) written(info partlog.AppendInfo, size int, stamp int64, err error) (Appended, error) {
	if err != nil {
		if errors.Is(err, partlog.ErrStorage) {
			err = fmt.Errorf("%w: %w", ErrStorage, err)
			p.fail(err)
		} else if disk.IsOutOfFiles(err) {
			err = fmt.Errorf("%w: %w", ErrUnreadable, hintFiles(err))
		}
		return Appended{}, fmt.Errorf("append to %s: %w", p.name(), p.dir.noteFull(err))
	}
	p.dir.spend(size)
	p.logEndAdvanced()
	return Appended{
		ID: p.id, LeaderEpoch: p.leaderEpoch, BaseOffset: info.BaseOffset, LastOffset: info.LastOffset,
		LogAppendTimeMs: stamp, LogStartOffset: info.LogStartOffset, Durable: p.durable(),
		Duplicate: info.Duplicate, lostMarker: info.LostMarker,
	}, nil
}

// logEndAdvanced passes the new log end offset to the leader state and wakes waiting followers. mu must be held, and
// this broker must be the leader.
func (p *Partition) logEndAdvanced() {
	p.leader.setLocalEnd(p.log.EndOffset())
	p.scheduleFlush()
	p.waiters.wake(logChanged)
	p.advance()
}

func (a Appended) partition() fsm.PartitionID { return a.ID }

func (Appended) event() event { return highWatermarkMoved }

func (a Appended) done(p *Partition) (done bool, err error) { return p.replicated(a) }

// replicated reports whether the result of an acks=all append is known. The error is nil if the ISR has the records.
//
// It checks the leader epoch before the high watermark. After a leader change, the same offsets may hold other records,
// so a high watermark beyond them proves nothing (I13).
//
// For example, this broker appends offset 100 in epoch 5 and is deposed. It truncates, copies another record at offset
// 100, and leads again in epoch 7. The high watermark now passes 100, but the producer's record is gone.
func (p *Partition) replicated(a Appended) (done bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(p.failed, ErrStorage):
		return true, p.failed
	case p.leader == nil || p.leaderEpoch != a.LeaderEpoch:
		return true, fmt.Errorf("%s: no longer leader in epoch %d: %w", p.name(), a.LeaderEpoch, ErrNotLeaderOrFollower)
	case p.leader.high <= a.LastOffset:
		err := p.checkContact()
		return err != nil, err
	case p.leader.underMinISR(p.view()):
		return true, fmt.Errorf("%s: ISR is %v: %w", p.name(), p.leader.isr.committed, ErrNotEnoughReplicasAfterAppend)
	default:
		if invariants.Enabled {
			p.assertAcknowledged(a)
		}
		return true, nil
	}
}
