package controller

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// undeletePartitionEpochs is added to the leader epoch to get an undeleted partition's first partition epoch. Logs do
// not record the old partition epoch, so the gap must be large enough to pass it (I9).
const undeletePartitionEpochs = 1 << 20

// UndeleteTopic recreates a deleted topic from the brokers' strays, with its old id. Kafka has no such request.
//
// The old ISRs are unknown, so the partitions start without a leader, as after a restore. Each broker reopens its stray
// and reports it, and the longest log leads. Partitions without any stray start empty and are listed in the reply.
//
// UndeleteTopic does not elect at once, although the strays have been reported. Only reopening a log shows whether it
// is readable and where it really ends.
func UndeleteTopic(img *fsm.Image, env *Env, req *controllerv1.UndeleteTopicRequest) Decision[*controllerv1.UndeleteTopicResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.UndeleteTopicResponse]{Refused: refused}
	}
	if refused := env.refuseUnreported(img); refused != nil {
		return Decision[*controllerv1.UndeleteTopicResponse]{Refused: refused}
	}
	t, refused := env.findStray(img, req)
	if refused == nil || refused.Code == controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION {
		if away := env.refuseIfBrokerDown(img); away != nil {
			refused = away
		}
	}
	if refused != nil {
		return Decision[*controllerv1.UndeleteTopicResponse]{Refused: refused}
	}
	u := newUndeletion(img, env, t)
	if req.GetReplicationFactor() > 0 { // the reply lets the caller see whether that is fewer than at the deletion
		t.replicationFactor, u.reply.ReplicationFactor = req.GetReplicationFactor(), t.lastFactor
	}
	u.changes = req.GetConfigChanges()
	if refused := u.decide(); refused != nil {
		return Decision[*controllerv1.UndeleteTopicResponse]{Refused: refused}
	}
	why := reason("topic_undeleted", "topic %s was undeleted with its old id %s", t.name, t.id)
	batches, refused := env.oneBatch(img, why, u.records)
	if refused != nil {
		return Decision[*controllerv1.UndeleteTopicResponse]{Refused: refused}
	}
	if req.GetValidateOnly() {
		batches = nil
	}
	return Decision[*controllerv1.UndeleteTopicResponse]{Batches: batches, Reply: u.reply}
}

// refuseUnreported refuses until every unfenced broker has sent a current inventory. Otherwise an undelete could miss
// the longest log, or pick an older topic with the same name. Clients retry this error.
//
// For example, an operator undeletes a topic right after deleting it. The stored reports are from before the deletion
// and list none of its strays. [DeleteTopics] has marked them as outdated, so the request waits for new ones.
func (e *Env) refuseUnreported(img *fsm.Image) *Refusal {
	for b := range img.Brokers() {
		if !b.Fenced && !e.Inventories.upToDate(img, b.ID) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED,
				"broker %d has not reported its logs yet; retry in a moment", b.ID)
		}
	}
	return nil
}

// refuseIfBrokerDown refuses if any registered broker has no current inventory. That broker may hold the only log of a
// partition. The partition would start empty, and the broker would truncate its log on its return.
func (e *Env) refuseIfBrokerDown(img *fsm.Image) *Refusal {
	for b := range img.Brokers() {
		if !e.Inventories.upToDate(img, b.ID) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
				"broker %d is down and may hold the only copy of some records; start it, or run `skiff broker unregister %d` if it is permanently lost", b.ID, b.ID)
		}
	}
	return nil
}

// findStray resolves the request to one stray topic. A request with both an id and a name renames the topic.
func (e *Env) findStray(img *fsm.Image, req *controllerv1.UndeleteTopicRequest) (*strayTopic, *Refusal) {
	const unknown = controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION
	if len(req.GetTopicId()) == 0 {
		return e.findStrayByName(img, req.GetName())
	}
	id, err := fsm.UUIDFromBytes(req.GetTopicId())
	if err != nil {
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "the topic id has %d bytes; expected 16",
			len(req.GetTopicId()))
	}
	if alive, ok := img.Topic(id); ok {
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS,
			"topic %s still exists, with the name %s", id, alive.Name())
	}
	found := e.strays(img, func(h *replicaLog) bool { return h.id.Topic == id })
	if len(found) == 0 {
		return nil, refusal(unknown, "no broker has reported a log of the deleted topic with id %s", id)
	}
	t := found[0]
	if req.GetName() != "" {
		t.name = req.GetName()
	}
	if t.name == "" {
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the former name of topic %s is unknown; specify a name", id)
	}
	return t, nil
}

