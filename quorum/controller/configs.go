package controller

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Wire values of Kafka's ConfigResource.Type. Loggers and client metrics have no configs in Skiff.
const (
	resourceTopic         = int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC)
	resourceBroker        = int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER)
	resourceBrokerLogger  = 8
	resourceClientMetrics = 16
	resourceGroup         = int32(metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_GROUP)
)

// AlterConfigs implements Kafka's IncrementalAlterConfigs (KIP-339), and the older AlterConfigs for resources with
// Replace set. Each resource changes completely or not at all, and the valid ones change in one batch. A resource that
// appears twice gets one error.
//
// The resulting configs are validated, not the single changes, so an invalid old value can be deleted. An unchanged
// value writes no record. Kafka does write one for brokers, to make them reload their key stores.
//
// Configs can change before a restore is confirmed, so that the operator can raise a retention before it applies. Only
// unclean elections cannot be turned on, because they would give up records at once (I22).
func AlterConfigs(img *fsm.Image, env *Env, req *controllerv1.AlterConfigsRequest) Decision[*controllerv1.AlterConfigsResponse] {
	type resource struct {
		kind int32
		name string
	}
	times := map[resource]int{}
	for _, r := range req.GetResources() {
		times[resource{r.GetType(), r.GetName()}]++
	}
	c := &configuring{img: img, env: env}
	reply := &controllerv1.AlterConfigsResponse{}
	for _, r := range req.GetResources() {
		key := resource{r.GetType(), r.GetName()}
		result := &controllerv1.AlterConfigsResult{Type: r.GetType(), Name: r.GetName()}
		switch n := times[key]; {
		case n == 0:
			continue // a duplicate, already in the reply
		case n > 1:
			result.Error = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"the resource is in the request %d times", n)
		default:
			result.Error = c.alter(r)
		}
		times[key] = 0
		reply.Resources = append(reply.Resources, result)
	}
	if refused := refuseUnconfirmed(img); refused != nil && slices.ContainsFunc(c.records, mayAllowUnclean) {
		return Decision[*controllerv1.AlterConfigsResponse]{Refused: refused}
	}
	batches, refused := env.oneBatch(img, c.reason(), c.records)
	if refused != nil {
		return Decision[*controllerv1.AlterConfigsResponse]{Refused: refused}
	}
	return Decision[*controllerv1.AlterConfigsResponse]{Batches: batches, Reply: reply}
}

func mayAllowUnclean(r *metadatav1.Record) bool {
	return r.GetConfig().GetKey() == topicconfig.UncleanLeaderElectionEnable &&
		!strings.EqualFold(r.GetConfig().GetValue(), "false")
}

// configuring holds the state of one AlterConfigs request.
type configuring struct {
	img     *fsm.Image
	env     *Env
	records []*metadatav1.Record
	changed []fsm.ConfigResource
	// groups is the number of groups with configs. It is counted when the request adds the first one.
	groups int
}

func (c *configuring) reason() *metadatav1.Reason {
	if len(c.changed) == 1 {
		return reason("configs_altered", "configs of %s were altered", c.changed[0])
	}
	return reason("configs_altered", "configs of %d resources were altered", len(c.changed))
}

// alter validates one resource and appends its records.
func (c *configuring) alter(r *controllerv1.AlterConfigsResource) *controllerv1.Error {
	resource, err := c.resource(r)
	if err != nil {
		return err
	}
	was := map[string]string{}
	for _, e := range c.img.Configs(resource) {
		was[e.Key] = e.Value
	}
	now, err := changedConfigs(resource, was, r)
	if err != nil {
		return err
	}
	if r.GetType() == resourceTopic && c.img.IsMirrored(resource.Name) {
		for _, key := range (topicconfig.Translation{Configs: now}).Changes(c.img.Configs(resource)) {
			if !topicconfig.IsLocal(key) {
				return refuseMirrored(c.img, resource.Name, key)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(now)) {
		if err := checkConfig(resource, key, now[key]); err != nil {
			return err
		}
	}
	if err := topicconfig.ValidateTogether(now); err != nil {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG, "%s", err)
	}
	if err := cmp.Or(checkMinISRKept(resource, was, now), c.checkNewMinISR(resource, was, now)); err != nil {
		return err
	}
	if r.GetType() == resourceGroup {
		if err := c.admitGroup(was, now); err != nil {
			return err
		}
	}
	c.write(resource, was, now)
	return nil
}

// resource checks that the resource exists, like Kafka's ControllerApis and ConfigResourceExistenceChecker.
func (c *configuring) resource(r *controllerv1.AlterConfigsResource) (fsm.ConfigResource, *controllerv1.Error) {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	switch r.GetType() {
	case resourceTopic:
		if r.GetName() == "" {
			return fsm.ConfigResource{}, itemError(invalid,
				"the topic name is empty; to set a default for all topics, alter the cluster-wide broker config")
		}
		if _, ok := c.img.TopicByName(r.GetName()); !ok {
			return fsm.ConfigResource{}, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
				"there is no topic %.60q", r.GetName())
		}
		return fsm.TopicResource(r.GetName()), nil
	case resourceBroker:
		return c.brokerResource(r.GetName())
	case resourceGroup:
		return c.groupResource(r.GetName())
	case resourceBrokerLogger, resourceClientMetrics:
		return fsm.ConfigResource{}, itemError(invalid, "only topics, groups and brokers have configs in this version")
	}
	return fsm.ConfigResource{}, itemError(invalid, "config resource type %d is unknown", r.GetType())
}

