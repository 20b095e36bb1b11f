package group

import (
	"context"
	"slices"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/shard"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// Progress is a copy of the committed offsets in one partition of the offsets topic.
type Progress struct {
	Groups []state.GroupProgress
	// Coordinated reports whether this broker still coordinates these groups. It does not block.
	Coordinated func() bool
}

// Progress copies the committed offsets of all groups that this broker coordinates. It omits a partition that is being
// loaded, or that moves to another broker meanwhile.
func (c *Coordinator) Progress(ctx context.Context) []Progress {
	var all []Progress
	for _, s := range c.shards.All() {
		// Records that a tool has written can put a group into a second partition. No request reaches that copy.
		groups := slices.DeleteFunc(progressOf(ctx, s), func(g state.GroupProgress) bool { return c.shards.Find(g.Group) != s })
		if len(groups) > 0 {
			all = append(all, Progress{Groups: groups, Coordinated: s.Serving})
		}
	}
	return all
}

// progressOf copies in several calls, so that the shard serves its clients in between.
func progressOf(ctx context.Context, s *shard.Shard) (groups []state.GroupProgress) {
	for req := new(state.Progress); s.Serving(); {
		result := s.Submit(ctx, machine.Call{Request: req}).(*state.ProgressResult)
		if result.ErrorCode != 0 {
			break
		}
		if groups = append(groups, result.Copied...); len(result.Rest) == 0 {
			return groups
		}
		req = &state.Progress{Groups: result.Rest}
	}
	return nil
}
