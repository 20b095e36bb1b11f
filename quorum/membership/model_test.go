package membership

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
)

var modelRequests = flag.Int("requests", 0,
	"number of add, replace and remove requests in a run of the model (default: 2 up to 3 voters, then 1)")

// The properties that the model checks.
var (
	errTwoVoters     = errors.New("a step changes more than one voter")
	errInFlight      = errors.New("a step starts before the previous one is committed")
	errStall         = errors.New("a step leaves no healthy majority")
	errNeedsMore     = errors.New("replacing a failed voter raises the majority")
	errWrongRemoval  = errors.New("a step removes the leader or a target")
	errUnrecoverable = errors.New("new disks for the failed nodes do not complete the changes")
)

// world is one state of the model. A member is running if it is Healthy.
type world struct {
	// latest differs from committed while a configuration entry is in flight. A new leader may keep or lose that entry.
	committed, latest State
	inFlight          bool
	// requests is the number of requests left. disks is the number of directories created so far.
	requests int
	disks    byte
}

// model explores every order of steps, commits, crashes, restarts, elections and requests. Any number of nodes may be
// down at once. Elections are abstract: any running voter of a configuration with a majority can win.
type model struct {
	next func(State) Step
	// exclusive plants a fault: a request is refused while another node id is changing.
	exclusive bool
	// recoverable holds the keys of the worlds that have passed checkRecovery.
	recoverable map[string]bool
}

// key is equal for worlds that differ only in the names of nodes and directories.
func (w world) key() string {
	var nodes [16][]byte
	for side, s := range []State{w.committed, w.latest} {
		for _, m := range s.Members {
			code := byte(side)<<2 | byte(m.Role+1)
			for _, set := range []bool{m.Leaving, m.Leader, m.Healthy, m.Ready} {
				if code <<= 1; set {
					code |= 1
				}
			}
			nodes[m.NodeID] = append(nodes[m.NodeID], code)
		}
	}
	slices.SortFunc(nodes[:], slices.Compare)
	key := append(make([]byte, 0, 64), byte(w.requests))
	for _, codes := range nodes {
		key = append(append(key, codes...), 0)
	}
	return string(key)
}

func (w world) String() string {
	return "committed " + format(w.committed) + ", latest " + format(w.latest)
}

// edit changes the members of both configurations.
func (w world) edit(change func(*Member)) world {
	for _, s := range []*State{&w.committed, &w.latest} {
		s.Members = slices.Clone(s.Members)
		for i := range s.Members {
			change(&s.Members[i])
		}
	}
	return w
}

func (w world) set(id ID, healthy, ready bool) world {
	return w.edit(func(m *Member) {
		if m.ID == id {
			m.Healthy, m.Ready, m.Leader = healthy, ready, m.Leader && healthy
		}
	})
}

func (w world) elect(id ID) world { return w.edit(func(m *Member) { m.Leader = m.ID == id }) }

func (w world) commit(s State) world {
	w.committed, w.latest, w.inFlight = s, s, false
	return w
}

func (w world) withTarget(id ID) world {
	w.committed, w.latest = w.committed.WithTarget(id), w.latest.WithTarget(id)
	return w
}

func (w world) withNewDisk(nodeID int32) world {
	w.disks++
	id := ID{NodeID: nodeID}
	id.Directory[0] = w.disks
	return w.withTarget(id).set(id, true, true)
}

func (w world) hasLeader() bool { return w.latest.Count(func(m Member) bool { return m.Leader }) > 0 }

// hasMajority does not use State.Margin, which is under test.
func hasMajority(s State) bool {
	up := s.Count(func(m Member) bool { return m.Role == Voter && m.Healthy })
	return up > s.Count(func(m Member) bool { return m.Role == Voter && !m.Healthy })
}

// faults returns the worlds after one crash, restart, change of readiness or election.
func (w world) faults() []world {
	var out []world
	for _, m := range w.committed.Members {
		out = append(out, w.set(m.ID, !m.Healthy, !m.Healthy))
		if m.Role == Learner && m.Healthy {
			out = append(out, w.set(m.ID, true, !m.Ready))
		}
	}
	if w.hasLeader() {
		return out
	}
	for _, s := range []State{w.committed, w.latest} {
		for _, m := range s.Members {
			if m.healthyVoter() && hasMajority(s) {
				out = append(out, w.commit(s).elect(m.ID))
			}
		}
	}
	return out
}

// requested returns the worlds after one request. With an entry in flight, that entry was decided on the old targets.
func (w world) requested() []world {
	if w.requests == 0 || !w.hasLeader() || !hasMajority(w.committed) {
		return nil
	}
	w.requests--
	out := []world{w.withNewDisk(int32(w.disks))}
	for _, m := range w.committed.Members {
		if m.Leaving {
			out = append(out, w.withTarget(m.ID).set(m.ID, m.Healthy, m.Ready))
		}
		if w.committed.CheckRemoval(m.NodeID, true) == nil {
			out = append(out, w.withTarget(ID{NodeID: m.NodeID}))
		}
		out = append(out, w.withNewDisk(m.NodeID))
	}
	return out
}

