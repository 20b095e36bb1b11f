package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/cmd/inspect/explain"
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
}

// Moves returns the running reassignments at a moment; see [Cluster.ImageAt]. For the present it adds their sizes.
func (c *Cluster) Moves(ctx context.Context, moment string) (r Result[[]Move], _ error) {
	facts, err := c.FencingFacts(ctx, moment)
	if r.Warnings = facts.Warnings; err != nil {
		return r, err
	}
	if r.Value = MovesOf(facts.Value); moment == "" {
		r.Warnings = append(r.Warnings, c.MeasureMoves(ctx, facts.Value, r.Value)...)
	}
	return r, nil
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

// MeasureMoves asks the brokers for the sizes of moves from [MovesOf]. A size that it cannot read stays nil, with a warning.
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
	for _, l := range logs {
		switch {
		case !slices.Contains(m.Adding, l.Broker):
		case slices.Contains(m.ISR, l.Broker): // compaction can make a complete replica smaller than the leader
			copied += size
		case l.SizeBytes != nil:
			copied += min(*l.SizeBytes, size)
		}
	}
	m.CopiedBytes, m.TotalBytes = &copied, new(size*int64(len(m.Adding)))
}
