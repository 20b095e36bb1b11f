package controller

import (
	"cmp"
	"fmt"
	"slices"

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
			err = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "feature %.60s is updated twice", update.GetName())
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
			f.Error = cmp.Or(f.GetError(), itemError(failed.GetCode(), "the request includes an invalid update: %s", failed.GetMessage()))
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
	case controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE, controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UNSAFE_DOWNGRADE:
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
			"%s cannot be downgraded from %d to %d: the nodes may have stored data that older builds cannot read", name, img.Level(), level)
	}
	return nil
}
