package torture

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// previousLevel is the level of skiff.version at which a run with Options.PreviousLevelFor starts.
const previousLevel = fsm.NewestLevel - 1

// injectFaultsAtBothLevels raises the level under load, between two periods of faults. It checks what each has written.
func (r *run) injectFaultsAtBothLevels(ctx context.Context, schedule *Schedule) error {
	s := newSchemaChecker()
	defer func() {
		r.report.Levels = s.counts
		r.report.found(s.violations...)
	}()
	period := func(level int32, d time.Duration) error {
		if err := r.denyCertificate(ctx, level); err != nil {
			return err
		}
		if err := r.injectFaults(ctx, schedule, d); err != nil {
			return err
		}
		return r.readMetadata(ctx, s, level)
	}
	if err := period(previousLevel, r.options.PreviousLevelFor); err != nil {
		return err
	}
	if err := r.skiff(ctx, "feature", "upgrade", fmt.Sprintf("%s=%d", fsm.FeatureVersion, fsm.NewestLevel)); err != nil {
		return err
	}
	r.nemesis.log("raised the level to %d", fsm.NewestLevel)
	if err := period(fsm.NewestLevel, r.options.For); err != nil {
		return err
	}
	s.checkLog()
	s.checkCoverage()
	return nil
}

// denyCertificate asks for a record of the newest level. The rest of the workload may write the same fields at both
// levels, so it would pass even if the controller ignored the level.
func (r *run) denyCertificate(ctx context.Context, level int32) error {
	return await(ctx, "the controller decides a denial", func(context.Context) error {
		_, err := r.system.cluster.Skiff("pki", "deny", "User:CN=unused")
		if level == previousLevel && err != nil && strings.Contains(err.Error(), "skiff feature upgrade") {
			return nil
		}
		return err
	})
}

// skiff repeats a command until it succeeds.
func (r *run) skiff(ctx context.Context, args ...string) error {
	return await(ctx, "the command succeeds", func(context.Context) error {
		_, err := r.system.cluster.Skiff(args...)
		return err
	})
}

// readMetadata passes the Raft logs and all snapshots to s. It saves a snapshot first, because the nodes rarely take one.
// The brokers' metadata logs have the same bytes as the Raft log.
func (r *run) readMetadata(ctx context.Context, s *schemaChecker, level int32) error {
	dir := r.system.cluster.Dir()
	if err := r.skiff(ctx, "snapshot", "save", "--overwrite", filepath.Join(dir, fmt.Sprintf("level%d.snapshot", level))); err != nil {
		return err
	}
	for _, pattern := range []string{"*.snapshot", "c?/raft/snapshots/*[0-9]/state.bin", "b?/metadata/*.image"} {
		s.fail(pattern, s.checkSnapshots(os.DirFS(dir), pattern, level))
	}
	for _, n := range r.system.ofRole(localcluster.Quorum) {
		s.fail("the Raft log of "+n.Name, raftstore.ReadLog(filepath.Join(dir, n.Name), 0, func(e raftstore.LogEntry) error {
			s.entries = append(s.entries, e)
			return nil
		}))
	}
	return nil
}
