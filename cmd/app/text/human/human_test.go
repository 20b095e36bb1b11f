package human

import (
	"math"
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for i, c := range [][2]string{
		{Number(-123456), "-123,456"}, {Count(1, "topic"), "1 topic"}, {Count(1200, "record"), "1,200 records"},
		{Rate(0.034), "0.034"}, {Rate(9.99), "10"}, {Rate(1234.5), "1,235"},
		{Bytes(1023), "1023 B"}, {Bytes(1536), "1.5 KiB"}, {Bytes(1<<20 - 1), "1.0 MiB"}, {Bytes(math.MaxInt64), "8.0 EiB"},
		{List([]int{}), ""}, {List([]int{1}), "1"}, {List([]int{1, 2, 3}), "1, 2 and 3"},
		{List([]int{1, 2, 3, 4, 5}), "1, 2, 3 and 2 more"},
		{Sentences("it fails", "", "orders-3 is full.", "why?"), "It fails. orders-3 is full. why?"},
		{Duration(-time.Hour), "0s"}, {Duration(200 * time.Second), "3m20s"}, {Duration(day + time.Second), "1d"},
		{Duration(time.Hour - time.Millisecond), "1h"}, {Duration(math.MaxInt64), "106751d23h"},
		{Seconds(0.4), "400ms"}, {Seconds(7), "7s"}, {Seconds(math.Inf(1)), "100000d"},
	} {
		if c[0] != c[1] {
			t.Errorf("case %d: got %s, want %s", i, c[0], c[1])
		}
	}
}

func TestParseTimeAcceptsWhatIsShown(t *testing.T) {
	now := time.Date(2026, 3, 2, 10, 30, 20, 0, time.UTC)
	for _, ago := range []time.Duration{0, 400 * time.Millisecond, 200 * time.Second, 2 * day, 53 * time.Hour} {
		for _, text := range []string{Duration(ago), Time(now.Add(-ago))} {
			if got, ok := ParseTime(text, now); !ok || now.Sub(got) != ago {
				t.Errorf("%q: got %s and %t, want %s ago", text, got, ok, ago)
			}
		}
	}
	for _, text := range []string{"", "d", "-1d", "1d-5h", "1.5d", "99999d", "-5m", "yesterday"} {
		if got, ok := ParseTime(text, now); ok {
			t.Errorf("%q: got %s, want a refusal", text, got)
		}
	}
}
