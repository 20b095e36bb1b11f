package moves

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

const movedTopic = "moved"

// plannedMove is one partition of a plan, as `skiff reassign plan -o json` prints it.
type plannedMove struct {
	Topic     string
	Partition int
	From, To  []int32
}

// reassignment moves all partitions of a topic while one target broker is frozen and then killed. It cancels half of
// the moves. The others must complete when the broker returns.
func reassignment(t *testing.T, m *moves) {
	s := &stuck{moves: m, destination: fmt.Sprint("b", m.size.brokers), before: m.place()}
	m.create(t, movedTopic, m.size.moved, 0, s.before,
		map[string]string{"min.insync.replicas": fmt.Sprint(m.size.movedReplicas - 1)})
	work := harness.StartLoad(t, m.BootstrapServers(), movedTopic, m.size.moved, m.size.perSecond)
	s.plan(t)
	s.offsetBefore = m.seen.image.Load().AppliedOffset()
	s.begin(t)
	s.kill(t)
	work.AwaitProgress(t)
	s.list(t)
	s.explained(t)
	s.cancel(t)
	work.AwaitProgress(t)
	s.restart(t)
	work.AwaitProgress(t)
	m.report.note("%s", work.End(t, m.BootstrapServers()))
	m.checkHistory(t, movedTopic)
}

// place returns the initial assignment. It uses the brokers that will be emptied, and rotates the preferred leader.
func (m *moves) place() [][]int32 {
	on := slices.Clone(m.size.leave)
	for id := int32(1); len(on) < m.size.movedReplicas; id++ {
		if !slices.Contains(on, id) {
			on = append(on, id)
		}
	}
	placed := make([][]int32, m.size.moved)
	for i := range placed {
		turn := (i + 1) % len(on) // the moves of odd partitions complete, so a leaving broker must lead them
		placed[i] = slices.Concat(on[turn:], on[:turn])
	}
	return placed
}

// stuck is a reassignment that waits for a dead target broker.
type stuck struct {
	*moves
	destination string
	before      [][]int32
	target      map[int][]int32
	file        string
	// offsetBefore and offsetStuck are metadata offsets before the reassignment, and while it is stuck.
	offsetBefore, offsetStuck int64
}

// plan lets the tool plan the moves.
func (s *stuck) plan(t *testing.T) {
	args := []string{"reassign", "plan", "--topic", movedTopic, "-o", "json"}
	for _, id := range s.size.leave {
		args = append(args, "--exclude-broker", fmt.Sprint(id))
	}
	plan := s.skiff(t, args...)
	var list []plannedMove
	if err := json.Unmarshal([]byte(plan), &list); err != nil {
		t.Fatalf("%v:\n%s", err, plan)
	}
	s.target = map[int][]int32{}
	racks := map[int32]string{}
	for b := range s.seen.image.Load().Brokers() {
		racks[b.ID] = b.Rack
	}
	for _, p := range list {
		s.target[p.Partition] = p.To
		if slices.ContainsFunc(p.To, func(id int32) bool { return slices.Contains(s.size.leave, id) }) ||
			!distinct(p.To, racks) {
			t.Errorf("partition %d is planned on %v; want different racks and no broker of %v", p.Partition, p.To, s.size.leave)
		}
	}
	if len(s.target) != s.size.moved {
		t.Fatalf("%d partitions are planned to move, want %d", len(s.target), s.size.moved)
	}
	s.file = filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(s.file, []byte(plan), 0o600); err != nil {
		t.Fatal(err)
	}
}

// distinct reports whether brokers are all in different racks.
func distinct(brokers []int32, racks map[int32]string) bool {
	seen := map[string]bool{}
	for _, id := range brokers {
		if seen[racks[id]] {
			return false
		}
		seen[racks[id]] = true
	}
	return true
}

// begin freezes one target broker, applies the plan, and waits until all other new replicas are in sync.
func (s *stuck) begin(t *testing.T) {
	s.Pause(s.destination)
	began := time.Now()
	s.skiff(t, "reassign", "apply", s.file)
	dead := brokerID(t, s.moves, s.destination)
	s.seen.await(t, "every move waits for "+s.destination+" alone", func(img *fsm.Image) error {
		return s.each(img, func(i int, p fsm.Partition) error {
			missing := slices.DeleteFunc(slices.Clone(p.Adding), func(id int32) bool { return slices.Contains(p.ISR, id) })
			if !slices.Equal(missing, []int32{dead}) {
				return fmt.Errorf("it waits for %v", missing)
			}
			return nil
		})
	})
	s.report.note("%d partitions move, and wait only for %s after %s", s.size.moved, s.destination, since(began))
}

// each inspects every partition.
func (s *stuck) each(img *fsm.Image, check func(int, fsm.Partition) error) error {
	partitions, err := partitionsOf(img, movedTopic)
	if err != nil {
		return err
	}
	for i, p := range partitions {
		if err := check(i, p); err != nil {
			return fmt.Errorf("%s is %v: %w", nameOf(movedTopic, i), p, err)
		}
	}
	return nil
}

// kill kills the target broker and waits until the controller has noticed.
func (s *stuck) kill(t *testing.T) {
	dead := brokerID(t, s.moves, s.destination)
	s.Kill(s.destination)
	s.seen.await(t, s.destination+" is fenced", func(img *fsm.Image) error {
		if b, _ := img.Broker(dead); !b.Fenced {
			return fmt.Errorf("%s lives", s.destination)
		}
		return nil
	})
	s.offsetStuck = s.seen.image.Load().AppliedOffset()
	s.led(t)
}

