package recordbatch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"testing"
)

// anyTime accepts every timestamp.
func anyTime(keysRequired bool) Rules {
	return Rules{KeysRequired: keysRequired, MaxAfterMs: math.MaxInt64, MaxBeforeMs: math.MaxInt64, MaxPlainBytes: capBytes}
}

const now = int64(1_700_000_000_000)

// asOf returns rules that accept timestamps from a day before now to an hour after it.
func asOf() Rules {
	return Rules{NowMs: now, MaxAfterMs: 3_600_000, MaxBeforeMs: 86_400_000, MaxPlainBytes: capBytes}
}

func timed(times ...int64) []Record {
	records := make([]Record, len(times))
	for i, ms := range times {
		records[i] = Record{TimestampMs: ms, Key: []byte("k"), Value: []byte("v")}
	}
	return records
}

// setTimes overwrites the two timestamps of a header.
func setTimes(b []byte, base, newest int64) []byte {
	binary.BigEndian.PutUint64(b[27:], uint64(base))
	binary.BigEndian.PutUint64(b[35:], uint64(newest))
	return sealed(b)
}

// Older versions of sarama leave the header's max timestamp unset.
func TestTheNewestTimeIsThatOfTheRecords(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		for _, said := range []int64{-1, -7, 0, now - 1, now, now + 9, math.MinInt64} {
			b := setTimes(mustBuild(t, timed(now, now+5, now-3), o), now, said)
			h, err := Validate(b, Limits{})
			if err != nil {
				t.Fatal(err)
			}
			if newest, err := newestOf(CheckRecords(b, h, asOf())); err != nil || newest != now+5 {
				t.Errorf("the header says %d: newest %d, want %d: %v", said, newest, now+5, err)
			}
		}
		b := mustBuild(t, timed(NoTimestamp, NoTimestamp), o)
		h, err := Validate(b, Limits{})
		if err != nil {
			t.Fatal(err)
		}
		if newest, err := newestOf(CheckRecords(b, h, asOf())); err != nil || newest != NoTimestamp {
			t.Errorf("records without a time: newest %d: %v", newest, err)
		}
	})
}

// The error lists each rejected record.
func TestTimesOutOfRangeAreRefused(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		for _, row := range []struct {
			times []int64
			bad   string
		}{
			{[]int64{now, now + 3_600_000, now - 86_400_000, NoTimestamp}, "[]"},
			{[]int64{now, now + 3_600_001}, "[1]"},
			{[]int64{now * 1000}, "[0]"}, // microseconds
			{[]int64{now - 86_400_001, now}, "[0]"},
			{[]int64{NoTimestamp, now * 1000, now, math.MaxInt64 / 2}, "[1 3]"},
		} {
			b := mustBuild(t, timed(row.times...), o)
			h, err := Validate(b, Limits{})
			if err != nil {
				t.Fatal(err)
			}
			_, err = CheckRecords(b, h, asOf())
			indexes := []int32{}
			for _, r := range Refused(err) {
				indexes = append(indexes, r.Index)
			}
			got := fmt.Sprint(indexes)
			if got != row.bad || (err != nil) != (row.bad != "[]") || err != nil && !errors.Is(err, ErrInvalidTimestamp) {
				t.Errorf("%v: refused %s, want %s: %v", row.times, got, row.bad, err)
			}
			ignored := asOf()
			ignored.LogAppendTime = true
			if _, err := CheckRecords(b, h, ignored); err != nil {
				t.Errorf("%v: the broker's time replaces them: %v", row.times, err)
			}
		}
	})
}

// Records are always checked, even if the header's timestamps are valid.
func TestAHeaderThatHidesATimeIsSeenThrough(t *testing.T) {
	b := setTimes(mustBuild(t, timed(now, now*1000), BuildOptions{Codec: CodecLZ4}), now, now)
	h, err := Validate(b, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := CheckRecords(b, h, asOf()); !errors.Is(err, ErrInvalidTimestamp) {
		t.Error(err)
	}
}

// TestRefusedRecordsAreBounded: a batch of 1 MB can have 100,000 records without a key.
func TestLargeRecordsOfCompressedBatchesAreRefused(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		b := mustBuild(t, []Record{{TimestampMs: now}, {TimestampMs: now, Value: make([]byte, 1000)}}, o)
		h, err := Validate(b, Limits{})
		if err != nil {
			t.Fatal(err)
		}
		for limit, refused := range map[int]bool{0: false, 1008: false, 1006: o.Codec != CodecNone} {
			rules := asOf()
			rules.MaxRecordBytes = limit
			if _, err := CheckRecords(b, h, rules); errors.Is(err, ErrInvalidRecord) != refused || err != nil && !refused {
				t.Errorf("limit %d: %v", limit, err)
			}
		}
	})
}

func TestRefusedRecordsAreBounded(t *testing.T) {
	b := mustBuild(t, make([]Record, 5000), BuildOptions{})
	h, err := Validate(b, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	_, err = CheckRecords(b, h, anyTime(true))
	var refused *RecordsError
	if !errors.As(err, &refused) || refused.Count != 5000 ||
		len(refused.Records) != refusedNamedMax || !errors.Is(err, ErrInvalidRecord) {
		t.Errorf("%+v", err)
	}
}

// BenchmarkCheckRecords measures the cost of the check for a produced batch.
func BenchmarkCheckRecords(b *testing.B) {
	for name, batch := range map[string][]byte{
		"16 KiB of 1000":         mustBuild(b, someRecords(16, 1000), BuildOptions{}),
		"16 KiB of 10":           mustBuild(b, someRecords(500, 10), BuildOptions{}),
		"16 KiB of 1000, lz4":    mustBuild(b, someRecords(16, 1000), BuildOptions{Codec: CodecLZ4}),
		"16 KiB of 1000, zstd":   mustBuild(b, someRecords(16, 1000), BuildOptions{Codec: CodecZstd}),
		"16 KiB of 1000, snappy": mustBuild(b, someRecords(16, 1000), BuildOptions{Codec: CodecSnappy}),
	} {
		h, err := Parse(batch)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(name, func(b *testing.B) {
			rules := asOf()
			b.SetBytes(int64(len(batch)))
			for b.Loop() {
				if _, err := CheckRecords(batch, h, rules); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestAProducerCannotSetTheAppendTime(t *testing.T) {
	b := mustBuild(t, timed(now), BuildOptions{Attributes: AttrLogAppendTime})
	if _, err := CheckRecords(b, decode(b), Rules{LogAppendTime: true}); !errors.Is(err, ErrInvalidTimestamp) {
		t.Errorf("in a topic with LogAppendTime: %v", err)
	}
	if _, err := newestOf(accept(b, nil)); err != nil || decode(b).Attributes != 0 {
		t.Errorf("in a topic with CreateTime: attributes %d, %v", decode(b).Attributes, err)
	}
}
