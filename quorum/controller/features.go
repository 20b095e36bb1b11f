package controller

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// requireLevel refuses a change that needs a higher level of [FeatureName]. what is the subject of the message, for
// example "changing voters".
func requireLevel(img *fsm.Image, level int32, what string) *Refusal {
	if img.Level() >= level {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION, "%v", &fsm.LevelError{What: what, Needs: level, Level: img.Level()})
}

// UpdateFeatures implements Kafka's UpdateFeatures version 2 (KIP-584): either all updates apply or none does.
//
// This build, every voter and every registered broker must support the new level, because they all fold the same
// records. A downgrade must be marked as one. It is refused while the metadata depends on the higher level.
func UpdateFeatures(img *fsm.Image, env *Env, req *controllerv1.UpdateFeaturesRequest) Decision[*controllerv1.UpdateFeaturesResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.UpdateFeaturesResponse]{Refused: refused}
	}
	reply := &controllerv1.UpdateFeaturesResponse{}
	var records []*metadatav1.Record
	seen := map[string]bool{}
	var failed *controllerv1.Error
	for _, update := range req.GetUpdates() {
		err := env.checkUpdate(img, update, req.GetWithout())
		if err == nil && seen[update.GetName()] {
			err = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "feature %.60s is updated twice", update.GetName())
		}
		seen[update.GetName()] = true
		failed = cmp.Or(failed, err)
		reply.Features = append(reply.Features, &controllerv1.FeatureUpdateResult{Name: update.GetName(), Error: err})
		if err == nil {
			records = append(records, env.updateRecords(img, update)...)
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

func (e *Env) checkUpdate(img *fsm.Image, update *controllerv1.FeatureUpdate, without []int32) *controllerv1.Error {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION
	name, level := update.GetName(), update.GetLevel()
	now := img.FinalizedLevel(name)
	if slices.ContainsFunc(fsm.Derived(), func(f fsm.Feature) bool { return f.Name == name }) {
		if level == now {
			return nil
		}
		return itemError(invalid, "%s is at level %d and cannot be set to %d, because its level follows from %s", name, now, level, FeatureName)
	}
	if why := unsupportedByBuild(name, level); why != "" {
		return itemError(invalid, "%s", why)
	}
	if why := e.obstacles(img, name, level, without); why != "" {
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
		return fmt.Sprintf("this controller supports %s from %d to %d, not %d", name, f.Min, f.Max, level)
	}
	return ""
}

// supports reports whether a registration's feature ranges include the level. A missing feature is supported at level 0
// (off) only, except [FeatureName], which defaults to 1.
func supports(features []fsm.Feature, name string, level int32) bool {
	for _, f := range features {
		if f.Name == name {
			return f.Min <= level && level <= f.Max
		}
	}
	return level == 0 || (name == FeatureName && level == fsm.Level1)
}

// checkDowngrade refuses to turn ELR off while a partition has an empty ISR. Only the ELR records which replicas of
// that partition are complete, so it could never again have a clean election (I8).
//
// [FeatureName] is never lowered, because logs and snapshots may already have records of the higher level.
func checkDowngrade(img *fsm.Image, name string, level int32) *controllerv1.Error {
	if name == FeatureName && level < img.Level() {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
			"%s cannot be downgraded from %d to %d: the nodes may have stored data that older builds cannot read", name, img.Level(), level)
	}
	if name != fsm.FeatureELR || level > 0 {
		return nil
	}
	for id := range img.Leaderless() {
		p, ok := img.Partition(id)
		if !ok || len(p.ISR) > 0 || p.AwaitingInventory {
			continue
		}
		topic, _ := img.Topic(id.Topic)
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_UPDATE_VERSION,
			"cannot downgrade while partition %s-%d has an empty ISR; first start one of its eligible replicas %v",
			topic.Name(), id.Partition, p.ELR)
	}
	return nil
}

// updateRecords returns the level's record and the config changes that it requires. With ELR on, min.insync.replicas is
// set for the cluster and not for single brokers, because the controller and all leaders must use the same value
// (KIP-966).
func (e *Env) updateRecords(img *fsm.Image, update *controllerv1.FeatureUpdate) []*metadatav1.Record {
	name, level := update.GetName(), update.GetLevel()
	if level == img.FinalizedLevel(name) {
		return nil
	}
	records := []*metadatav1.Record{{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: &metadatav1.FeatureLevel{Name: name, Level: level}}}}
	if name != fsm.FeatureELR {
		return records
	}
	if level == 0 {
		return append(records, clearELRRecord(fsm.BrokerResource("")))
	}
	return append(records, e.minISRRecords(img)...)
}

// beginELR returns the records that turn ELR on in a new cluster, as Kafka does since 4.1. It returns nil if the
// cluster was restored, or has a broker, a topic, ELR or its own min.insync.replicas.
//
// This happens at the first registration and not at init. The cluster-wide min.insync.replicas overrides the brokers'
// files, and only a broker knows the value in its file. The higher of that value and the controller's is used.
func (e *Env) beginELR(img *fsm.Image, req *controllerv1.RegisterRequest) []*metadatav1.Record {
	const key = topicconfig.MinInSyncReplicas
	cluster := fsm.BrokerResource("")
	for range img.Brokers() {
		return nil
	}
	for range img.Topics() {
		return nil
	}
	if img.FeatureLevel(fsm.FeatureELR) > 0 {
		return nil
	}
	_, configured := img.ConfigValue(cluster, key)
	own, err := fsm.FeaturesFromProto(req.GetFeatures())
	if configured || len(img.Lineage().Ancestors) > 0 || req.GetMinInsyncReplicas() < 1 || err != nil || !supports(own, fsm.FeatureELR, 1) || len(e.unsupported(img, fsm.FeatureELR, 1, nil)) > 0 {
		return nil
	}
	minISR := max(req.GetMinInsyncReplicas(), e.Defaults.Topics.MinInSyncReplicas())
	return []*metadatav1.Record{
		{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: &metadatav1.FeatureLevel{Name: fsm.FeatureELR, Level: 1}}},
		configRecord(cluster, key, fmt.Sprint(minISR), true),
	}
}

func (e *Env) minISRRecords(img *fsm.Image) []*metadatav1.Record {
	const key = topicconfig.MinInSyncReplicas
	var records []*metadatav1.Record
	if _, ok := img.ConfigValue(fsm.BrokerResource(""), key); !ok {
		v, _ := topicconfig.Effective(img, e.Defaults.Topics, "", key) // the empty topic name selects the default
		records = append(records, configRecord(fsm.BrokerResource(""), key, v.Value, true))
	}
	for b := range img.Brokers() {
		resource := fsm.BrokerResource(fmt.Sprint(b.ID))
		if _, ok := img.ConfigValue(resource, key); ok {
			records = append(records, configRecord(resource, key, "", false))
		}
	}
	return records
}