// led checks that every partition has a live leader.
func (s *stuck) led(t *testing.T) {
	t.Helper()
	img := s.seen.image.Load()
	if err := s.each(img, func(_ int, p fsm.Partition) error {
		if b, ok := img.Broker(p.Leader); !ok || !b.Active() {
			return fmt.Errorf("its leader is not running")
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
}

// list checks that `skiff reassign list` names the blocker of each move.
func (s *stuck) list(t *testing.T) {
	s.awaitQuorum(t)
	var list []struct {
		Topic     string
		Partition int
		Waits     []string `json:"waits_for"`
	}
	output := s.skiff(t, "reassign", "list", "-o", "json")
	if err := json.Unmarshal([]byte(output), &list); err != nil {
		t.Fatalf("%v:\n%s", err, output)
	}
	if len(list) != s.size.moved {
		t.Errorf("%d moves are listed, want %d", len(list), s.size.moved)
	}
	dead := brokerID(t, s.moves, s.destination)
	for _, l := range list {
		if len(l.Waits) != 1 || !s.blames(l.Waits[0], dead) {
			t.Errorf("%s waits for %q", nameOf(l.Topic, l.Partition), l.Waits)
		}
	}
	s.report.note("skiff reassign list: %d moves, each waits for %q", len(list), list[0].Waits)
}

// blames reports whether a sentence names the missing replica and why its broker is down.
func (s *stuck) blames(sentence string, dead int32) bool {
	fenced := fmt.Sprintf("replica %d: broker %d was fenced at ", dead, dead)
	_, why, found := strings.Cut(sentence, fenced)
	_, why, told := strings.Cut(why, ": ")
	return found && told && why != "" && !strings.Contains(why, "no reason is recorded")
}

// explained checks the cause and the advice of `skiff explain`, and the states that --as-of shows.
func (s *stuck) explained(t *testing.T) {
	dead := brokerID(t, s.moves, s.destination)
	e := s.explain(t, "--as-of", fmt.Sprint(s.offsetBefore))
	if !strings.Contains(e.State, fmt.Sprintf("of replicas %v", s.before[0])) || contains(e.Because, "reassigned") {
		t.Errorf("before the reassignment: %+v", e)
	}
	for _, args := range [][]string{nil, {"--as-of", fmt.Sprint(s.offsetStuck)}} {
		e = s.explain(t, args...)
		if !contains(e.Because, "its replicas are being reassigned") ||
			!slices.ContainsFunc(e.Because, func(line string) bool { return s.blames(line, dead) }) {
			t.Errorf("%v: because %q", args, e.Because)
		}
		if !contains(e.Needs, fmt.Sprintf("broker %d must come back", dead)) ||
			!contains(e.Needs, "skiff reassign cancel "+nameOf(movedTopic, 0)) {
			t.Errorf("%v: needs %q", args, e.Needs)
		}
	}
	s.report.note("skiff explain %s: because %q, needs %q", e.Subject, e.Because, e.Needs)
}

// explain explains the first partition.
func (s *stuck) explain(t *testing.T, args ...string) explain.Explanation {
	t.Helper()
	// Ignore the exit code, because the output also shows whether the partition is healthy.
	output, _ := s.Skiff(append([]string{"explain", nameOf(movedTopic, 0), "-o", "json"}, args...)...)
	var list []explain.Explanation
	if err := json.Unmarshal([]byte(output), &list); err != nil || len(list) != 1 {
		t.Fatalf("%v: %s", err, output)
	}
	return list[0]
}

func contains(lines []string, words string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, words) })
}

// cancel cancels every second move and checks that those partitions have their old replicas.
func (s *stuck) cancel(t *testing.T) {
	args := []string{"reassign", "cancel"}
	for i := 0; i < s.size.moved; i += 2 {
		args = append(args, nameOf(movedTopic, i))
	}
	s.skiff(t, args...)
	s.seen.await(t, "half of the moves are cancelled", func(img *fsm.Image) error {
		return s.each(img, func(i int, p fsm.Partition) error {
			if moves := len(p.Adding) > 0; moves != (i%2 == 1) {
				return fmt.Errorf("moving: %v", moves)
			}
			if i%2 == 0 && (!sameSet(p.Replicas, s.before[i]) || len(p.ISR) != len(p.Replicas)) {
				return fmt.Errorf("it is not back on %v", s.before[i])
			}
			return nil
		})
	})
	s.led(t)
	s.awaitQuorum(t)
	if e := s.explain(t); contains(e.Because, "reassigned") || !contains(e.Story, "cancelled") {
		t.Errorf("after the cancellation: %+v", e)
	}
	s.report.note("%d moves are cancelled, their partitions are on their old replicas with full ISRs", (s.size.moved+1)/2)
}

// restart starts the target broker and waits until the remaining moves complete.
func (s *stuck) restart(t *testing.T) {
	began := time.Now()
	s.Restart(s.destination)
	s.seen.await(t, "the other half of the moves is complete", func(img *fsm.Image) error {
		if err := fullISRs(img, movedTopic); err != nil {
			return err
		}
		return s.each(img, func(i int, p fsm.Partition) error {
			want := s.target[i]
			if i%2 == 0 {
				want = s.before[i]
			}
			if !sameSet(p.Replicas, want) {
				return fmt.Errorf("it is not on %v", want)
			}
			return nil
		})
	})
	s.led(t)
	s.report.note("%d moves are complete %s after %s was started again", s.size.moved/2, since(began), s.destination)
}
