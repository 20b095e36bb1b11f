package state

import (
	"encoding/hex"
	"reflect"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// fullStatus uses every field of a record.
var fullStatus = status{
	summary{producerID: 7, epoch: lastEpoch +
		1, retryID: 7, retryEpoch: lastEpoch, timeoutMs: 60_000, startMs: 1, updatedMs: 2, phase: prepareCommit},
	transaction{raised: true, nextID: 8, partitions: []partition{
		{fsm.PartitionID{Topic: fsm.UUID{1}, Partition: 0}, "a"}, {fsm.PartitionID{Topic: fsm.UUID{1}, Partition: 3}, "a"},
	}},
}

// The bytes are those of docs/internals/formats/transaction-state.md. Logs on disk have them, so they must not change.
func TestGoldenRecord(t *testing.T) {
	const key = "0000" + "000174"
	const value = "0001" + "0000000000000007" + "7fff" + "0000ea60" + "02" +
		"02" + "0261" + "030000000000000003" + "01" + "a09c0110" + "01000000000000000000000000000000" +
		"0000000000000002" + "0000000000000001" +
		"04" + "01080000000000000008" + "02020002" + "03020000" + "a19c010a" + "00000000000000077ffe"
	r := encode("t", &fullStatus)
	if hex.EncodeToString(r.Key) != key || hex.EncodeToString(r.Value) != value {
		t.Errorf("the record is %x %x, want %s %s", r.Key, r.Value, key, value)
	}
	if st, err := decodeValue(r.Value); err != nil || !reflect.DeepEqual(st, fullStatus) {
		t.Errorf("decoded %+v, %v", st, err)
	}
}

func TestImpossibleStatusIsMalformed(t *testing.T) {
	for name, change := range map[string]func(*status){
		"unknown state":         func(st *status) { st.phase, st.epoch, st.partitions = prepareEpochFence, 1, nil },
		"no producer id":        func(st *status) { st.producerID = -1 },
		"no timeout":            func(st *status) { st.timeoutMs = 0 },
		"no retry epoch":        func(st *status) { st.retryEpoch = -1 },
		"no next producer id":   func(st *status) { st.nextID = -1 },
		"exhausted and Ongoing": func(st *status) { st.phase = ongoing },
		"Empty with partitions": func(st *status) { st.phase, st.epoch = empty, 1 },
	} {
		st := fullStatus
		change(&st)
		if _, err := decodeValue(encode("t", &st).Value); err == nil {
			t.Errorf("%s: the record is accepted", name)
		}
	}
}

// FuzzLoad checks that a record either blocks its id, or survives another encoding. The id then expires in both cases.
func FuzzLoad(f *testing.F) {
	for _, r := range []machine.Record{encode("t", &fullStatus), encode("t", &noRecord), idleRecord("t", producer{1, 2}, testStart)} {
		f.Add(r.Key, r.Value)
		f.Add(r.Key, r.Value[:len(r.Value)/2])
	}
	img := testImage(f)
	f.Fuzz(func(t *testing.T, key, value []byte) {
		var budget testBudget
		s := New(testConfig(&budget, 1, newSenders()))
		loadErr := s.Load(machine.Stored{Record: machine.Record{Key: key, Value: value}})
		id, keyErr := decodeKey(key)
		st, err := decodeValue(value)
		if (loadErr != nil) != (keyErr != nil || err != nil) ||
			keyErr == nil && err != nil && s.entries[id].phase != blocked {
			t.Fatalf("Load returns %v, but the key has %v and the value %v", loadErr, keyErr, err)
		}
		if loadErr == nil {
			r := encode(id, &st)
			again, err := decodeValue(r.Value)
			same := slices.EqualFunc(again.partitions, st.partitions, func(a, b partition) bool { return a.id == b.id })
			if err != nil || again.summary != st.summary || again.raised != st.raised || again.nextID != st.nextID || !same {
				t.Fatalf("%+v becomes %+v, %v", st, again, err)
			}
			if len(r.Key)+len(r.Value) > recordBytes(id, st.partitions) {
				t.Fatalf("the record has %d bytes, more than the bound %d", len(r.Key)+len(r.Value), recordBytes(id, st.partitions))
			}
		}
		now := testStart
		complete(s, now, s.Loaded(now, img))
		for range 4 {
			now = now.AddDate(0, 1, 0)
			complete(s, now, s.Tick(now))
		}
		if len(s.entries) > 0 || budget.used != [Accounts]int{} {
			t.Fatalf("%d ids and %v bytes are left of %+v", len(s.entries), budget.used, st)
		}
	})
}
