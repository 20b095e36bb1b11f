package operations

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// loggedRecord is one metadata offset in a Raft log.
type loggedRecord struct {
	index, term uint64
	claim       bool
	description string
	// digest is the image's digest after the record's entry.
	digest fsm.Digest
}

// readRecords returns the whole log of a quorum disk, indexed by metadata offset.
func readRecords(t *testing.T, dir string) []loggedRecord {
	t.Helper()
	img, err := raftstore.ReadImageAt(dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	list := []loggedRecord{{digest: img.Digest()}}
	err = raftstore.ReadLog(dir, 0, func(e raftstore.LogEntry) error {
		if e.Kind != "LogCommand" {
			return nil
		}
		envelope, err := fsm.DecodeEnvelope(e.Data)
		if err != nil {
			return err
		}
		result := fsm.Apply(img, fsm.Entry{Envelope: envelope, ControllerEpoch: int64(e.Term)})
		if img = result.Image; result.Outcome != fsm.Applied {
			return result.Err
		}
		for _, b := range envelope.GetBatches() {
			for _, r := range b.GetRecords() {
				list = append(list,
					loggedRecord{e.Index, e.Term, r.GetControllerClaimed() != nil, b.GetReason().GetText(), img.Digest()})
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// groundTruth is what really happened. It comes from the disks and uses no code of package recovery.
type groundTruth struct {
	// disks holds the three Raft logs, the survivor's first.
	disks [3][]loggedRecord
	// available is the highest next offset of a running broker. reported also counts those that stopped after their
	// report.
	available, reported int64
	// absent holds the ids of the stopped brokers.
	absent []int32
	// acknowledged holds the time at which the test received the response for an offset.
	acknowledged map[int64]time.Time
	// recovered is the digest of the image from which the new quorum started.
	recovered fsm.Digest
}

// committed returns the record that a majority of the disks has at an offset.
func (g *groundTruth) committed(offset int64) (loggedRecord, bool) {
	for i, a := range g.disks {
		if b := g.disks[(i+1)%3]; offset < int64(min(len(a), len(b))) && a[offset] == b[offset] {
			return a[offset], true
		}
	}
	return loggedRecord{}, false
}

// provable reports whether the survivor has the offset, and the surviving evidence shows that it was committed.
func (g *groundTruth) provable(offset int64) bool {
	own := g.disks[0]
	if offset >= int64(len(own)) {
		return false
	}
	if slices.ContainsFunc(own[offset:], func(r loggedRecord) bool { return r.index > own[offset].index && !r.claim }) {
		return true
	}
	last, _ := g.committed(max(g.reported-1, 0))
	return offset < g.reported && last.term == own[offset].term
}

// check compares a report with the truth, offset by offset.
func (g *groundTruth) check(r *recovery.Report) error {
	for offset := range max(r.Unknown.First, int64(max(len(g.disks[0]), len(g.disks[1]), len(g.disks[2])))) {
		if err := g.checkOffset(r, offset); err != nil {
			return fmt.Errorf("offset %d: %w", offset, err)
		}
	}
	last, _ := g.committed(r.Kept.Next - 1)
	if !r.Uncertain.Empty() {
		last = g.disks[0][r.Uncertain.Next-1]
	}
	if g.recovered != last.digest {
		return errors.New("the new quorum does not have the metadata that the report describes")
	}
	if !slices.Equal(r.Unknown.AbsentBrokers, g.absent) {
		return fmt.Errorf("the absent brokers are %v", g.absent)
	}
	return nil
}

func (g *groundTruth) checkOffset(r *recovery.Report, offset int64) error {
	kept, uncertain, lost, unknown := r.Kept.Contains(offset), r.Uncertain.Contains(offset), r.Lost.Contains(offset), offset >= r.Unknown.First
	own := g.disks[0]
	_, committed := g.committed(offset)
	at, acknowledged := g.acknowledged[offset]
	listed := func(c recovery.Change) bool { return c.Contains(offset) && c.Description == own[offset].description }
	switch {
	case len(slices.DeleteFunc([]bool{kept, uncertain, lost, unknown}, func(in bool) bool { return !in })) != 1:
		return errors.New("not in exactly one class")
	case (kept || lost) && !committed:
		return errors.New("never committed")
	case !kept && (offset < g.available || g.provable(offset)):
		return errors.New("not kept, although a proved copy exists")
	case (uncertain || unknown) && offset < g.reported:
		return errors.New("a broker has reported it as committed")
	case uncertain && (offset >= int64(len(own)) || !slices.ContainsFunc(r.Uncertain.Changes, listed)):
		return errors.New("not listed as the survivor has it")
	case unknown && acknowledged && at.Before(r.Unknown.AcknowledgedAfter):
		return errors.New("acknowledged before the time in the report")
	case unknown && offset < int64(len(own)) && r.Lost.Empty():
		if last, _ := g.committed(r.Kept.Next - 1); last == own[r.Kept.Next-1] {
			return errors.New("dropped from the survivor's log without a reason")
		}
	}
	return nil
}

// checkHardestCase checks that only the lost disks had some committed records, and that the recovery has kept a tail
// that a later leader had overwritten. It then changes the report to count that tail as kept, which check must reject.
func (g *groundTruth) checkHardestCase(t *testing.T, r recovery.Report) {
	t.Helper()
	own := g.disks[0]
	if _, committed := g.committed(max(int64(len(own)), g.reported)); !committed {
		t.Error("no committed record is only on the lost disks")
	}
	last := int64(len(own) - 1)
	if record, committed := g.committed(last); !committed || record == own[last] || !r.Uncertain.Contains(last) {
		t.Errorf("offset %d is not an overwritten record in the class uncertain", last)
	}
	if r.Kept.Next, r.Uncertain = r.Uncertain.Next, (recovery.Uncertain{}); g.check(&r) == nil {
		t.Error("the check accepts a report that counts the overwritten tail as kept")
	}
}

// In this story the survivor has an overwritten entry at offset 3, and only the lost nodes had offset 4.
func TestRecoveryCheckFindsPlantedFaults(t *testing.T) {
	record := func(index, term uint64) loggedRecord {
		return loggedRecord{index: index, term: term, description: "x", digest: fsm.Digest{byte(index), byte(term)}}
	}
	common := []loggedRecord{{}, record(1, 2), record(2, 2)}
	majority := append(slices.Clone(common), record(3, 3), record(4, 3))
	keepUpTo := func(r *recovery.Report, next int64) {
		r.Kept.Next, r.Uncertain, r.Unknown.First = next, recovery.Uncertain{}, next
	}
	for want, plant := range map[string]func(*groundTruth, *recovery.Report){
		"":                           func(*groundTruth, *recovery.Report) {},
		"does not have the metadata": func(_ *groundTruth, r *recovery.Report) { keepUpTo(r, 4) }, // the tail counts as kept
		"never committed":            func(g *groundTruth, r *recovery.Report) { g.disks[1] = common; keepUpTo(r, 4) },
		"without a reason":           func(_ *groundTruth, r *recovery.Report) { keepUpTo(r, 3) },
		"exactly one class":          func(_ *groundTruth, r *recovery.Report) { r.Unknown.First++ },
		"not listed":                 func(_ *groundTruth, r *recovery.Report) { r.Uncertain.Changes = nil },
		"a proved copy":              func(g *groundTruth, _ *recovery.Report) { g.available = 5 },
		"has reported":               func(g *groundTruth, _ *recovery.Report) { g.reported = 5 },
		"absent brokers":             func(g *groundTruth, _ *recovery.Report) { g.absent = []int32{2} },
		"before the time":            func(_ *groundTruth, r *recovery.Report) { r.Unknown.AcknowledgedAfter = time.Unix(2, 0) },
	} {
		g := &groundTruth{
			disks:     [3][]loggedRecord{append(slices.Clone(common), record(3, 2)), majority, majority},
			available: 2, reported: 2, acknowledged: map[int64]time.Time{4: time.Unix(1, 0)}, recovered: record(3, 2).digest,
		}
		tail := recovery.Range{First: 3, Next: 4}
		r := &recovery.Report{Uncertain: recovery.Uncertain{Range: tail, Changes: []recovery.Change{{Range: tail, Description: "x"}}}}
		r.Kept.Next, r.Unknown.First = 3, 4
		plant(g, r)
		if err := g.check(r); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