func (e *Env) findStrayByName(img *fsm.Image, name string) (*strayTopic, *Refusal) {
	if name == "" {
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "a topic name or id is required")
	}
	found := e.strays(img, nil)
	found = slices.DeleteFunc(found, func(t *strayTopic) bool { return t.name != name })
	if i := slices.IndexFunc(found, func(t *strayTopic) bool { return t.known > 0 }); i >= 0 {
		t := found[i]
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS,
			"topic %s exists with %d of its %d partitions; run `skiff topic alter %s --partitions %d` to recover the others",
			name, t.known, t.numPartitions, name, t.numPartitions)
	}
	if _, alive := img.TopicByName(name); alive && len(found) == 0 {
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_TOPIC_ALREADY_EXISTS,
			"topic %s exists and does not need to be undeleted", name)
	}
	switch len(found) {
	case 0:
		return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
			"no broker has reported a log of a deleted topic named %.60q", name)
	case 1:
		return found[0], nil
	}
	return nil, refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
		"%d deleted topics were named %.60q, including %s and %s; select one by its id",
		len(found), name, found[0].id, found[1].id)
}

// undeletion holds the state of one UndeleteTopic request.
type undeletion struct {
	img     *fsm.Image
	env     *Env
	topic   *strayTopic
	reply   *controllerv1.UndeleteTopicResponse
	records []*metadatav1.Record
	// changes apply to the configs that the topic had.
	changes []*controllerv1.ConfigChange
	// placed holds the partitions decided so far.
	placed []undeleted
	// spare lists the brokers that can replace missing replicas, least loaded first.
	spare []int32
}

func newUndeletion(img *fsm.Image, env *Env, t *strayTopic) *undeletion {
	return &undeletion{img: img, env: env, topic: t, reply: &controllerv1.UndeleteTopicResponse{
		TopicId: t.id.Bytes(), Name: t.name, NumPartitions: t.numPartitions, ReplicationFactor: t.replicationFactor,
	}}
}

func (u *undeletion) decide() *Refusal {
	t := u.topic
	if err := (&creation{img: u.img, env: u.env}).checkName(t.name); err != nil {
		return &Refusal{Code: err.GetCode(), Message: err.GetMessage()}
	}
	if int64(t.numPartitions) > u.env.Limits.MaxPartitionsPerRequest {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"topic %s has %d partitions, but at most %d can be undeleted",
			t.name, t.numPartitions, u.env.Limits.MaxPartitionsPerRequest)
	}
	u.records = append(u.records,
		&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: t.name, TopicId: t.id.Bytes()}}})
	if err := u.configs(); err != nil {
		return &Refusal{Code: err.GetCode(), Message: err.GetMessage()}
	}
	u.spare = u.spareBrokers()
	rest := t.replicas
	for i := range t.numPartitions {
		n := 0
		for n < len(rest) && rest[n].held.id.Partition == i {
			n++
		}
		if refused := u.partition(i, rest[:n]); refused != nil {
			return refused
		}
		rest = rest[n:]
	}
	u.spreadLeaders()
	for i := range u.placed {
		u.records = append(u.records, u.placed[i].record(u.img, t.id, int32(i))) //nolint:gosec // MaxPartitionsPerRequest bounds it
	}
	return nil
}

// undeleted is the initial state of a recovered partition.
type undeleted struct {
	replicas []int32
	// leaderEpoch is higher than any epoch in the partition's logs, including unreported ones (I9).
	leaderEpoch int32
}

func (p *undeleted) record(img *fsm.Image, topic fsm.UUID, i int32) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
		TopicId: topic.Bytes(), PartitionId: i, Replicas: p.replicas, Leader: noLeader,
		LeaderEpoch: p.leaderEpoch, PartitionEpoch: p.leaderEpoch + undeletePartitionEpochs, AwaitingInventory: true,
		Directories: directoriesFor(img, p.replicas),
	}}}
}

