package replica

import (
	"fmt"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/fsm"
)

func TestALeaderThatLosesAllFollowersOffersTheLeadershipOnce(t *testing.T) {
	for name, c := range map[string]struct {
		// lastFetch is the second at which each follower stops. The leader is paused until firstCheck.
		lastFetch          map[int32]int
		minISR, firstCheck int
		idle, acksOne      bool
		want               []string
	}{
		"both are lost":           {lastFetch: map[int32]int{2: 0, 3: 0}, want: []string{"35: offer", "40: ISR of 1"}},
		"one is lost a bit later": {lastFetch: map[int32]int{2: 0, 3: 10}, want: []string{"40: offer", "45: ISR of 1"}},
		"the partition is idle":   {lastFetch: map[int32]int{2: 0, 3: 0}, idle: true, want: []string{"35: offer"}},
		"one is lost":             {lastFetch: map[int32]int{2: 0, 3: 99}, want: []string{"35: ISR of 2"}},
		"the only one is lost":    {lastFetch: map[int32]int{2: 0}, want: []string{"35: ISR of 1"}},
		"two are not enough":      {lastFetch: map[int32]int{2: 0, 3: 0}, minISR: 3, want: []string{"35: ISR of 1"}},
		"they lack acks=1":        {lastFetch: map[int32]int{2: 0, 3: 0}, acksOne: true, want: []string{"35: ISR of 1"}},
		"the leader was paused":   {lastFetch: map[int32]int{2: 99, 3: 99}, firstCheck: 60},
	} {
		l := ledBy1([]int32{1, 2, 3}[:1+len(c.lastFetch)]...)
		var got []string
		for second := c.firstCheck; second < 99 && !l.isr.pending(); second += 5 {
			v := at(second)
			v.minISR = c.minISR
			if proposal, ok := l.checkFollowers(v); proposal.offersLeadership {
				got = append(got, fmt.Sprintf("%d: offer", second))
				l.dropProposal(proposal)
			} else if ok {
				got = append(got, fmt.Sprintf("%d: ISR of %d", second, len(proposal.isr)))
			}
			for id, last := range c.lastFetch {
				if second <= last {
					mustFetch(t, l, fetchAt(id, l.end), v)
				}
			}
			if l.advance(v); !c.idle {
				l.end++
			}
			if c.acksOne {
				l.ackedAlone = l.end
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAnUnwritableFollowerJoinsOnlyAnISRThatNeedsIt(t *testing.T) {
	for _, c := range []struct {
		isr, unwritable []int32
		joins           bool
	}{
		{[]int32{1, 2}, nil, true},
		{[]int32{1, 2}, []int32{3}, false},
		{[]int32{1, 2}, []int32{1, 3}, true},
		{[]int32{1}, []int32{3}, true},
	} {
		l, v := ledBy1(c.isr...), at(1)
		v.minISR = 2
		v.directoryState = func(id int32, _ fsm.UUID) (bool, bool) { return true, !slices.Contains(c.unwritable, id) }
		mustFetch(t, l, fetchAt(3, l.end), v)
		if _, joins := l.maybeExpand(3, v); joins != c.joins {
			t.Errorf("%+v: broker 3 joins: %t", c, joins)
		}
	}
}
