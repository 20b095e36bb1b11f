package fsm

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// A table that was copied from another must not keep the fields of the original.
func TestEachTableHasItsOwnFieldsAndRecordKind(t *testing.T) {
	full := fullImage(t)
	kinds := newSnapshotStream(nil).tableKinds
	want := reflect.TypeFor[tableMaps]().NumField()
	if len(slices.Compact(slices.Sorted(slices.Values(kinds)))) != want {
		t.Errorf("the tables have the record kinds %v, want %d different ones", kinds, want)
	}
	for i, changed := range tables {
		without := *full
		changed.reset(&without)
		d := Diff(full, &without)
		for j, other := range tables {
			if other.hasChanged(d) != (i == j) {
				t.Errorf("without %s, the delta is wrong about %s", kindName(kinds[i]), kindName(kinds[j]))
			}
		}
	}
}

func TestATableRefusesMoreThanItsLimit(t *testing.T) {
	small := *denialTable
	small.limit = 1
	f := newFold(newImage(guard{}), 0)
	for range 2 {
		if err := small.set(f, "a", Denial{Name: "a"}); err != nil {
			t.Fatal(err)
		}
	}
	err := small.set(f, "b", Denial{Name: "b"})
	if v := small.check(f.img); err == nil || v == nil || v.Invariant != 20 {
		t.Errorf("set returns %v and check %v, want I20 from both", err, v)
	}
	got := []int{aclTable.limit, scramTable.limit, tokenTable.limit, denialTable.limit}
	if want := []int{MaxACLs, MaxScramCredentials, MaxTokens, MaxDenials}; !slices.Equal(got, want) {
		t.Errorf("the limits are %v, want %v", got, want)
	}
}

// Swapped records leave the counts and the digest intact, so only the order can reject them.
func TestSnapshotRecordsOfEveryKindMustBeInOrder(t *testing.T) {
	stream := snapshotOf(t, fullImage(t))
	for i, swapped := 1, true; swapped; i++ {
		swapped = false
		changed := rewrite(t, stream, editChunk(t, func(r []record) []record {
			if i < len(r) {
				r[i-1], r[i], swapped = r[i], r[i-1], true
			}
			return r
		}))
		_, err := ReadSnapshot(bytes.NewReader(changed))
		if swapped && (err == nil || strings.Contains(err.Error(), "trailer")) {
			t.Errorf("with records %d and %d swapped: %v", i-1, i, err)
		}
	}
}
