package controller

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
)

// maxObstacles bounds the processes that one refusal names (I20).
const maxObstacles = 10

// Voter is a voter in Raft's latest configuration.
//
// That configuration may be uncommitted. Decisions can still rely on it, because their records follow it in the log.
type Voter struct {
	ID        int32
	Directory fsm.UUID
}

// obstacles explains why a feature cannot be set to a level, or returns "". It names every process that is in the way,
// so that the operator does not find them one at a time.
func (e *Env) obstacles(img *fsm.Image, name string, level int32) string {
	list := e.unsupported(img, name, level)
	if level > img.FinalizedLevel(name) {
		list = slices.Concat(list, e.unregistered(img, name, level), e.changingVoters(img))
	}
	if n := len(list) - maxObstacles; n > 0 {
		list = append(list[:maxObstacles], fmt.Sprintf("and %d more", n))
	}
	return strings.Join(list, "; ")
}

// unsupported lists the registered processes that do not support the level.
//
// Fenced brokers count too, because they may return with their old build. checkFeatures covers the other direction: an
// old build that registers after the upgrade.
func (e *Env) unsupported(img *fsm.Image, name string, level int32) (list []string) {
	for n := range img.Controllers() {
		if (e.Voters == nil || len(e.votersWithID(n.ID)) > 0) && !supports(n.Features, name, level) {
			list = append(list, fmt.Sprintf("quorum node %d runs %s (upgrade or replace it)", n.ID, describeBuild(n.Features, name, level)))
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
func (e *Env) unregistered(img *fsm.Image, name string, level int32) (list []string) {
	for _, v := range e.Voters {
		if n, ok := img.Controller(v.ID); !ok || n.DirectoryID != v.Directory {
			list = append(list, fmt.Sprintf("quorum node %d has not registered, so it may not support level %d of %s (start or replace it)", v.ID, level, name))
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

// votersWithID returns two voters while a running node is being replaced, and at most one otherwise.
func (e *Env) votersWithID(id int32) []Voter {
	return slices.DeleteFunc(slices.Clone(e.Voters), func(v Voter) bool { return v.ID != id })
}
