package replica

import (
	"math"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// Backlog returns the high watermark of a partition that this broker leads. For each offset it also returns the
// timestamp of the next record that a consumer would get; see [partlog.Log.NextTimestamp]. If there is no such record,
// the timestamp is math.MaxInt64.
// It is -1 if the record has none or cannot be read, so one damaged batch does not hide all lag.
func (m *Manager) Backlog(id fsm.PartitionID, leaderEpoch int32, offsets []int64) (high int64, timestamps []int64, err error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return 0, nil, err
	}
	high, err = p.checkListOffset(ListOffsetQuery{CurrentLeaderEpoch: leaderEpoch, Timestamp: TimestampLatest})
	if err != nil {
		return 0, nil, err
	}
	timestamps = make([]int64, len(offsets))
	for i, offset := range offsets {
		switch timestamp, found, err := p.log.NextTimestamp(offset, high); {
		case err != nil:
			_ = p.readFailed(offset, err) // it reports the damage
			timestamps[i] = -1
		case found:
			timestamps[i] = timestamp
		default:
			timestamps[i] = math.MaxInt64
		}
	}
	return high, timestamps, nil
}

// Leading describes the partitions that this broker leads and serves.
type Leading struct {
	Partitions []Led
	// FollowerLag is the number of records that each follower lacks, by broker id. It omits a partition until the follower
	// has fetched it in the current leader epoch.
	FollowerLag map[int32]int64
	// Reassigning counts the partitions that are being moved. BytesToMove estimates what their new replicas still have to
	// copy. It assumes that all records of a log have the same size, which avoids a read from disk.
	Reassigning int
	BytesToMove int64
}

// Led holds the offsets of a partition.
type Led struct {
	ID    fsm.PartitionID
	Topic string
	Start int64
	// HighWatermark is -1 while a new leader's may still be below the old leader's (KIP-207).
	HighWatermark int64
}

// Leading returns the current values. It briefly locks every partition.
func (m *Manager) Leading() Leading {
	all := Leading{FollowerLag: map[int32]int64{}}
	if img := m.images.latest.Load(); img != nil {
		for _, p := range m.partitions.all() {
			p.addLeading(&all, img)
		}
	}
	return all
}

func (p *Partition) addLeading(all *Leading, img *fsm.Image) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leader == nil || p.checkLeader(noEpoch) != nil {
		return
	}
	start, end := p.log.StartOffset(), p.log.EndOffset()
	led := Led{ID: p.id, Topic: p.topic, Start: start, HighWatermark: p.leader.high}
	if p.leader.high < p.leader.tookOver {
		led.HighWatermark = -1
	}
	all.Partitions = append(all.Partitions, led)
	assigned, _ := img.Partition(p.id)
	if len(assigned.Adding)+len(assigned.Removing) > 0 {
		all.Reassigning++
	}
	for id, f := range p.leader.followers {
		missing := max(0, end-max(f.end, start))
		if f.end >= 0 {
			all.FollowerLag[id] += missing
		}
		if missing > 0 && slices.Contains(assigned.Adding, id) && !p.leader.isr.has(id) {
			all.BytesToMove += int64(float64(p.log.SizeBytes()) * float64(missing) / float64(end-start))
		}
	}
}
