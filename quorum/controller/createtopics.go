package controller

import (
	"cmp"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// clusterMetadataTopic is reserved, because Kafka's tools use this name for the metadata log.
const clusterMetadataTopic = "__cluster_metadata"

// CreateTopics implements Kafka's CreateTopics. Each topic is validated separately. The valid ones are created in one
// batch, so no broker ever sees a topic without its configs or partitions. A name that appears twice gets one error.
// With validate_only the reply is the same and nothing is written.
func CreateTopics(img *fsm.Image, env *Env, req *controllerv1.CreateTopicsRequest) Decision[*controllerv1.CreateTopicsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.CreateTopicsResponse]{Refused: refused}
	}
	if total := env.partitionsRequested(req); total > env.Limits.MaxPartitionsPerRequest {
		return refuse[*controllerv1.CreateTopicsResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"the request would create %d partitions, but the limit is %d; split the request",
			total, env.Limits.MaxPartitionsPerRequest)
	}
	c := &creation{img: img, env: env, quota: env.meter(img, req.GetContext()), times: countNames(req)}
	reply := &controllerv1.CreateTopicsResponse{}
	answered := map[string]bool{}
	for _, t := range req.GetTopics() {
		if answered[t.GetName()] {
			continue
		}
		answered[t.GetName()] = true
		reply.Topics = append(reply.Topics, c.create(t))
	}
	batches, refused := env.oneBatch(img, c.reason(), c.records)
	if refused != nil {
		return Decision[*controllerv1.CreateTopicsResponse]{Refused: refused}
	}
	reply.ThrottleMs = c.quota.throttleMs()
	if req.GetValidateOnly() {
		return Decision[*controllerv1.CreateTopicsResponse]{Reply: reply}
	}
	return Decision[*controllerv1.CreateTopicsResponse]{Batches: batches, Reply: reply, Update: c.quota.commit}
}

// partitionsRequested sums the partitions before any memory is allocated for them. It uses 64 bits so that the sum
// cannot overflow. Invalid counts are ignored here and refused later, with their topic.
func (e *Env) partitionsRequested(req *controllerv1.CreateTopicsRequest) int64 {
	var total int64
	for _, t := range req.GetTopics() {
		switch {
		case len(t.GetAssignments()) > 0:
			total += int64(len(t.GetAssignments()))
		case t.GetNumPartitions() == -1:
			total += int64(e.Defaults.NumPartitions)
		default:
			total += max(0, int64(t.GetNumPartitions()))
		}
	}
	return total
}

func countNames(req *controllerv1.CreateTopicsRequest) map[string]int {
	times := map[string]int{}
	for _, t := range req.GetTopics() {
		times[t.GetName()]++
	}
	return times
}

// creation holds the state of one CreateTopics request.
type creation struct {
	img     *fsm.Image
	env     *Env
	quota   *mutationMeter
	times   map[string]int
	ids     []fsm.UUID
	names   []string
	records []*metadatav1.Record
}

func (c *creation) reason() *metadatav1.Reason {
	if len(c.names) == 1 {
		return reason("topics_created", "topic %s was created", c.names[0])
	}
	return reason("topics_created", "%d topics were created", len(c.names))
}

// create validates one topic and appends its records.
//
// The quota is charged after all other checks, so a refused topic uses none.
func (c *creation) create(t *controllerv1.CreatableTopic) *controllerv1.CreateTopicResult {
	refused := func(err *controllerv1.Error) *controllerv1.CreateTopicResult {
		return &controllerv1.CreateTopicResult{Name: t.GetName(), Error: err, NumPartitions: -1, ReplicationFactor: -1}
	}
	if err := c.checkName(t.GetName()); err != nil {
		return refused(err)
	}
	configs, err := checkTopicConfigs(t.GetConfigs())
	if err != nil {
		return refused(err)
	}
	partitions, err := c.placements(t)
	if err != nil {
		return refused(err)
	}
	if err := cmp.Or(checkTargetReplicas(t.GetName(), configs),
		checkMinISR(c.img, configs, len(partitions[0].replicas))); err != nil {
		return refused(err)
	}
	if err := c.permit(t.GetName(), configs, partitions); err != nil {
		return refused(err)
	}
	id := c.newTopicID()
	c.names = append(c.names, t.GetName())
	c.records = append(c.records, topicRecords(id, t.GetName(), configs, partitions)...)
	return &controllerv1.CreateTopicResult{
		Name:              t.GetName(),
		TopicId:           id.Bytes(),
		NumPartitions:     int32(len(partitions)), //nolint:gosec // MaxPartitionsPerRequest bounds it
		ReplicationFactor: int32(len(partitions[0].replicas)),
		Configs:           c.configsInForce(configs),
	}
}

