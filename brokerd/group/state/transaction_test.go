package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// cmdTxnCommit: txn-commit GROUP CLIENT foo/0=5 ... [producer=1] [epoch=0] [version=5] [connection=1].
func (w *world) cmdTxnCommit(d *datadriven.TestData, words []string) {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version = int16(w.number(option(d, "version", "5")))
	req.Group, req.MemberID, req.Generation = words[0], w.idOf(d, words[1]), w.generation(d, words[1])
	req.InstanceID = nullable(option(d, "instance", ""))
	req.ProducerID, req.ProducerEpoch = int64(w.number(option(d,
		"producer", "1"))), int16(w.number(option(d, "epoch", "0")))
	for _, a := range d.CmdArgs {
		if topic, partition, ok := strings.Cut(a.Key, "/"); ok {
			p := kmsg.TxnOffsetCommitRequestTopicPartition{Partition: int32(w.number(partition)), Offset: int64(w.number(a.Vals[0]))}
			req.Topics = append(req.Topics,
				kmsg.TxnOffsetCommitRequestTopic{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{p}})
		}
	}
	c := &machine.Call{Request: &TxnCommit{TxnOffsetCommitRequest: req}, Connection: uint64(w.number(option(d, "connection", "1")))}
	w.calls[c] = words[1]
	w.act(w.groups.Handle(w.now, c))
}

// cmdMarker: marker commit|abort [producer=1].
func (w *world) cmdMarker(d *datadriven.TestData, words []string) {
	m := recordbatch.Marker{ProducerID: int64(w.number(option(d, "producer", "1"))), Commit: words[0] == "commit"}
	w.ask("", NewMarker(m, partlog.MarkerSource{}))
}

// checkTransactions checks that transactions and groups refer to each other, and returns their memory by group.
func (s *Groups) checkTransactions(t tester) map[string]int {
	bytes, pending, offsets := map[string]int{}, 0, 0
	for producer, txn := range s.transactions {
		bytes[txn.firstGroup] += transactionOverhead
		for k, o := range txn.offsets {
			bytes[k.group.id] += k.bytes(o)
			pending++
			if s.groups[k.group.id] != k.group || !slices.Contains(k.group.undecided[k.partition], txn) {
				t.Errorf("group %s lacks the pending offset of producer %d for %v", k.group.id, producer, k.partition)
			}
		}
	}
	for _, g := range s.groups {
		offsets += len(g.offsets)
		for _, open := range g.undecided {
			pending -= len(open)
		}
	}
	if pending != 0 || offsets != s.offsets {
		t.Errorf("groups and transactions differ by %d pending offsets; %d offsets are counted as %d",
			pending, offsets, s.offsets)
	}
	return bytes
}

// I29: after any commits, markers and deletions, memory equals a simple reading of the log. So does the memory of a new
// coordinator, also after compaction.
func TestOffsetsFollowTheLog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		for i := range rapid.IntRange(1, 40).Draw(t, "steps") {
			group, partition, producer := rapid.SampledFrom([]string{"g", "h"}).Draw(t,
				"group"), rapid.IntRange(0, 1).Draw(t, "partition"), rapid.IntRange(1, 2).Draw(t, "producer")
			line := rapid.SampledFrom([]string{
				"txn-commit %[1]s a foo/%[2]d=%[3]d producer=%[4]d", "marker commit producer=%[4]d", "marker abort producer=%[4]d",
				"commit %[1]s a foo/%[2]d=%[3]d", "delete-offsets %[1]s foo/%[2]d", "delete %[1]s",
			}).Draw(t, "command")
			cmd, args, err := datadriven.ParseLine(fmt.Sprintf(line, group, partition, i, producer))
			if err != nil {
				t.Fatal(err)
			}
			w.run(&datadriven.TestData{Cmd: cmd, CmdArgs: args})
		}
		kept := compacted(w.log)
		want := map[string]int64{}
		for i, r := range kept {
			if e, _ := decode(r.Record); e.partition != nil && (r.Transaction == nil || markerOf(kept, i) != nil) {
				if want[string(r.Key)] = -1; e.offset != nil {
					want[string(r.Key)] = e.offset.Offset
				}
			}
		}
		maps.DeleteFunc(want, func(_ string, offset int64) bool { return offset < 0 })
		for i, log := range [][]machine.Stored{w.log, kept, nil} {
			got := map[string]int64{}
			for id, g := range w.groups.groups {
				for p, o := range g.offsets {
					got[string(offsetRecord(id, p, nil).Key)] = o.Offset
				}
			}
			if !maps.Equal(got, want) {
				t.Fatalf("after %d failovers the offsets are %v, want %v", i, got, want)
			}
			w.log = log
			w.restart()
			w.groups.check(t)
		}
	})
}

// markerOf returns the marker that ends the transaction of record i, or nil.
func markerOf(log []machine.Stored, i int) *machine.Transaction {
	for _, r := range log[i:] {
		if txn := r.Transaction; txn != nil && txn.Marker && txn.ProducerID == log[i].Transaction.ProducerID {
			return txn
		}
	}
	return nil
}

// compacted removes aborted records, and records that a later committed one replaces.
func compacted(log []machine.Stored) (kept []machine.Stored) {
	replaced := map[string]bool{}
	for i, r := range slices.Backward(log) {
		if txn := r.Transaction; txn != nil && (txn.Marker || markerOf(log, i) == nil) {
			kept = append(kept, r)
		} else if (txn == nil || markerOf(log, i).Commit) && !replaced[string(r.Key)] {
			kept, replaced[string(r.Key)] = append(kept, r), true
		}
	}
	slices.Reverse(kept)
	return kept
}
