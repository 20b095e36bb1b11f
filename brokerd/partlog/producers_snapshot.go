package partlog

import (
	"encoding/binary"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	snapshotSuffix    = ".snapshot"
	snapshotMagic     = "SKPS"
	snapshotHeadBytes = 12
	producerHeadBytes = 19
	sentBatchBytes    = 28
	// keptSnapshots limits the producer snapshots of a log; see pruneSnapshots. A restart uses the newest. The older ones
	// avoid a full replay after a truncation.
	keptSnapshots = 3
	// snapshotTxnVersion is the format with transactions. A snapshot without any keeps version 1.
	snapshotTxnVersion = 2
)

func snapshotName(dir string, offset int64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", offset, snapshotSuffix))
}

// pendingSnapshot is an encoded producer snapshot that is not on disk yet.
type pendingSnapshot struct {
	offset  int64
	version uint32
	body    []byte
}

func (p *pendingSnapshot) sealed() []byte { return sealVersion(snapshotMagic, p.version, p.body) }

// encode returns a snapshot at offset, with the producers sorted by id.
//
//	head            offset 8 | producer count 4
//	each producer   id 8 | epoch 2 | last seen 8 | batch count 1
//	each batch      first sequence 4 | last sequence 4 | last offset 8 | offset delta 4 | max timestamp 8
//
// Sizes are in bytes. A producer with five batches takes 159. Version 2 continues with encodeTransactions.
func (ps *producers) encode(offset int64) *pendingSnapshot {
	be := binary.BigEndian
	out := be.AppendUint64(nil, uint64(offset))
	out = be.AppendUint32(out, uint32(len(ps.byID)))
	var marked []int64
	for _, id := range slices.Sorted(maps.Keys(ps.byID)) {
		p := ps.byID[id]
		if p.marker != nil {
			marked = append(marked, id)
		}
		out = be.AppendUint64(out, uint64(id))
		out = be.AppendUint16(out, uint16(p.epoch))
		out = be.AppendUint64(out, uint64(p.lastSeenMs))
		out = append(out, byte(p.count))
		for _, b := range p.sent() {
			out = be.AppendUint32(out, uint32(b.firstSequence))
			out = be.AppendUint32(out, uint32(b.lastSequence))
			out = be.AppendUint64(out, uint64(b.lastOffset))
			out = be.AppendUint32(out, uint32(b.offsetDelta))
			out = be.AppendUint64(out, uint64(b.maxTimestamp))
		}
	}
	if len(marked)+len(ps.txns.open)+len(ps.txns.ended) == 0 {
		return &pendingSnapshot{offset, 1, out}
	}
	return &pendingSnapshot{offset, snapshotTxnVersion, ps.encodeTransactions(out, marked)}
}

// encodeTransactions appends three lists. Each begins with its length, and all numbers have 8 bytes. marked has the
// sorted ids of the producers with a marker.
//
//	last markers         producer id | marker offset | coordinator epoch
//	open transactions    producer id | first offset | start time
//	ended transactions   first offset | marker offset
func (ps *producers) encodeTransactions(out []byte, marked []int64) []byte {
	out = appendInt64s(out, int64(len(marked)))
	for _, id := range marked {
		m := ps.byID[id].marker
		out = appendInt64s(out, id, m.offset, int64(m.coordinatorEpoch))
	}
	out = appendInt64s(out, int64(len(ps.txns.open)))
	for _, o := range ps.txns.open {
		out = appendInt64s(out, o.producerID, o.firstOffset, o.startedMs)
	}
	out = appendInt64s(out, int64(len(ps.txns.ended)))
	for _, e := range ps.txns.ended {
		out = appendInt64s(out, e.firstOffset, e.markerOffset)
	}
	return out
}