// stepped returns the worlds after one step of the leader, which may not have noticed yet that it has lost its
// majority. It tries every member in first place, because the order of the members breaks ties.
func (mo *model) stepped(w world) ([]world, error) {
	switch {
	case w.hasLeader() && w.inFlight && mo.next(State{Members: w.committed.Members, Uncommitted: true}).Action != Wait:
		return nil, errInFlight
	case !w.hasLeader(), w.inFlight && !hasMajority(w.latest):
		return nil, nil
	case w.inFlight:
		return []world{w.commit(w.latest)}, nil
	}
	var out []world
	var tried []Step
	for i := range w.latest.Members {
		step := mo.next(State{Members: slices.Concat(w.latest.Members[i:], w.latest.Members[:i])})
		if step.Action == Wait {
			break
		}
		if slices.Contains(tried, step) {
			continue
		}
		if err := checkStep(w.latest, step); err != nil {
			return nil, fmt.Errorf("%w: %s node %d", err, step.Action, step.Member.NodeID)
		}
		next := w
		if next.latest, next.inFlight = w.latest.after(step), true; step.Action == Transfer {
			next = next.commit(next.latest)
		}
		out, tried = append(out, next), append(tried, step)
	}
	return out, nil
}

func checkStep(before State, step Step) error {
	after := before.after(step)
	votesOnlyIn := func(a, b State) int {
		return a.Count(func(m Member) bool {
			return m.Role == Voter && b.Count(func(o Member) bool { return o.ID == m.ID && o.Role == Voter }) == 0
		})
	}
	subject, _ := before.Find(func(m Member) bool { return m.ID == step.Member })
	_, replacesFailed := before.Find(func(m Member) bool { return m.NodeID == subject.NodeID && m.Role == Voter && !m.Healthy })
	switch {
	case votesOnlyIn(before, after)+votesOnlyIn(after, before) > 1:
		return errTwoVoters
	case !hasMajority(after):
		return errStall
	case replacesFailed && after.majority() > before.majority():
		return errNeedsMore
	case step.Action == Remove && (subject.Leader || !subject.Leaving):
		return errWrongRemoval
	}
	return nil
}

// checkRecovery assumes that the nodes that are down never return. An operator gives each of them a new disk, and the
// steps must then reach the targets.
func (mo *model) checkRecovery(w world) error {
	const stepsMax = 100
	w.requests = 0
	var path []string
	for range stepsMax {
		for _, m := range w.latest.Members {
			busy := w.latest.Count(func(o Member) bool { return o.NodeID != m.NodeID && o.changing() }) > 0
			if !m.Healthy && !m.Leaving && (!mo.exclusive || !busy) {
				w = w.withNewDisk(m.NodeID)
			}
		}
		w = w.edit(func(m *Member) { m.Ready = m.Healthy })
		key := w.key()
		if mo.recoverable[key] || w.latest.Done() {
			for _, passed := range path {
				mo.recoverable[passed] = true
			}
			return nil
		}
		path, w = append(path, key), w.commit(w.latest.after(mo.next(w.latest)))
	}
	return fmt.Errorf("%w: stuck at %s", errUnrecoverable, format(w.latest))
}

// explore visits every world that is reachable from a healthy quorum, and returns their number.
func (mo *model) explore(voters, requests int) (int, error) {
	mo.recoverable = map[string]bool{}
	start := world{requests: requests}
	for id := range int32(voters) {
		start = start.withNewDisk(id)
	}
	todo, seen := []world{start.edit(func(m *Member) { m.Role = Voter })}, map[string]bool{}
	for len(todo) > 0 {
		w := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		stepped, err := mo.stepped(w)
		// Any other world with a majority becomes such a world by an election or a commit.
		if err == nil && w.hasLeader() && !w.inFlight && hasMajority(w.latest) {
			err = mo.checkRecovery(w)
		}
		if err != nil {
			return 0, fmt.Errorf("%s: %w", w, err)
		}
		for _, next := range slices.Concat(stepped, w.faults(), w.requested()) {
			if key := next.key(); !seen[key] {
				seen[key], todo = true, append(todo, next)
			}
		}
	}
	return len(seen), nil
}

func TestEveryReachableStateIsSafeAndRecoverable(t *testing.T) {
	for voters := 1; voters <= 7; voters++ {
		requests := *modelRequests
		if requests == 0 {
			requests = max(2-voters/4, 1)
		}
		states, err := (&model{next: Next}).explore(voters, requests)
		if err != nil {
			t.Fatalf("%d voters: %v", voters, err)
		}
		t.Logf("%d voters, %d requests: %d states", voters, requests, states)
	}
}

func TestTheModelFindsPlantedFaults(t *testing.T) {
	swapped := slices.Clone(rules)
	swapped[1], swapped[2] = swapped[2], swapped[1]
	anyStep := func(State, Step) bool { return true }
	for name, c := range map[string]struct {
		model  model
		voters int
		want   error
	}{
		"promote before removing a failed voter": {model{next: func(s State) Step {
			return choose(s, swapped, State.keepsMajority)
		}}, 3, errNeedsMore},
		"no check of the majority": {model{next: func(s State) Step { return choose(s, rules, anyStep) }}, 3, errStall},
		"no wait for the commit": {model{next: func(s State) Step {
			return Next(State{Members: s.Members})
		}}, 3, errInFlight},
		"one change at a time": {model{next: Next, exclusive: true}, 2, errUnrecoverable},
	} {
		if _, err := c.model.explore(c.voters, 1); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// format writes a member as its node id, the first letter of its role, and flags: * leader, - leaving, ! failed.
func format(s State) string {
	var words []string
	for _, m := range s.Members {
		word := fmt.Sprintf("%d%c", m.NodeID, "jlv"[m.Role])
		for i, set := range []bool{m.Leader, m.Leaving, !m.Healthy} {
			if set {
				word += "*-!"[i : i+1]
			}
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}
