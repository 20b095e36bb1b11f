package controller

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// UpdateFeatures implements Kafka's UpdateFeatures version 2 (KIP-584): either all updates apply or none does.
//
// This build, every voter and every registered broker must support the new level, because they all fold the same
// records. A downgrade must be marked as one.
func UpdateFeatures(img *fsm.Image, env *Env, req *controllerv1.UpdateFeaturesRequest) Decision[*controllerv1.UpdateFeaturesResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.UpdateFeaturesResponse]{Refused: refused}
	}
	reply := &controllerv1.UpdateFeaturesResponse{}
	var records []*metadatav1.Record
	seen := map[string]bool{}
	var failed *controllerv1.Error
	for _, update := range req.GetUpdates() {
		err := env.checkUpdate(img, update)
		if err == nil && seen[update.GetName()] {
			err = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "feature %.60s is updated twice",
				update.GetName())
		}
		seen[update.GetName()] = true
		failed = cmp.Or(failed, err)
		reply.Features = append(reply.Features, &controllerv1.FeatureUpdateResult{Name: update.GetName(), Error: err})
		if name, level := update.GetName(), update.GetLevel(); err == nil && level != img.FinalizedLevel(name) {
			records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: &metadatav1.FeatureLevel{Name: name, Level: level}}})
		}
	}
	if failed != nil {
		for _, f := range reply.GetFeatures() { // a result without an error would look like a success
			f.Error = cmp.Or(f.GetError(),
				itemError(failed.GetCode(), "the request includes an invalid update: %s", failed.GetMessage()))
		}
		return Decision[*controllerv1.UpdateFeaturesResponse]{Reply: reply}
	}
	batches, refused := env.oneBatch(img, updateReason(req), records)
	if refused != nil {
		return Decision[*controllerv1.UpdateFeaturesResponse]{Refused: refused}
	}
	return Decision[*controllerv1.UpdateFeaturesResponse]{Batches: batches, Reply: reply}
}

func updateReason(req *controllerv1.UpdateFeaturesRequest) *metadatav1.Reason {
	if len(req.GetUpdates()) == 1 {
		u := req.GetUpdates()[0]
		return reason("features_updated", "feature %s was set to level %d", u.GetName(), u.GetLevel())
	}
	return reason("features_updated", "%d features were updated", len(req.GetUpdates()))
}

func (e *Env) checkUpdate(img *fsm.Image, update *controllerv1.FeatureUpdate) *controllerv1.Error {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION
	name, level := update.GetName(), update.GetLevel()
	now := img.FinalizedLevel(name)
	if slices.ContainsFunc(fsm.Derived(), func(f fsm.Feature) bool { return f.Name == name }) {
		if level == now {
			return nil
		}
		return itemError(invalid, "%s is always at level %d, and cannot be set to %d", name, now, level)
	}
	if why := cmp.Or(unsupportedByBuild(name, level), e.obstacles(img, name, level)); why != "" {
		return itemError(invalid, "%s", why)
	}
	switch update.GetType() {
	case controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE:
		if level < now {
			return itemError(invalid, "feature %s is at level %d; request a downgrade to set level %d", name, now, level)
		}
	case controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE,
		controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UNSAFE_DOWNGRADE:
		if level > now {
			return itemError(invalid, "feature %s is at level %d; request an upgrade to set level %d", name, now, level)
		}
		return checkDowngrade(img, name, level)
	case controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UNSPECIFIED:
		fallthrough
	default:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "update type %d is unknown", update.GetType())
	}
	return nil
}

// unsupportedByBuild explains why this build cannot use the level, or returns "".
func unsupportedByBuild(name string, level int32) string {
	i := slices.IndexFunc(fsm.Supported(), func(f fsm.Feature) bool { return f.Name == name })
	if i < 0 {
		return fmt.Sprintf("feature %.60q is not known to this controller", name)
	}
	if f := fsm.Supported()[i]; level < f.Min || level > f.Max {
		return fmt.Sprintf("this controller supports %s from %d to %d, not %d; `skiff quorum status` shows the build of each node", name, f.Min, f.Max, level)
	}
	return ""
}

// supports reports whether a registration's feature ranges include the level. A missing feature is supported at level 0
// (off) only, except [FeatureName], which defaults to its first level.
func supports(features []fsm.Feature, name string, level int32) bool {
	for _, f := range features {
		if f.Name == name {
			return f.Min <= level && level <= f.Max
		}
	}
	return level == 0 || (name == FeatureName && level == fsm.FirstLevel)
}

// checkDowngrade never lowers [FeatureName], because logs and snapshots may already have records of the higher level.
func checkDowngrade(img *fsm.Image, name string, level int32) *controllerv1.Error {
	if name == FeatureName && level < img.Level() {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
			"%s cannot be downgraded from %d to %d: the nodes may have stored data that older builds cannot read",
			name, img.Level(), level)
	}
	return nil
}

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
			list = append(list, fmt.Sprintf("quorum node %d runs %s (upgrade or replace it)",
				n.ID, describeBuild(n.Features, name, level)))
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
			list = append(list,
				fmt.Sprintf("quorum node %d is being added, replaced or removed (see `skiff quorum status`)", target.ID))
		}
	}
	return list
}

// votersWithID returns two voters while a running node is being replaced, and at most one otherwise.
func (e *Env) votersWithID(id int32) []Voter {
	return slices.DeleteFunc(slices.Clone(e.Voters), func(v Voter) bool { return v.ID != id })
}
