package controller

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxDryRunValues bounds the changed values that a dry run lists (I20).
const maxDryRunValues = 1_000

// notSet is shown for a value that is absent from the metadata.
const notSet = "not set"

// compareValues adds each changed config, quota, feature, hold, denial and mirror to the dry run, with both values.
func (e *Env) compareValues(r *controllerv1.DryRun, before, after *fsm.Image) {
	seen := map[string]bool{}
	for _, record := range r.GetRecords() {
		name, value := e.valueOf(record)
		if name == "" || seen[name] || len(r.GetValues()) == maxDryRunValues {
			continue
		}
		seen[name] = true
		r.Values = append(r.Values, &controllerv1.DryRunValue{Name: name, Before: value(before), After: value(after)})
	}
}

// valueOf returns the name of the value that a record sets, and a function that reads it from an image. The name is
// empty for other kinds of record.
func (e *Env) valueOf(r *metadatav1.Record) (name string, value func(*fsm.Image) string) {
	if c := r.GetConfig(); c != nil {
		resource := fsm.ConfigResource{Type: c.GetResourceType(), Name: c.GetResourceName()}
		return fmt.Sprintf("%s of %s", c.GetKey(), resource), func(img *fsm.Image) string { return e.configText(img, resource, c.GetKey()) }
	}
	if q := r.GetClientQuota(); q != nil {
		entity, err := fsm.QuotaEntityFromProto(q.GetEntity())
		if err != nil {
			return "", nil // unreachable: the fold has validated the entity
		}
		return fmt.Sprintf("%s of %s", q.GetKey(), entity), func(img *fsm.Image) string { return quotaValue(img, entity, q.GetKey()) }
	}
	if f := r.GetFeatureLevel(); f != nil {
		return "feature " + f.GetName(), func(img *fsm.Image) string { return fmt.Sprintf("level %d", img.FinalizedLevel(f.GetName())) }
	}
	if b := r.GetBrokerRegistrationChange(); b != nil && b.Hold != nil {
		return fmt.Sprintf("hold of broker %d", b.GetBrokerId()), func(img *fsm.Image) string { return holdValue(img, b.GetBrokerId()) }
	}
	if name := cmp.Or(r.GetDeniedCertificate().GetName(), r.GetRemoveDeniedCertificate().GetName()); name != "" {
		return "certificates of " + name, func(img *fsm.Image) string { return denialValue(img, name) }
	}
	if name := cmp.Or(r.GetMirror().GetName(), r.GetRemoveMirror().GetName()); name != "" {
		return "mirror " + name, func(img *fsm.Image) string { return valueOrNone(img.Mirror(name)) }
	}
	if name := r.GetTopicMirror().GetTopic(); name != "" {
		return "topic " + name, func(img *fsm.Image) string { return valueOrNone(img.TopicMirror(name)) }
	}
	return "", nil
}

func valueOrNone[V fmt.Stringer](value V, exists bool) string {
	if !exists {
		return "none"
	}
	return value.String()
}

func denialValue(img *fsm.Image, name string) string {
	d, denied := img.Denial(name)
	if !denied {
		return "allowed"
	}
	return "denied" + strings.TrimPrefix(d.String(), name)
}

// configText formats a resource's config. For a topic without its own value, it shows the inherited one.
func (e *Env) configText(img *fsm.Image, resource fsm.ConfigResource, key string) string {
	if value, ok := img.ConfigValue(resource, key); ok {
		return value
	}
	if resource.Type != metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC {
		return notSet // the controller cannot see the brokers' config files
	}
	if _, ok := img.TopicByName(resource.Name); !ok {
		return "none"
	}
	v, ok := topicconfig.Effective(img, e.Defaults.Topics, resource.Name, key)
	switch {
	case !ok:
		return notSet
	case v.Source == topicconfig.SourceClusterDefault:
		return fmt.Sprintf("%s: %s from the cluster", notSet, v.Value)
	}
	return fmt.Sprintf("%s: %s by default", notSet, v.Value)
}

func quotaValue(img *fsm.Image, entity fsm.QuotaEntity, key string) string {
	if value, ok := img.Quota(entity, key); ok {
		return strconv.FormatFloat(value, 'f', -1, 64)
	}
	return notSet
}

func holdValue(img *fsm.Image, id int32) string {
	b, ok := img.Broker(id)
	if !ok || b.Hold == metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED {
		return "none"
	}
	return strings.ToLower(strings.TrimPrefix(b.Hold.String(), "BROKER_HOLD_"))
}
