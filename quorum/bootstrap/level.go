package bootstrap

import (
	"cmp"
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// setLevel chooses the level of skiff.version for a new plan. A restore keeps the level of its image. Init uses
// Options.Level, or else the highest level that this build and every voter support.
func (f *flow) setLevel(plan *quorumv1.Plan) error {
	required := f.opts.Level
	if f.restore != nil {
		required = f.restore.Image.Level()
	}
	if fsm.CheckReadable(required) != nil {
		return exit.Refused("choose a supported level", "this build supports %s from %d to %d, not %d",
			fsm.FeatureVersion, fsm.FirstLevel, fsm.NewestLevel, required)
	}
	level := cmp.Or(required, fsm.NewestLevel)
	for _, v := range f.voters {
		newest := f.status[v.NodeID].GetNewestLevel()
		if least := max(fsm.FirstLevel, required); newest < least {
			return exit.Refused("upgrade that node first", "node %d at %s runs an older build: it supports %s up to %d, not %d",
				v.NodeID, v.Address, fsm.FeatureVersion, newest, least)
		}
		if newest < level {
			level = newest
			f.result.Warnings = append(f.result.Warnings,
				fmt.Sprintf("node %d runs an older build, so the cluster starts at %s %d", v.NodeID, fsm.FeatureVersion, level))
		}
	}
	plan.Level = level
	return nil
}

// hasWantedLevel reports whether a plan has the level that was requested, if one was.
func (f *flow) hasWantedLevel(plan *quorumv1.Plan) bool {
	return f.opts.Level == 0 || f.opts.Level == plan.GetLevel()
}
