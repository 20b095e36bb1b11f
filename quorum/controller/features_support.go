package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

const (
	// leaveOutAfter is how long a voter must be unreachable before an upgrade may ignore it. A node that is only
	// restarting returns sooner.
	leaveOutAfter = time.Minute
	// maxObstacles bounds the processes that one refusal names (I20).
	maxObstacles = 10
)

// Voter is a voter in Raft's latest configuration.
//
// That configuration may be uncommitted. Decisions can still rely on it, because their records follow it in the log.
type Voter struct {
	ID        int32
	Directory fsm.UUID
	// UnreachableSince is when connections to the voter began to fail. It is zero if they work.
	UnreachableSince time.Time
}

// OutdatedNodes names the registered processes that do not support a level. It returns "" if there are none, or if this
// build does not support the level either. Tools use it when the active controller is too old to name them.
func OutdatedNodes(img *fsm.Image, name string, level int32, without []int32) string {
	if unsupportedByBuild(name, level) != "" {
		return ""
	}
	return joinObstacles(new(Env).unsupported(img, name, level, without))
}

// obstacles explains why a feature cannot be set to a level, or returns "". It names every process that is in the way,
// so that the operator does not find them one at a time. The voters in without need not support the level.
func (e *Env) obstacles(img *fsm.Image, name string, level int32, without []int32) string {
	list := e.unsupported(img, name, level, without)
	if level > img.FinalizedLevel(name) {
		list = slices.Concat(list, e.unregistered(img, name, level, without), e.changingVoters(img), e.checkWithout(without))
	}
	return joinObstacles(list)
}

func joinObstacles(list []string) string {
	if n := len(list) - maxObstacles; n > 0 {
		list = append(list[:maxObstacles], fmt.Sprintf("and %d more", n))
	}
	return strings.Join(list, "; ")
}

// unsupported lists the registered processes that do not support the level.
//
// Fenced brokers count too, because they may return with their old build. checkFeatures covers the other direction: an
// old build that registers after the upgrade.
func (e *Env) unsupported(img *fsm.Image, name string, level int32, without []int32) (list []string) {
	for n := range img.Controllers() {
		if (e.Voters == nil || len(e.votersWithID(n.ID)) > 0) && !slices.Contains(without, n.ID) && !supports(n.Features, name, level) {
			list = append(list, fmt.Sprintf("quorum node %d runs %s (upgrade it%s)", n.ID, describeBuild(n.Features, name, level), e.orLeaveOut(n.ID)))
		}
	}
	for b := range img.Brokers() {
		if supports(b.Features, name, level) {
			continue
		}
		fix := "upgrade it"
		if b.Fenced {
			fix = fmt.Sprintf("it is fenced: upgrade and start it, or run `skiff broker unregister %d`", b.ID)
		}
		list = append(list, fmt.Sprintf("broker %d runs %s (%s)", b.ID, describeBuild(b.Features, name, level), fix))
	}
	return list
}

// describeBuild identifies a build by the levels that it supports, because registrations do not have its release.
func describeBuild(features []fsm.Feature, name string, level int32) string {
	if i := slices.IndexFunc(features, func(f fsm.Feature) bool { return f.Name == name }); i >= 0 {
		return fmt.Sprintf("a build that supports %s from %d to %d, not %d", name, features[i].Min, features[i].Max, level)
	}
	return "a build that does not support " + name
}

// unregistered lists the voters whose supported levels are unknown.
func (e *Env) unregistered(img *fsm.Image, name string, level int32, without []int32) (list []string) {
	for _, v := range e.Voters {
		if n, ok := img.Controller(v.ID); (!ok || n.DirectoryID != v.Directory) && !slices.Contains(without, v.ID) {
			list = append(list, fmt.Sprintf("quorum node %d has not registered, so it may not support level %d of %s (start it%s)", v.ID, level, name, e.orLeaveOut(v.ID)))
		}
	}
	return list
}

// changingVoters lists the unfinished membership changes. A joining node was checked only against the old level.
func (e *Env) changingVoters(img *fsm.Image) (list []string) {
	for target := range img.QuorumVoters() {
		now := e.votersWithID(target.ID)
		removed := target.DirectoryID.IsZero() && len(now) == 0
		joined := len(now) == 1 && now[0].Directory == target.DirectoryID
		if e.Voters != nil && !removed && !joined {
			list = append(list, fmt.Sprintf("quorum node %d is being added, replaced or removed (see `skiff quorum status`)", target.ID))
		}
	}
	return list
}

// checkWithout lists the nodes that may not be left out of an upgrade.
//
// Leaving a node out is needed at level 1, where a dead voter can neither be upgraded nor replaced. If it returns with
// its old build, its image freezes at the first new record (I3). Its log and vote stay valid.
func (e *Env) checkWithout(without []int32) (list []string) {
	for _, id := range without {
		if len(list) > maxObstacles {
			break
		}
		if len(e.votersWithID(id)) == 0 {
			list = append(list, fmt.Sprintf("node %d cannot be left out: it is not a voter", id))
		} else if away := e.unreachableFor(id); away < leaveOutAfter {
			list = append(list, fmt.Sprintf("quorum node %d cannot be left out: it has been unreachable for %s, and %s is required", id, away, leaveOutAfter))
		}
	}
	return list
}

// orLeaveOut returns the advice to pass --without if the voter is unreachable, and "" otherwise.
func (e *Env) orLeaveOut(id int32) string {
	if away := e.unreachableFor(id); away > 0 {
		return fmt.Sprintf(", or pass --without %d: it has been unreachable for %s", id, away)
	}
	return ""
}

// unreachableFor returns for how many whole seconds a voter has been unreachable. The time before this node became the
// active controller does not count, because a follower does not keep connections to other followers.
func (e *Env) unreachableFor(id int32) time.Duration {
	voters := e.votersWithID(id)
	if len(voters) != 1 || voters[0].UnreachableSince.IsZero() {
		return 0
	}
	return min(e.Now.Sub(voters[0].UnreachableSince), e.Now.Sub(e.Liveness.since)).Truncate(time.Second)
}

// votersWithID returns two voters while a running node is being replaced, and at most one otherwise.
func (e *Env) votersWithID(id int32) []Voter {
	return slices.DeleteFunc(slices.Clone(e.Voters), func(v Voter) bool { return v.ID != id })
}
