package controller

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
)

// gap is a period without heartbeats of one broker, in milliseconds. A heartbeat arrives at both ends.
type gap struct {
	broker   int32
	from, to int
}

const forever = 1 << 30

// sessionCase runs a controller with the default timeouts for 20 s. It becomes active at 0 ms.
type sessionCase struct {
	brokers int
	gaps    []gap
	// first and later are the timeouts in the heartbeats at 0 ms and afterwards.
	first, later time.Duration
	// fenced is the expected time of each fencing.
	fenced map[int32]int
}

func (c sessionCase) run(t *testing.T) map[int32]int {
	w, fenced := sessionWorld(t, c.brokers), map[int32]int{}
	for ms, timeout := 0, c.first; ms < 20_000; ms, timeout = ms+100, c.later {
		w.env.Now = w.start.Add(time.Duration(ms) * time.Millisecond)
		silent := map[int32]bool{}
		for _, g := range c.gaps {
			silent[g.broker] = silent[g.broker] || g.from < ms && ms < g.to
		}
		for b := range w.img.Brokers() {
			if !silent[b.ID] {
				w.liveness.Touch(b.ID, b.Epoch, w.img.AppliedOffset(), w.env.Now)
				w.liveness.NoteTimeout(b.ID, b.Epoch, timeout)
			}
		}
		d := ExpireSessions(w.img, w.env)
		commit(w, d, nil)
		for _, id := range d.Reply {
			fenced[id] = ms
		}
	}
	return fenced
}

func sessionWorld(t *testing.T, brokers int) *world {
	w := newWorld(t)
	for i := range brokers {
		w.cmdBrokers(&datadriven.TestData{CmdArgs: []datadriven.CmdArg{{Key: fmt.Sprint(i + 1)}}})
	}
	w.liveness.sessionTimeout = DefaultSessionTimeout
	w.liveness.Reset(w.img, w.env.Now)
	return w
}

func TestWhenSilentBrokersAreFenced(t *testing.T) {
	const usual, longer = DefaultSessionTimeout, 12 * time.Second
	type at = map[int32]int
	dead := func(id int32, from int) gap { return gap{id, from, forever} }
	flapping := []gap{dead(1, 0)}
	for ms := 0; ms < 20_000; ms += 1500 {
		flapping = append(flapping, gap{2, ms, ms + 1500})
	}
	for name, c := range map[string]sessionCase{
		"one of three":               {3, []gap{dead(1, 0)}, usual, usual, at{1: 2100}},
		"one of two":                 {2, []gap{dead(1, 0)}, usual, usual, at{1: 2100}},
		"the only one":               {1, []gap{dead(1, 0)}, usual, usual, at{1: 9100}},
		"two of six":                 {6, []gap{dead(1, 0), dead(2, 0)}, usual, usual, at{1: 2100, 2: 2100}},
		"two of three":               {3, []gap{dead(1, 0), dead(2, 0)}, usual, usual, at{1: 9100, 2: 9100}},
		"all, at different times":    {3, []gap{dead(1, 0), dead(2, 500), dead(3, 2000)}, usual, usual, at{1: 11100, 2: 11100, 3: 11100}},
		"one beside a fenced one":    {3, []gap{dead(1, 0), dead(2, 5000)}, usual, usual, at{1: 2100, 2: 14100}},
		"two return one by one":      {3, []gap{{1, 0, 3100}, {2, 300, 6900}}, usual, usual, at{}},
		"one after two returned":     {3, []gap{{1, 0, 5000}, {2, 0, 5000}, dead(1, 6000)}, usual, usual, at{1: 8100}},
		"one beside a flapping one":  {3, flapping, usual, usual, at{1: 9100}},
		"with the controller":        {3, []gap{dead(1, -1), {2, -1, 700}}, usual, usual, at{1: 2100}},
		"with a longer lease":        {3, []gap{dead(1, 0)}, longer, usual, at{1: 12100}},
		"with an inherited lease":    {3, []gap{dead(1, -1)}, longer, usual, at{1: 12100}},
		"after adopting the timeout": {3, []gap{dead(1, 100)}, longer, usual, at{1: 2200}},
		"with a shorter timeout":     {3, []gap{dead(1, 0)}, time.Second, usual, at{1: 2100}},
		"without a timeout":          {3, []gap{dead(1, 0)}, 0, 0, at{1: 9100}},
	} {
		if got := c.run(t); !maps.Equal(got, c.fenced) {
			t.Errorf("%s: fenced at %v ms, want %v", name, got, c.fenced)
		}
	}
}

func TestAFrozenBrokerKeepsItsIDForTheLongTimeout(t *testing.T) {
	w := sessionWorld(t, 1)
	b, _ := w.img.Broker(1)
	alive := func(after time.Duration) bool { return w.liveness.Alive(1, b.Epoch, w.env.Now.Add(after)) }
	if !alive(LongSessionTimeout) || alive(LongSessionTimeout+1) {
		t.Error("the id is not free exactly after the long timeout")
	}
	w.liveness.Closed(1, b.Epoch, w.env.Now)
	if !alive(DefaultSessionTimeout) || alive(DefaultSessionTimeout+1) {
		t.Error("with a closed connection, the id is not free exactly after the session timeout")
	}
}