func (c *configuring) brokerResource(name string) (fsm.ConfigResource, *controllerv1.Error) {
	if name == "" {
		return fsm.BrokerResource(""), nil
	}
	n, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return fsm.ConfigResource{}, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"invalid broker id %.60q; expected a number", name)
	}
	id := int32(n)
	_, broker := c.img.Broker(id)
	_, controller := c.img.Controller(id)
	if !broker && !controller {
		return fsm.ConfigResource{}, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"broker %d is not registered", id)
	}
	return fsm.BrokerResource(strconv.FormatInt(n, 10)), nil
}

// changedConfigs returns the resource's configs with the changes applied.
func changedConfigs(resource fsm.ConfigResource, was map[string]string, r *controllerv1.AlterConfigsResource) (map[string]string, *controllerv1.Error) {
	now := maps.Clone(was)
	if r.GetReplace() {
		now = map[string]string{}
	}
	seen := map[string]bool{}
	for _, change := range r.GetChanges() {
		if seen[change.GetKey()] {
			return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"%.60s appears twice in the request", change.GetKey())
		}
		seen[change.GetKey()] = true
		if err := applyChange(resource, now, change); err != nil {
			return nil, err
		}
	}
	return now, nil
}

func applyChange(resource fsm.ConfigResource, now map[string]string, change *controllerv1.ConfigChange) *controllerv1.Error {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
	key, operation := change.GetKey(), change.GetOperation()
	if operation == controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE {
		delete(now, key)
		return nil
	}
	if change.Value == nil {
		return itemError(invalid, "%.60s has no value", key)
	}
	switch operation {
	case controllerv1.ConfigOperation_CONFIG_OPERATION_SET:
		now[key] = change.GetValue()
		return nil
	case controllerv1.ConfigOperation_CONFIG_OPERATION_APPEND, controllerv1.ConfigOperation_CONFIG_OPERATION_SUBTRACT:
		return changeList(resource, now, change)
	case controllerv1.ConfigOperation_CONFIG_OPERATION_UNSPECIFIED, controllerv1.ConfigOperation_CONFIG_OPERATION_DELETE:
	}
	return itemError(invalid, "unknown config operation %d for %.60s", operation-1, key)
}

// changeList implements APPEND and SUBTRACT. An unset key starts from its default: appending "compact" to an unset
// cleanup.policy gives "delete,compact". A list that becomes empty stays set.
func changeList(resource fsm.ConfigResource, now map[string]string, change *controllerv1.ConfigChange) *controllerv1.Error {
	key, ok := topicconfig.SchemaOf(resource).Lookup(change.GetKey())
	if !ok || key.Type != topicconfig.TypeList {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG,
			"%.60s is not a list: APPEND and SUBTRACT are not supported", change.GetKey())
	}
	value, set := now[change.GetKey()]
	if !set {
		value = key.Default
	}
	list := splitList(value)
	for _, member := range splitList(change.GetValue()) {
		i := slices.Index(list, member)
		switch subtract := change.GetOperation() == controllerv1.ConfigOperation_CONFIG_OPERATION_SUBTRACT; {
		case subtract && i >= 0:
			list = slices.Delete(list, i, i+1)
		case !subtract && i < 0:
			list = append(list, member)
		}
	}
	now[change.GetKey()] = strings.Join(list, ",")
	return nil
}

