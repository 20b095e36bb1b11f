package bootstrap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// Recovery holds the inputs of Recover.
type Recovery struct {
	// Lost holds the ids of old members that do not respond, and that the operator knows to be lost.
	Lost []int32
	// Copies holds the data directories that the operator has named.
	Copies []Copy
	// Controllers lists extra addresses at which old members may be running.
	Controllers []string
	// AskBroker checks whether brokers still reach the old quorum. If it is nil, that check is skipped.
	AskBroker AskBroker
	// DryRun computes the report without changing any node.
	DryRun bool
}

// Copy is a witness together with access to its metadata.
type Copy struct {
	recovery.Witness
	// Load returns the image that has the given next metadata offset.
	Load func(ctx context.Context, next int64) (*fsm.Image, error)
}

// Recovered is the result of Recover. In a dry run only Report and Warnings are set.
type Recovered struct {
	Result
	Report *recovery.Report
}

// Recover creates a quorum from the best surviving copy of the metadata, after the old quorum has lost its majority.
// The voters may be empty nodes and surviving members. Options.ClusterID, if set, selects the witnesses.
//
// It returns a refusal if the old quorum may still work. After any other error, calling it again resumes.
func Recover(ctx context.Context, voters []Voter, r Recovery, opts Options) (Recovered, error) {
	if err := CheckVoters(voters); err != nil {
		return Recovered{}, err
	}
	f := &recoverFlow{flow: newFlow(voters, opts), Recovery: r, began: time.Now()}
	defer f.close()
	f.addAddresses(append(addressesOf(f.voters), r.Controllers...)...)
	err := f.run(ctx)
	return Recovered{Result: f.result, Report: f.report}, err
}

// recoverFlow is one run of Recover.
type recoverFlow struct {
	*flow
	Recovery
	began time.Time
	// rolledBack is set once the node rolledBackLeader has reported that the quorum's disks were rolled back.
	rolledBack       bool
	rolledBackLeader int32
	// rolledBackEnd is the end of that leader's log.
	rolledBackEnd recovery.Position
	// lostBrokers holds the brokers that have changes which that log lacks. rolledBackBrokers holds the other brokers
	// that have reported to the leader.
	lostBrokers, rolledBackBrokers []int32
	// choice, image and report describe the chosen copy.
	choice *recovery.Choice
	image  *fsm.Image
	report *recovery.Report
}

func (f *recoverFlow) run(ctx context.Context) error {
	if err := f.fetchStatuses(ctx); err != nil {
		return err
	}
	if resumed, err := f.resume(ctx); resumed || err != nil {
		return err
	}
	if err := f.decide(ctx); err != nil {
		return err
	}
	if err := f.makePlan(ctx); err != nil || f.DryRun {
		return err
	}
	if err := f.describe(); err != nil {
		return err
	}
	report, err := json.MarshalIndent(f.report, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the report: %w", err)
	}
	if err := f.stageAll(ctx); err != nil {
		return err
	}
	if err = f.prepareRecovery(ctx, append(report, '\n')); err == nil {
		err = f.checkAgain(ctx)
	}
	if refused, ok := exit.AsRefused(err); ok {
		if err := f.abandonAll(ctx); err != nil {
			refused.Fix = fmt.Sprintf(
				"run the command with --abandon, because the prepared recovery could not be removed: %v", err)
		}
	}
	if err != nil {
		return err
	}
	return f.commitRecovery(ctx)
}

// unreachableWait is how long a member must stay unreachable before it can count as lost. It outlasts a reboot of a
// switch or a long pause.
const unreachableWait = 30 * time.Second

// decide chooses the copy, and checks that the old quorum cannot work.
func (f *recoverFlow) decide(ctx context.Context) error {
	for {
		waited := time.Since(f.began) >= unreachableWait
		s, err := f.collect(ctx)
		if err != nil {
			return err
		}
		unreachable, err := f.checkMajorityLost(ctx, s)
		if err != nil || len(unreachable) == 0 || waited || f.DryRun {
			if err == nil && len(s.elsewhere) > 0 {
				f.result.Warnings = append(f.result.Warnings, fmt.Sprintf("these brokers have not connected to any of the new voters: %s; "+
					"if controller.quorum.bootstrap.servers lacks the new addresses, add them and restart the brokers after the recovery", recovery.JoinIDs(s.elsewhere)))
			}
			return err
		}
		f.opts.Progress(fmt.Sprintf("waiting up to %s for the unreachable nodes %s",
			unreachableWait, recovery.JoinIDs(unreachable)))
		if !sleep.For(ctx, unreachableWait-time.Since(f.began)) {
			return ctx.Err()
		}
	}
}

// checkMajorityLost completes the evidence of a survey and checks it.
// It returns the members that did not respond at all.
func (f *recoverFlow) checkMajorityLost(ctx context.Context, s *survey) (unreachable []int32, err error) {
	s.Lineage, s.Members, s.Lost = f.choice.Source.Lineage, f.choice.Members(f.image), f.Lost
	if err := s.CheckSurvivors(); err != nil {
		return nil, err
	}
	if s.Sighting, err = f.askBrokers(ctx, f.image, f.AskBroker); err != nil {
		return nil, err
	}
	return recovery.CheckRecovery(s.Evidence)
}

// makePlan builds the new lineage's first image. It never reuses a plan that is only prepared, because more witnesses
// may be available by now.
func (f *recoverFlow) makePlan(ctx context.Context) error {
	r := Restoration{Image: f.image, Replace: true}
	known, err := r.check("")
	if err != nil {
		return err
	}
	f.restore = &restoreState{Restoration: r, known: known, inPlace: true}
	for _, v := range f.voters {
		held := f.status[v.NodeID].GetPlan()
		if held != nil && !f.formatted(v) && describeVoters(held) != f.describeWanted() {
			if err := f.checkUncommitted(ctx, held, true); err != nil {
				return err
			}
		}
	}
	f.plan, err = f.newPlan()
	return err
}

// checkAgain repeats the checks right before the commit. The surviving voters have stopped Raft, so their logs are
// final now.
func (f *recoverFlow) checkAgain(ctx context.Context) error {
	s, err := f.survey(ctx)
	if err != nil {
		return err
	}
	if _, err := f.checkMajorityLost(ctx, s); err != nil {
		return err
	}
	later, err := recovery.Choose(s.witnesses())
	if err == nil && f.choice.Misses(later) {
		return exit.Refused("nothing was changed; repeat the command",
			"newer metadata appeared during the recovery, up to offset %d", max(later.Known, later.End.Next)-1)
	}
	if err != nil && !errors.Is(err, recovery.ErrNoCopy) { // the copy is staged, so its source is no longer needed
		return exit.Refused("nothing was changed; repeat the command", "%v", err)
	}
	return nil
}