// decodeTransactions reverses encodeTransactions for a snapshot at offset, and returns the rest of b.
func (ps *producers) decodeTransactions(b []byte, offset int64) ([]byte, error) {
	valid := true
	list := func(fields int, decode func(row []byte) bool) {
		if valid = valid && len(b) >= 8 && uint64(int64At(b, 0)) <= uint64((len(b)-8)/(8*fields)); !valid {
			return
		}
		n := int64At(b, 0)
		for b = b[8:]; n > 0 && valid; n, b = n-1, b[8*fields:] {
			valid = decode(b)
		}
	}
	list(3, func(row []byte) bool {
		p, at, epoch := ps.byID[int64At(row, 0)], int64At(row, 1), int64At(row, 2)
		if p != nil {
			p.marker = &lastMarker{offset: at, coordinatorEpoch: int32(epoch), leaderEpoch: NoEpoch}
		}
		return p != nil && at >= 0 && at < offset && epoch == int64(int32(epoch))
	})
	t, after := &ps.txns, NoOffset
	list(3, func(row []byte) bool {
		o := openTxn{int64At(row, 0), int64At(row, 1), int64At(row, 2)}
		ok := ps.byID[o.producerID] != nil && !t.isOpen(o.producerID) && o.firstOffset > after && o.firstOffset < offset
		t.begin(o)
		after = o.firstOffset
		return ok
	})
	last := endedTxn{NoOffset, NoOffset}
	list(2, func(row []byte) bool {
		e := endedTxn{int64At(row, 0), int64At(row, 1)}
		ok := e.firstOffset > last.firstOffset && e.firstOffset < t.oldestOpen() &&
			e.markerOffset > max(last.markerOffset, e.firstOffset) && e.markerOffset < offset
		t.ended, last = append(t.ended, e), e
		return ok
	})
	if !valid {
		return nil, fmt.Errorf("%w: invalid transactions in the producer snapshot", disk.ErrDamaged)
	}
	return b, nil
}

// snapshotProducers captures the producer state at offset for the next checkpoint. l.writer must be held.
func (l *Log) snapshotProducers(offset int64) {
	l.snapshot = l.producers.encode(offset)
}

func decodeProducers(snapshot pendingSnapshot, most int) (*producers, error) {
	be, b, offset := binary.BigEndian, snapshot.body, snapshot.offset
	if len(b) < snapshotHeadBytes || int64(be.Uint64(b)) != offset {
		return nil, fmt.Errorf("%w: producer snapshot has no valid header for offset %d", disk.ErrDamaged, offset)
	}
	ps := newProducers(most)
	count := be.Uint32(b[8:])
	b = b[snapshotHeadBytes:]
	for range count {
		if len(b) < producerHeadBytes {
			return nil, fmt.Errorf("%w: truncated producer entry", disk.ErrDamaged)
		}
		id, batches := int64(be.Uint64(b)), int(b[18])
		p := &producer{epoch: int16(be.Uint16(b[8:])), lastSeenMs: int64(be.Uint64(b[10:]))}
		b = b[producerHeadBytes:]
		if batches > rememberedBatches || len(b) < batches*sentBatchBytes || id < 0 {
			return nil, fmt.Errorf("%w: invalid entry for producer %d with %d batches", disk.ErrDamaged, id, batches)
		}
		for range batches {
			p.remember(decodeSentBatch(b))
			b = b[sentBatchBytes:]
		}
		ps.add(id, p)
	}
	if snapshot.version == snapshotTxnVersion {
		var err error
		if b, err = ps.decodeTransactions(b, offset); err != nil {
			return nil, err
		}
	}
	// The limit may have been lowered. Evict only now that the open transactions are known.
	for len(ps.byID) > max(most, len(ps.txns.open)) {
		ps.evictIfFull()
	}
	if len(b) > 0 {
		return nil, fmt.Errorf("%w: %d trailing bytes", disk.ErrDamaged, len(b))
	}
	return ps, nil
}

func decodeSentBatch(b []byte) sentBatch {
	be := binary.BigEndian
	return sentBatch{
		firstSequence: int32(be.Uint32(b)),
		lastSequence:  int32(be.Uint32(b[4:])),
		lastOffset:    int64(be.Uint64(b[8:])),
		offsetDelta:   int32(be.Uint32(b[16:])),
		maxTimestamp:  int64(be.Uint64(b[20:])),
	}
}

func readSnapshot(fsys vfs.FS, dir string, offset int64, most int) (*producers, error) {
	version, body, err := readVersioned(fsys, snapshotName(dir, offset), snapshotMagic)
	if err != nil {
		return nil, err
	}
	return decodeProducers(pendingSnapshot{offset, version, body}, most)
}
