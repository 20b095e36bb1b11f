package controller

import (
	"cmp"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// maxFollowedTopics bounds the topics of one FollowTopics request (I20).
	maxFollowedTopics = 1_000
	// maxPartitionsByMirrors is the size of the cluster at which mirrors stop adding partitions. The source is not
	// trusted, and could otherwise fill the memory of every node.
	maxPartitionsByMirrors = 1_000_000
)

// FollowTopics creates mirrored topics, or gives them the source's partition count and configs. Each topic has its own
// result and its own batch. Only the partitions of a very large topic continue in another batch.
//
// A request adds at most MaxPartitionsPerRequest partitions. Further topics get THROTTLING_QUOTA_EXCEEDED, and the
// client sends them again.
func FollowTopics(img *fsm.Image, env *Env, req *controllerv1.FollowTopicsRequest) Decision[*controllerv1.FollowTopicsResponse] {
	type decision = Decision[*controllerv1.FollowTopicsResponse]
	if b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch()); !ok {
		stale := staleBroker(b, req.GetBrokerId(), req.GetBrokerEpoch())
		return decision{Refused: refusal(stale.GetCode(), "%s", stale.GetMessage())}
	}
	m, refused := findMirror(img, req.GetMirror())
	selector, err := m.Selector()
	switch {
	case refused != nil:
	case err != nil:
		refused = refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "mirror %s: %v", m.Name, err)
	case m.Paused: // also before a restore is confirmed
		refused = refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION, "mirror %s is paused", m.Name)
	case m.SourceClusterID != req.GetSourceClusterId():
		refused = refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "mirror %s follows cluster %.60q, not %.60q",
			m.Name, m.SourceClusterID, req.GetSourceClusterId())
	case len(req.GetTopics()) > maxFollowedTopics:
		refused = tooLarge("%d topics, but the limit is %d", len(req.GetTopics()), maxFollowedTopics)
	}
	if refused != nil {
		return decision{Refused: refused}
	}
	f := &following{img: img, env: env, mirror: m.Name, selector: selector}
	reply := &controllerv1.FollowTopicsResponse{}
	for _, t := range req.GetTopics() {
		reply.Topics = append(reply.Topics, &controllerv1.FollowTopicResult{Name: t.GetName(), Error: f.follow(t)})
	}
	return decision{Batches: f.batches, Reply: reply}
}

// following holds the state of one FollowTopics request.
type following struct {
	// img includes the batches so far. So a topic cannot collide with an earlier one of the request.
	img      *fsm.Image
	env      *Env
	mirror   string
	selector fsm.MirrorSelector
	// added counts the new partitions.
	added   int64
	batches []*metadatav1.Batch
}

// follow validates one topic and appends its batches.
func (f *following) follow(t *controllerv1.SourceTopic) *controllerv1.Error {
	const policy = controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION
	record, recorded := f.img.TopicMirror(t.GetName())
	follows, more := recorded && record.Mirror == f.mirror, int64(t.GetNumPartitions())
	if here, ok := f.img.TopicByName(t.GetName()); ok && follows {
		more = max(0, more-int64(here.NumPartitions()))
	}
	sourceID, invalid := fsm.UUIDFromBytes(t.GetSourceTopicId())
	switch limit := f.env.Limits.MaxPartitionsPerRequest; {
	case invalid != nil && len(t.GetSourceTopicId()) > 0:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "the source's topic id: %v", invalid)
	case follows && record.Promoted:
		return itemError(policy, "the topic was promoted from mirror %s, so only another mirror can copy it again", f.mirror)
	case follows && !record.SameSource(sourceID):
		return itemError(policy, "the source's topic has id %s, but the copy is of id %s", sourceID, record.SourceTopicID)
	case !follows && !f.selector.Topic(t.GetName()):
		return itemError(policy, "the topic is internal, or the patterns of mirror %s do not select it", f.mirror)
	case t.GetNumPartitions() < 1 || int64(t.GetNumPartitions()) > limit:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS,
			"the source's topic has %d partitions; a mirrored topic can have 1 to %d", t.GetNumPartitions(), limit)
	case more > 0 && int64(f.img.NumPartitions())+more > maxPartitionsByMirrors:
		return itemError(policy, "the cluster would have more than %d partitions", maxPartitionsByMirrors)
	case f.added+more > limit:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_THROTTLING_QUOTA_EXCEEDED,
			"one request can add %d partitions; send this topic again", limit)
	}
	c := creation{img: f.img, env: f.env, quota: &mutationMeter{}}
	var err *controllerv1.Error
	why := reason("mirrored_topic_created", "mirror %s found topic %s on its source", f.mirror, t.GetName())
	if follows {
		why = reason("mirrored_topic_changed", "mirror %s found that topic %s differs from its source", f.mirror, t.GetName())
		c.records, err = followChanges(c, t, more > 0)
	} else if result := c.create(&controllerv1.CreatableTopic{
		Name: t.GetName(), NumPartitions: t.GetNumPartitions(), ReplicationFactor: t.GetReplicationFactor(),
		Configs: t.GetConfigs(),
	}); result.GetError() != nil {
		err = result.GetError()
	} else { // right after Topic, so that the topic is never writable (I37)
		record = fsm.TopicMirror{Mirror: f.mirror, Topic: t.GetName(), TopicID: c.ids[0], SourceTopicID: sourceID}
		c.records = slices.Insert(c.records, 1, topicMirrorRecord(record))
	}
	if err != nil {
		return err
	}
	return f.write(f.env.batches(f.img, why, c.records), more)
}

// write appends the batches of one topic if they fold. The fold has the remaining bounds, such as fsm.MaxTopicMirrors.
func (f *following) write(batches []*metadatav1.Batch, partitions int64) *controllerv1.Error {
	img := f.img
	for i := range batches {
		var err error
		if img, err = fsm.Advance(img, batches[i:i+1], img.ControllerEpoch()); err != nil {
			return itemError(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION, "%v", err)
		}
	}
	f.img, f.added, f.batches = img, f.added+partitions, append(f.batches, batches...)
	return nil
}

// followChanges returns the records that give an existing topic the source's configs and partitions.
func followChanges(c creation, t *controllerv1.SourceTopic, grows bool) ([]*metadatav1.Record, *controllerv1.Error) {
	wanted, err := checkTopicConfigs(t.GetConfigs())
	g := &growth{creation: c}
	if err == nil && grows {
		_, err = g.grow(&controllerv1.GrowingTopic{Name: t.GetName(), Count: t.GetNumPartitions()})
	}
	resource := fsm.TopicResource(t.GetName())
	var records []*metadatav1.Record
	for _, key := range (topicconfig.Translation{Configs: wanted}).Changes(c.img.Configs(resource)) {
		value, set := wanted[key]
		records = append(records, configRecord(resource, key, value, set))
		if key == topicconfig.MinInSyncReplicas { // it is local, and a change would have to clear the ELRs
			err = cmp.Or(err, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG, "a mirror cannot change %s", key))
		}
	}
	return append(records, g.records...), err
}
