package sample

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestRateSkipsResetsAndGaps(t *testing.T) {
	counter := Series{{0, 100}, {10_000, 150}, {20_000, 5}, {30_000, 25}, {90_000, 625}, {110_000, 625}}
	if got, want := counter.Rate(), (Series{{10_000, 5}, {30_000, 2}, {110_000, 0}}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSamplerKeepsOneHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour+time.Second)
		defer cancel()
		var s Sampler
		start := time.Now()
		s.Add(start, map[string]float64{"deleted": 1})
		s.Run(ctx, func(context.Context) map[string]float64 {
			return map[string]float64{"seconds": time.Since(start).Seconds()}
		})
		got := s.Series("seconds")
		if last, _ := got.Last(); len(got) != pointsMax || last != 7200 || got.Since().Sub(start) != time.Hour+Interval {
			t.Errorf("got %d points since %s, the last with %v", len(got), got.Since().Sub(start), last)
		}
		if got := s.Series("deleted"); len(got) > 0 {
			t.Errorf("a series without new points is kept: %v", got)
		}
	})
}

func TestFullSamplerMakesRoomForWhatIsRead(t *testing.T) {
	var s Sampler
	now, values := time.Unix(1e9, 0), map[string]float64{}
	for i := range seriesMax {
		values[fmt.Sprint(i)] = 1
	}
	s.Add(now, values)
	for i := range seriesMax {
		s.Series(fmt.Sprint((i + 7) % seriesMax))
	}
	values["new"] = 1
	if s.Add(now.Add(Interval), values); s.Accepts("new") || len(s.Series("new")) > 0 {
		t.Error("a full sampler has accepted a new name")
	}
	s.Add(now.Add(2*Interval), values)
	if len(s.Series("new")) != 1 || s.Accepts("7") || len(s.series) != seriesMax {
		t.Errorf("the new series has the points %v, and there are %d series", s.Series("new"), len(s.series))
	}
}