// spreadLeaders reorders the replica lists to balance the preferred leaders. The order is safe to change, because it
// only breaks ties in the election.
func (u *undeletion) spreadLeaders() {
	brokers := map[int32]bool{}
	lists := make([][]int32, len(u.placed))
	for i, p := range u.placed {
		lists[i] = p.replicas
		for _, id := range p.replicas {
			brokers[id] = true
		}
	}
	planner.LevelPreferences(slices.Sorted(maps.Keys(brokers)), lists)
}

// configs restores the topic's configs, with the request's changes. Old ones that this build rejects are dropped and
// listed in the reply.
func (u *undeletion) configs() *controllerv1.Error {
	resource, was := fsm.TopicResource(u.topic.name), map[string]string{}
	for _, c := range slices.Backward(u.topic.configs) {
		was[c.GetKey()] = c.GetValue()
	}
	for _, key := range slices.Sorted(maps.Keys(was)) {
		if topicconfig.Validate(key, was[key]) != nil {
			delete(was, key)
			if len(u.reply.GetDroppedConfigs()) < maxListed {
				u.reply.DroppedConfigs = append(u.reply.DroppedConfigs, key)
			}
		}
	}
	now, err := changedConfigs(resource, was, &controllerv1.AlterConfigsResource{Changes: u.changes})
	for _, key := range slices.Sorted(maps.Keys(now)) {
		if old, had := was[key]; !had || old != now[key] {
			err = cmp.Or(err, checkConfig(resource, key, now[key]))
		}
		u.records = append(u.records, configRecord(resource, key, now[key], true))
	}
	if conflict := topicconfig.ValidateTogether(now); conflict != nil && err == nil && len(u.changes) > 0 {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG, "%s", conflict)
	}
	return err
}

// partition chooses the replicas of one partition: the brokers with the longest logs, then spare brokers up to the
// replication factor.
//
// There can be more strays than replicas, for example after a reassignment. The epochs of all of them count, including
// those that are not chosen.
func (u *undeletion) partition(i int32, held []strayReplica) *Refusal {
	held = slices.Clone(held)
	slices.SortStableFunc(held, func(a, b strayReplica) int { // unreadable logs sort last
		return cmp.Or(cmp.Compare(index(a.held.unreadable), index(b.held.unreadable)), b.held.compare(&a.held))
	})
	if len(held) == 0 {
		u.reply.EmptyPartitions = append(u.reply.EmptyPartitions, i)
	}
	factor := int(u.topic.replicationFactor)
	if factor == 0 {
		factor = max(1, len(held))
	}
	var replicas []int32
	epoch := int32(-1)
	for _, r := range held {
		epoch = max(epoch, r.held.greatestEpoch)
		if len(replicas) < factor {
			replicas = append(replicas, r.broker)
		}
	}
	if replicas = u.fill(replicas, factor, int(i)); len(replicas) == 0 {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR,
			"cannot recreate partition %d of topic %s: it has no log left, and no broker accepts new replicas", i, u.topic.name)
	}
	if len(replicas) < factor {
		u.reply.ThinPartitions = append(u.reply.ThinPartitions, i)
	}
	if epoch > math.MaxInt32-2*undeletePartitionEpochs {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"leader epoch %d of partition %d of topic %s is too close to overflowing", epoch, i, u.topic.name)
	}
	u.placed = append(u.placed, undeleted{replicas: replicas, leaderEpoch: max(epoch+1, u.img.NextEpoch())})
	return nil
}

// fill adds spare brokers until the list has factor replicas or none is left. Each partition starts with a different
// spare broker, to spread the load.
func (u *undeletion) fill(replicas []int32, factor, partition int) []int32 {
	for i := range u.spare {
		if len(replicas) >= factor {
			break
		}
		if id := u.spare[(partition+i)%len(u.spare)]; !slices.Contains(replicas, id) {
			replicas = append(replicas, id)
		}
	}
	return replicas
}

func (u *undeletion) spareBrokers() []int32 {
	var ids []int32
	for b := range u.img.Brokers() {
		if b.Active() && b.AcceptsReplicas() {
			ids = append(ids, b.ID)
		}
	}
	slices.SortStableFunc(ids, func(a, b int32) int { return cmp.Compare(u.img.NumReplicasOf(a), u.img.NumReplicasOf(b)) })
	return ids
}
