package inspect

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// Move is a partition with a running reassignment.
type Move struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Leader    int32    `json:"leader"`
	Replicas  []int32  `json:"replicas"`
	ISR       []int32  `json:"isr"`
	Adding    []int32  `json:"adding"`
	Removing  []int32  `json:"removing"`
	Waits     []string `json:"waits_for"`
	// TotalBytes is the size of the leader's log for each added replica, and CopiedBytes is the part that they have. Both
	// are nil if the leader's size is unknown. A replica on a broker that does not respond counts as empty.
	CopiedBytes *int64 `json:"copied_bytes"`
	TotalBytes  *int64 `json:"total_bytes"`
	// SecondsLeft is an estimate from the current rate. It is nil if the copy does not gain on its leader right now.
	SecondsLeft *int64 `json:"seconds_left"`
	// Reason says why the move was started. It is empty if the history no longer has that.
	Reason string `json:"reason"`
	// sizes has the bytes of each adding replica outside the ISR, if its broker has responded.
	sizes map[int32]int64
}

const (
	// moveSample is the time between the two measurements from which a rate is computed. A copy at the lowest possible
	// limit makes one step in it.
	moveSample = time.Second
	// moveEvents is the number of recent events that are searched for the reasons.
	moveEvents = 1000
)

// Moves returns the running reassignments at a moment; see [Cluster.ImageAt]. For the present it adds their sizes.
func (c *Cluster) Moves(ctx context.Context, moment string) (r Result[[]Move], _ error) {
	facts, err := c.FencingFacts(ctx, moment)
	if r.Warnings = facts.Warnings; err != nil {
		return r, err
	}
	if r.Value = MovesOf(facts.Value); len(r.Value) == 0 {
		return r, nil
	}
	if err := c.addReasons(ctx, facts.Value.Image, r.Value); err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("cannot read the reasons for the moves: ", err))
	}
	if moment == "" {
		r.Warnings = append(r.Warnings, c.timeMoves(ctx, facts.Value, r.Value)...)
	}
	return r, nil
}

// StartsMove reports whether a change from the history sets the adding or removing replicas of a partition. For a
// running move, the newest such change is its start.
func StartsMove(c *quorumv1.HistoryChange) bool { return c.GetCode() == history.CodeMoving }

func (c *Cluster) addReasons(ctx context.Context, img *fsm.Image, moves []Move) error {
	brokers := map[int32]bool{}
	for _, m := range moves {
		brokers[slices.Concat(m.Adding, m.Removing)[0]] = true
	}
	history, err := c.Events(ctx,
		UpTo(img, &quorumv1.HistoryRequest{BrokerIds: slices.Sorted(maps.Keys(brokers)), Newest: moveEvents}))
	reasons := map[string]string{}
	for _, event := range history.List {
		if event.GetChangesLeftOut() > 0 { // it may have started any move, so the older reasons may be wrong
			clear(reasons)
		}
		for _, change := range event.GetChanges() {
			if StartsMove(change) {
				reasons[change.GetSubject()] = explain.Reason(event)
			}
		}
	}
	for i, m := range moves {
		moves[i].Reason = reasons[PartitionID{m.Topic, m.Partition}.String()]
	}
	return err
}

// timeMoves is like MeasureMoves, but measures twice to estimate the time left. The configured limit would not tell
// that, because copies share it and wait for their turn.
func (c *Cluster) timeMoves(ctx context.Context, facts explain.Facts, moves []Move) (warnings []string) {
	begun := time.Now()
	warnings = c.MeasureMoves(ctx, facts, moves)
	if len(warnings) > 0 || !slices.ContainsFunc(moves, func(m Move) bool { return m.bytesLeft() > 0 }) ||
		!sleep.For(ctx, moveSample) {
		return warnings
	}
	before, elapsed := slices.Clone(moves), time.Since(begun)
	warnings = c.MeasureMoves(ctx, facts, moves)
	for i, m := range moves {
		if gained := before[i].bytesLeft() - m.bytesLeft(); gained > 0 {
			moves[i].SecondsLeft = new(int64(math.Ceil(elapsed.Seconds() * float64(m.bytesLeft()) / float64(gained))))
		}
	}
	noteTurns(before, moves)
	return warnings
}

