package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
)

// runningMove is a row of the overview's running moves.
type runningMove struct {
	past.Move
	// Copied is for example "41% of 2.0 GiB". It and Reason are empty if they are unknown.
	Copied string `json:"copied"`
	Reason string `json:"reason"`
}

// runningMoves returns the first running moves. Only the present has their progress.
func (c *Console) runningMoves(r *request) []runningMove {
	rows, moves := []runningMove{}, r.moment.Summary().Moves(overviewMoves)
	if len(moves) == 0 {
		return rows
	}
	copied := measureMoves(r, c.cluster, moves)
	for _, m := range moves {
		row := runningMove{Move: m, Copied: copied[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}]}
		for _, e := range r.moment.Changes(past.Query{Subject: past.Partition(m.Topic, m.Partition), UntilGap: true}).Events {
			if slices.ContainsFunc(e.Detail.GetChanges(), inspect.StartsMove) {
				row.Reason = e.Cause
				break
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// measureMoves omits the sizes that it cannot read. The verdict of the page already names a broker that does not respond.
func measureMoves(r *request, cluster *inspect.Cluster, shown []past.Move) map[inspect.PartitionID]string {
	facts := explain.Facts{Image: r.Image}
	return fetch(r, "moves", measureAge(len(shown)), func(ctx context.Context) (map[inspect.PartitionID]string, error) {
		moves := slices.DeleteFunc(inspect.MovesOf(facts), func(m inspect.Move) bool {
			return !slices.ContainsFunc(shown, func(s past.Move) bool { return s.Topic == m.Topic && s.Partition == m.Partition })
		})
		cluster.MeasureMoves(ctx, facts, moves)
		copied := map[inspect.PartitionID]string{}
		for _, m := range moves {
			if share, total := m.Progress(); total != "" {
				copied[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}] = fmt.Sprintf("%s of %s", share, total)
			}
		}
		return copied, nil
	})().Value
}
