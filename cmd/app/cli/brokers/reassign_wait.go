package brokers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
)

const (
	waitForMovesHelp = "wait until the moves are done, and show their progress; exit with 10 if --timeout (here unlimited by default) passes first"
	// The pause between two reads of the metadata doubles from movesPollMin to movesPollMax, because small moves end at
	// once.
	movesPollMin, movesPollMax = 250 * time.Millisecond, 2 * time.Second
	// movesRead is the time limit of one read.
	movesRead = 30 * time.Second
)

// moveTargets has the replicas that each partition must reach.
type moveTargets map[inspect.PartitionID][]int32

func targetsOf(moves []inspect.Move) moveTargets {
	targets := moveTargets{}
	for _, m := range moves {
		targets[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}] = slices.DeleteFunc(slices.Clone(m.Replicas),
			func(id int32) bool { return slices.Contains(m.Removing, id) })
	}
	return targets
}

// movesWait follows the moves of some partitions.
type movesWait struct {
	targets moveTargets
	// sizes has the last known bytes to copy of each partition, so that a finished move still counts.
	sizes map[inspect.PartitionID]int64
	task  output.Task
}

// awaitMoves waits until none of the partitions is moving. It retries failed reads, because moves outlive a failover.
func awaitMoves(s *session.Session, cmd *cobra.Command, targets moveTargets) error {
	limit := session.MaxTimeout
	if cmd.Flags().Changed("timeout") {
		limit = s.Timeout
	}
	s.Timeout = min(s.Timeout, movesRead)
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	c, err := s.OpenWithQuorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	progress := output.ProgressOf(cmd.ErrOrStderr())
	defer progress.Clear()
	w := &movesWait{targets: targets, sizes: map[inspect.PartitionID]int64{}, task: output.Task{Name: "moving"}}
	for pause := movesPollMin; ; pause = min(2*pause, movesPollMax) {
		img, err := w.read(ctx, c)
		if img != nil {
			if err := targets.check(img); err != nil {
				return err
			}
			fmt.Fprintln(progress, "all moves are done")
			return nil
		}
		if err != nil && (ctx.Err() == nil || w.task.Detail == "") {
			w.task.Detail = err.Error()
		}
		progress.Update(w.task)
		if !sleep.For(ctx, pause) {
			return &exit.Error{
				Code: exit.CodeUnhealthy, Cause: fmt.Sprintf("the moves are not done after %s, and continue in the background: %s",
					limit, w.task.Detail),
				Fix: "`skiff reassign list` shows what each one is waiting for",
			}
		}
	}
}

// read updates the task. Once no partition is moving, it returns the metadata that proves it.
func (w *movesWait) read(ctx context.Context, c *inspect.Cluster) (*fsm.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, movesRead)
	defer cancel()
	facts, err := c.FencingFacts(ctx, "")
	if err != nil {
		return nil, err
	}
	moves := slices.DeleteFunc(inspect.MovesOf(facts.Value), func(m inspect.Move) bool {
		return w.targets[inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}] == nil
	})
	if len(moves) > 0 {
		w.update(moves, c.MeasureMoves(ctx, facts.Value, moves))
		return nil, nil
	}
	if len(facts.Warnings) > 0 && w.targets.check(facts.Value.Image) != nil { // stale metadata may precede the moves
		return nil, errors.New(facts.Warnings[0])
	}
	return facts.Value.Image, nil
}

// update counts bytes, or partitions as long as no size is known.
func (w *movesWait) update(moves []inspect.Move, warnings []string) {
	var left, total int64
	for _, m := range moves {
		id := inspect.PartitionID{Topic: m.Topic, Partition: m.Partition}
		if m.TotalBytes != nil {
			w.sizes[id] = *m.TotalBytes
			left -= *m.CopiedBytes
		}
		left += w.sizes[id]
	}
	for _, size := range w.sizes {
		total += size
	}
	w.task.Done, w.task.Total, w.task.Unit = total-left, total, output.UnitBytes
	if total == 0 {
		w.task.Done, w.task.Total, w.task.Unit = int64(len(w.targets)-len(moves)), int64(len(w.targets)), "partitions"
	}
	w.task.Detail = fmt.Sprintf("%d of %d partitions are done", len(w.targets)-len(moves), len(w.targets))
	if m := moves[0]; len(m.Waits) > 0 {
		w.task.Detail += fmt.Sprintf("; %s waits for %s", session.PartitionText(m.Topic, m.Partition), m.Waits[0])
	}
	if len(warnings) > 0 {
		w.task.Detail += "; " + warnings[0]
	}
}

// check returns an error if a partition does not have its target replicas.
func (targets moveTargets) check(img *fsm.Image) error {
	var missed []string
	for id, target := range targets {
		var p fsm.Partition
		if t, ok := img.TopicByName(id.Topic); ok {
			p, _ = t.Partition(id.Partition)
		}
		if !slices.Equal(p.Replicas, target) {
			missed = append(missed, id.String())
		}
	}
	if len(missed) == 0 {
		return nil
	}
	first := slices.Min(missed)
	return exit.Failed(fmt.Sprintf("`skiff history %s` shows the cause", first),
		"%d of %d moves were cancelled or replaced, or their topic was deleted; the first is %s",
		len(missed), len(targets), first)
}