// permit checks the policy and then charges the quota. As in Kafka, a topic that the policy refuses uses no quota.
func (c *creation) permit(name string, configs map[string]string, partitions []placement) *controllerv1.Error {
	if err := c.env.checkPolicy(NewTopic{
		Name: name, NumPartitions: len(partitions), ReplicationFactor: len(partitions[0].replicas), Configs: configs,
	}); err != nil {
		return err
	}
	return c.quota.charge(len(partitions))
}

func (c *creation) checkName(name string) *controllerv1.Error {
	switch {
	case c.times[name] > 1:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "topic %.60q is in the request %d times",
			name, c.times[name])
	case name == clusterMetadataTopic:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "topic %s is reserved", name)
	}
	if t, ok := c.img.TopicByName(name); ok {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS, "topic %s already exists, with id %s",
			name, t.ID())
	}
	if err := fsm.CheckTopicName(name); err != nil {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION, "%s", err)
	}
	if existing, collides := c.img.TopicNameCollides(name); collides { // as in Kafka, not within one request
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_TOPIC_EXCEPTION,
			"topic %s collides with topic %s, because metric names treat '.' and '_' as equal; choose another name",
			name, existing)
	}
	return nil
}

func checkTopicConfigs(configs []*controllerv1.TopicConfig) (map[string]string, *controllerv1.Error) {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG
	values := map[string]string{}
	for _, config := range configs {
		if config.Value == nil {
			return nil, itemError(invalid, "%.60s has no value", config.GetKey())
		}
		if _, twice := values[config.GetKey()]; twice {
			return nil, itemError(invalid, "%s is given twice", config.GetKey())
		}
		if err := topicconfig.Validate(config.GetKey(), config.GetValue()); err != nil {
			return nil, itemError(invalid, "%s", err)
		}
		values[config.GetKey()] = config.GetValue()
	}
	if err := topicconfig.ValidateTogether(values); err != nil {
		return nil, itemError(invalid, "%s", err)
	}
	return values, nil
}

// newTopicID returns an id that neither the image nor this request uses (I10).
func (c *creation) newTopicID() fsm.UUID {
	id := c.env.newID(func(id fsm.UUID) bool {
		_, taken := c.img.Topic(id)
		return taken || c.drawn(id)
	})
	c.ids = append(c.ids, id)
	return id
}

func (c *creation) drawn(id fsm.UUID) bool {
	for _, other := range c.ids {
		if other == id {
			return true
		}
	}
	return false
}

// topicRecords returns the records of a new topic in Kafka's order: the topic, its configs, its partitions.
func topicRecords(id fsm.UUID, name string, configs map[string]string, partitions []placement) []*metadatav1.Record {
	records := []*metadatav1.Record{{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: name, TopicId: id.Bytes()}}}}
	for _, key := range topicconfig.Keys() {
		if value, ok := configs[key.Name]; ok {
			records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
				ResourceType: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC,
				ResourceName: name,
				Key:          key.Name,
				Value:        proto.String(value),
			}}})
		}
	}
	for i, p := range partitions {
		records = append(records, partitionRecord(id, int32(i), p)) //nolint:gosec // MaxPartitionsPerRequest bounds it
	}
	return records
}

// configsInForce returns the effective value of every config of the new topic, for the reply (KIP-525).
func (c *creation) configsInForce(own map[string]string) []*controllerv1.TopicConfig {
	var out []*controllerv1.TopicConfig
	for _, v := range topicconfig.All(c.img, c.env.Defaults.Topics, "") {
		value := v.Value
		if set, ok := own[v.Key.Name]; ok {
			value = set
		}
		out = append(out, &controllerv1.TopicConfig{Key: v.Key.Name, Value: proto.String(value)})
	}
	return out
}

// placement is the initial state of a new partition.
type placement struct {
	replicas []int32
	isr      []int32
	// directories has one id for each replica. It is nil if every broker has a single directory.
	directories [][]byte
}

func (c *creation) placed(replicas []int32) placement {
	return placement{replicas: replicas, isr: c.activeOf(replicas), directories: directoriesFor(c.img, replicas)}
}

// placements assigns replicas to every partition of a topic, from the request or with the placer.
func (c *creation) placements(t *controllerv1.CreatableTopic) ([]placement, *controllerv1.Error) {
	if len(t.GetAssignments()) > 0 {
		return c.manual(t)
	}
	partitions, factor := t.GetNumPartitions(), t.GetReplicationFactor()
	switch {
	case factor < -1 || factor == 0 || factor > math.MaxInt16:
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR,
			"invalid replication factor %d; expected 1 to %d, or -1 for the default", factor, math.MaxInt16)
	case partitions < -1 || partitions == 0:
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS,
			"invalid partition count %d; expected at least 1, or -1 for the default", partitions)
	}
	if factor == -1 {
		factor = c.env.Defaults.ReplicationFactor
	}
	if partitions == -1 {
		partitions = c.env.Defaults.NumPartitions
	}
	return c.automatic(int(partitions), int(factor))
}

