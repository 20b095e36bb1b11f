package restore

import (
	"fmt"
	"os"
	"runtime/debug"

	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// A restore holds two images in memory: the snapshot's and the restored one. For large snapshots the garbage collector
// runs more often, because peak memory matters more than speed.
const (
	largeSnapshotBytes = 32 << 20
	largeSnapshotGC    = 20 // percent
)

// load reads a snapshot and validates its format, checksums, digest and invariants.
func (r *restoring) load(path string) (*fsm.Image, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, exit.Failed("pass a file written by `skiff snapshot save`; nothing was changed", "%v", err)
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > largeSnapshotBytes {
		debug.SetGCPercent(largeSnapshotGC)
	}
	progress := output.ProgressOf(r.stderr)
	defer progress.Clear()
	img, err := fsm.ReadSnapshotUnchecked(readWithProgress(f, progress))
	if err != nil {
		return nil, badSnapshot(path, err)
	}
	return r.repair(path, img)
}

// repair returns a valid image unchanged. To an invalid one it applies only the --repair rules, because rules lose
// data.
func (r *restoring) repair(path string, img *fsm.Image) (*fsm.Image, error) {
	broken := fsm.Check(img)
	if broken == nil {
		return img, nil
	}
	plan := fsm.PlanRepair(img)
	if len(r.repairs) == 0 {
		return nil, r.suggestRepairs(path, broken, plan)
	}
	rules := make([]fsm.RepairRule, len(r.repairs))
	for i, name := range r.repairs {
		rules[i] = fsm.RepairRule(name)
		if rules[i].Text() == "" {
			return nil, exit.Usage("run the command without --repair to list the rules that this snapshot needs",
				"unknown repair rule %q", name)
		}
	}
	repaired, err := fsm.Repair(img, rules...)
	if err != nil {
		r.list(plan)
		return nil, exit.Failed("pass --repair for every rule listed above", "%s: %v; nothing was changed", path, err)
	}
	for _, s := range plan.Steps {
		r.note(fmt.Sprintf("repaired with %s: %d objects: %s", s.Rule, s.Count, s.Rule.Text()))
	}
	return repaired, nil
}

// suggestRepairs prints the rules that would repair the snapshot, and returns the error for the unrepaired file.
func (r *restoring) suggestRepairs(path string, broken error, plan *fsm.RepairPlan) error {
	r.list(plan)
	cause := fmt.Sprintf("%s breaks an invariant: %v; nothing was changed", path, broken)
	if plan.Left != nil {
		return exit.Failed("use another snapshot", "%s; no rule can repair %v", cause, plan.Left)
	}
	flags := ""
	for _, s := range plan.Steps {
		flags += " --repair " + string(s.Rule)
	}
	return exit.Failed("use another snapshot, or accept the losses listed above and repeat the command with"+flags,
		"%s", cause)
}

// list prints the required repair rules, with example violations.
func (r *restoring) list(plan *fsm.RepairPlan) {
	for _, s := range plan.Steps {
		r.note(fmt.Sprintf("rule %s would change %d objects: %s", s.Rule, s.Count, s.Rule.Text()))
		for _, v := range s.Violations {
			r.note("  " + v.Error())
		}
	}
}

// readWitnesses reads the offsets and epochs of each --witness.
func (r *restoring) readWitnesses() ([]recovery.Witness, error) {
	var list []recovery.Witness
	for _, path := range r.witnesses {
		w, err := readWitness(path, path, false)
		if err != nil {
			return nil, exit.Failed(omitWitnessFix, "witness %s: %v", path, err)
		}
		r.note(fmt.Sprintf("witness %s: %s, controller epoch %d",
			path, position(w.Lineage, w.Reached.Next-1), w.Reached.Epoch))
		list = append(list, w.Witness)
	}
	return list, nil
}