// noteTurns compares two measurements, and says which copies run. A copy that has not grown waits for its turn if
// another one from its leader or to its broker has.
func noteTurns(before, moves []Move) {
	sends, receives := map[int32]bool{}, map[int32]bool{}
	describe := func(m Move, id int32, text string) {
		if at := slices.Index(m.Waits, explain.Copying(id, m.Leader)); at >= 0 {
			m.Waits[at] = fmt.Sprintf("replica %d: %s", id, text)
		}
	}
	for i, m := range moves {
		for id, size := range m.sizes {
			if size > before[i].sizes[id] {
				sends[m.Leader], receives[id] = true, true
				describe(m, id, fmt.Sprint("it is copying from leader ", m.Leader))
			}
		}
	}
	for _, m := range moves {
		for id := range m.sizes {
			if sends[m.Leader] || receives[id] {
				describe(m, id, "its turn comes after other copies")
			}
		}
	}
}

// bytesLeft returns what remains to be copied, or 0 if that is unknown.
func (m Move) bytesLeft() int64 {
	if m.TotalBytes == nil {
		return 0
	}
	return *m.TotalBytes - *m.CopiedBytes
}

// Progress returns the copied share and the size, such as "41%" and "2.0 GiB". Both are empty if there is no size.
func (m Move) Progress() (copied, total string) {
	if m.TotalBytes == nil || *m.TotalBytes == 0 {
		return "", ""
	}
	return fmt.Sprintf("%d%%", *m.CopiedBytes*100 / *m.TotalBytes), human.Bytes(*m.TotalBytes)
}

// MovesOf returns the running reassignments, without their sizes.
func MovesOf(facts explain.Facts) []Move {
	moves := []Move{}
	for topic := range facts.Image.Topics() {
		for i, p := range topic.Partitions() {
			if len(p.Adding)+len(p.Removing) > 0 {
				moves = append(moves, Move{
					Topic: topic.Name(), Partition: i, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR,
					Adding: append([]int32{}, p.Adding...), Removing: append([]int32{}, p.Removing...), Waits: explain.Waits(facts, p),
				})
			}
		}
	}
	return moves
}

// MeasureMoves asks the brokers for the sizes of moves from [MovesOf].
// A size that it cannot read stays nil, with a warning.
func (c *Cluster) MeasureMoves(ctx context.Context, facts explain.Facts, moves []Move) (warnings []string) {
	if len(moves) == 0 {
		return nil
	}
	topics := make([]Topic, len(moves))
	for i, m := range moves {
		t, _ := facts.Image.TopicByName(m.Topic)
		topics[i] = TopicOf(facts.Image, t, m.Partition)
	}
	warnings, err := c.MeasureSizes(ctx, facts.Image, topics)
	if err != nil {
		return append(warnings, fmt.Sprint("cannot read the sizes of the replicas: ", err))
	}
	for i := range moves {
		moves[i].setSizes(topics[i].Partitions[0].Logs)
	}
	return warnings
}

func (m *Move) setSizes(logs []ReplicaLog) {
	leader := slices.IndexFunc(logs, func(l ReplicaLog) bool { return l.Broker == m.Leader })
	if leader < 0 || logs[leader].SizeBytes == nil {
		return
	}
	size, copied := *logs[leader].SizeBytes, int64(0)
	m.sizes = map[int32]int64{}
	for _, l := range logs {
		switch {
		case !slices.Contains(m.Adding, l.Broker):
		case slices.Contains(m.ISR, l.Broker): // compaction can make a complete replica smaller than the leader
			copied += size
		case l.SizeBytes != nil:
			copied, m.sizes[l.Broker] = copied+min(*l.SizeBytes, size), *l.SizeBytes
		}
	}
	m.CopiedBytes, m.TotalBytes = &copied, new(size*int64(len(m.Adding)))
}