func splitList(value string) []string {
	if strings.TrimSpace(value) == "" {
		return nil
	}
	list := strings.Split(value, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return list
}

// checkConfig validates one value. Keys that the controller reads cannot be set for a single broker.
func checkConfig(resource fsm.ConfigResource, key, value string) *controllerv1.Error {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG
	code := invalid
	if resource.Type == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_BROKER {
		// As Kafka's ConfigAdminManager, for a static key or a bad value.
		code = controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST
		if resource.Name != "" && slices.Contains(topicconfig.BalanceKeys(), key) {
			return itemError(invalid, "%s cannot be set for a single broker; set it for the cluster", key)
		}
		if resource.Name != "" && (key == topicconfig.UncleanLeaderElectionEnable || key == topicconfig.MinInSyncReplicas) {
			return itemError(invalid, "%s cannot be set for a single broker; set it for the cluster or for a topic", key)
		}
	}
	if err := topicconfig.SchemaOf(resource).Validate(key, value); err != nil {
		return itemError(code, "%s", err)
	}
	return checkTargetReplicas(resource.Name, map[string]string{key: value})
}

// checkMinISRKept refuses to delete the cluster's min.insync.replicas. Brokers would fall back to their own
// files and could disagree with the controller (KIP-966).
func checkMinISRKept(resource fsm.ConfigResource, was, now map[string]string) *controllerv1.Error {
	if resource != fsm.BrokerResource("") {
		return nil
	}
	_, had := was[topicconfig.MinInSyncReplicas]
	if _, has := now[topicconfig.MinInSyncReplicas]; had && !has {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG,
			"the cluster's %s cannot be deleted, because all brokers must use the same value; set another value instead",
			topicconfig.MinInSyncReplicas)
	}
	return nil
}

// checkNewMinISR checks a topic's min.insync.replicas only when it changes. A reassignment may have removed replicas
// since it was set, and that must not block changes of other keys.
func (c *configuring) checkNewMinISR(resource fsm.ConfigResource, was, now map[string]string) *controllerv1.Error {
	topic, ok := c.img.TopicByName(resource.Name)
	if !ok || resource != fsm.TopicResource(resource.Name) ||
		was[topicconfig.MinInSyncReplicas] == now[topicconfig.MinInSyncReplicas] {
		return nil
	}
	factor := math.MaxInt
	for _, p := range topic.Partitions() {
		factor = min(factor, len(p.Replicas)-len(p.Removing))
	}
	return checkMinISR(c.img, now, factor)
}

// checkMinISR refuses a topic's own min.insync.replicas above its replication factor. Kafka accepts the value, and then
// acknowledges records with fewer copies than it asks for. An internal topic that still grows counts with its target.
//
// A value up to the cluster's is accepted, because the topic would inherit that one. Tools copy it from
// DescribeConfigs, for example when they delete a topic and create it again.
func checkMinISR(img *fsm.Image, configs map[string]string, factor int) *controllerv1.Error {
	if target, err := strconv.Atoi(strings.TrimSpace(configs[topicconfig.TargetReplicas])); err == nil {
		factor = max(factor, target)
	}
	inherited := int(topicconfig.MinInSync(img, nil, ""))
	n, err := strconv.Atoi(strings.TrimSpace(configs[topicconfig.MinInSyncReplicas]))
	if err == nil && n > max(factor, inherited) {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG,
			"%s=%d is larger than the replication factor %d; set at most %[3]d, or give the topic more replicas",
			topicconfig.MinInSyncReplicas, n, factor)
	}
	return nil
}

// write appends a record for each changed key. Changing min.insync.replicas also clears the ELRs: with a lower value, a
// leader can commit records that the eligible replicas lack.
//
// Both records are in one batch, so no image has the new minimum together with the old ELRs.
func (c *configuring) write(resource fsm.ConfigResource, was, now map[string]string) {
	keys := map[string]struct{}{}
	for key := range was {
		keys[key] = struct{}{}
	}
	for key := range now {
		keys[key] = struct{}{}
	}
	before := len(c.records)
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		old, had := was[key]
		value, has := now[key]
		if had == has && old == value {
			continue
		}
		c.records = append(c.records, configRecord(resource, key, value, has))
		if key == topicconfig.MinInSyncReplicas {
			c.records = append(c.records, clearELRRecord(resource))
		}
	}
	if len(c.records) > before {
		c.changed = append(c.changed, resource)
	}
}

func configRecord(resource fsm.ConfigResource, key, value string, set bool) *metadatav1.Record {
	rec := &metadatav1.Config{ResourceType: resource.Type, ResourceName: resource.Name, Key: key}
	if set {
		rec.Value = &value
	}
	return &metadatav1.Record{Kind: &metadatav1.Record_Config{Config: rec}}
}

// clearELRRecord clears the ELRs of a topic. For a broker resource it clears those of all topics.
func clearELRRecord(resource fsm.ConfigResource) *metadatav1.Record {
	rec := &metadatav1.ClearElr{}
	if resource.Type == metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC {
		rec.TopicName = resource.Name
	}
	return &metadatav1.Record{Kind: &metadatav1.Record_ClearElr{ClearElr: rec}}
}