func (c *creation) automatic(partitions, factor int) ([]placement, *controllerv1.Error) {
	p := newPlacer(c.img, c.env.Rand)
	if err := p.check(factor); err != nil {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR, "%s", err)
	}
	out := make([]placement, partitions)
	for i := range out {
		replicas := p.place(factor)
		out[i] = c.placed(replicas)
		if len(out[i].isr) == 0 {
			return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR,
				"none of the brokers %v is up", replicas)
		}
	}
	return out, nil
}

// activeOf returns the active brokers among replicas, in order. They form the first ISR. A fenced replica joins later,
// like any follower that has caught up.
//
// The first members need not catch up first, because all logs of a new partition are empty. The first one leads. With
// replicas [1 2 3] and broker 1 fenced, the ISR is [2 3] and the leader is 2. Broker 1 is still the preferred leader.
func (c *creation) activeOf(replicas []int32) []int32 {
	up := active(c.img)
	isr := make([]int32, 0, len(replicas))
	for _, id := range replicas {
		if up(id) {
			isr = append(isr, id)
		}
	}
	return isr
}

// manual validates the request's own assignments. They must cover partitions 0 to n-1, with equally many replicas.
func (c *creation) manual(t *controllerv1.CreatableTopic) ([]placement, *controllerv1.Error) {
	if t.GetReplicationFactor() != -1 || t.GetNumPartitions() != -1 {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"with assignments, the replication factor (%d) and the number of partitions (%d) must be -1",
			t.GetReplicationFactor(), t.GetNumPartitions())
	}
	byID := map[int32]placement{}
	factor := 0
	for _, a := range t.GetAssignments() {
		if _, twice := byID[a.GetPartitionId()]; twice {
			return nil, badAssignment("partition %d is assigned twice", a.GetPartitionId())
		}
		if err := c.checkAssignment(a, factor); err != nil {
			return nil, err
		}
		factor = len(a.GetBrokerIds())
		byID[a.GetPartitionId()] = c.placed(a.GetBrokerIds())
	}
	out := make([]placement, len(byID))
	for i := range out {
		p, ok := byID[int32(i)] //nolint:gosec // MaxPartitionsPerRequest bounds it
		if !ok {
			return nil, badAssignment("the %d assignments lack partition %d; they must cover partitions 0 to %d",
				len(byID), i, len(byID)-1)
		}
		out[i] = p
	}
	return out, nil
}

func badAssignment(format string, args ...any) *controllerv1.Error {
	return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT, format, args...)
}

// whyNoNewReplicas explains why a broker accepts no new replicas, and how to change that. It returns "" if the broker
// accepts them.
func whyNoNewReplicas(b *fsm.Broker) string {
	switch {
	case b.AcceptsReplicas():
		return ""
	case b.Cordoned():
		return "all its log directories are cordoned; remove one from cordoned.log.dirs"
	case b.Drained():
		return fmt.Sprintf("it is drained; run `skiff broker resume %d` first", b.ID)
	}
	return fmt.Sprintf("an operator has fenced it; run `skiff broker resume %d` first", b.ID)
}

// checkAssignment validates the replicas of one partition. Fenced brokers are allowed if one active broker can lead. A
// factor of 0 accepts any number of replicas.
func (c *creation) checkAssignment(a *controllerv1.ReplicaAssignment, factor int) *controllerv1.Error {
	ids := a.GetBrokerIds()
	if len(ids) == 0 {
		return badAssignment("partition %d has an empty replica list", a.GetPartitionId())
	}
	seen := map[int32]bool{}
	for _, id := range ids {
		b, ok := c.img.Broker(id)
		if !ok {
			return badAssignment("partition %d is assigned to broker %d, which is not registered", a.GetPartitionId(), id)
		}
		if why := whyNoNewReplicas(b); why != "" {
			return badAssignment("partition %d is assigned to broker %d, which accepts no new replicas: %s",
				a.GetPartitionId(), id, why)
		}
		if seen[id] {
			return badAssignment("partition %d is assigned to broker %d twice", a.GetPartitionId(), id)
		}
		seen[id] = true
	}
	if factor != 0 && len(ids) != factor {
		return badAssignment("partition %d has %d replicas, but the other partitions have %d",
			a.GetPartitionId(), len(ids), factor)
	}
	if len(c.activeOf(ids)) == 0 {
		return badAssignment("none of the brokers %v of partition %d is up", ids, a.GetPartitionId())
	}
	return nil
}
