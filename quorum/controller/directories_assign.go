package controller

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxAssignedReplicas bounds one AssignReplicas request. Kafka's AssignmentsManager uses the same limit.
const maxAssignedReplicas = 2_250

// AssignReplicas implements Kafka's AssignReplicasToDirs (KIP-858). A broker reports which log directory holds each
// replica, so that it can later report a failed disk with one id instead of thousands of partitions.
//
// Each replica is validated separately. A replica in an offline directory leaves the ISR and stops leading, as if the
// directory had just failed. An unchanged assignment writes no record.
func AssignReplicas(img *fsm.Image, env *Env, req *controllerv1.AssignReplicasRequest) Decision[*controllerv1.AssignReplicasResponse] {
	b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch())
	if !ok {
		stale := staleBroker(b, req.GetBrokerId(), req.GetBrokerEpoch())
		return refuse[*controllerv1.AssignReplicasResponse](stale.GetCode(), "%s", stale.GetMessage())
	}
	if n := len(req.GetReplicas()); n > maxAssignedReplicas {
		return refuse[*controllerv1.AssignReplicasResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the request has %d replicas, but the limit is %d; split the request", n, maxAssignedReplicas)
	}
	a := &assigning{view: newView(img), env: env, broker: b}
	reply := &controllerv1.AssignReplicasResponse{}
	var records []*metadatav1.Record
	for _, item := range req.GetReplicas() {
		rec, err := a.assign(item)
		reply.Replicas = append(reply.Replicas,
			&controllerv1.AssignReplicaResult{TopicId: item.GetTopicId(), PartitionId: item.GetPartitionId(), Error: err})
		if rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	why := reason("replicas_assigned", "broker %d reported the log directories of %s",
		b.ID, counted(len(records), "replica"))
	return Decision[*controllerv1.AssignReplicasResponse]{Batches: env.batches(img, why, records), Reply: reply}
}

// assigning holds the state of one AssignReplicas request.
type assigning struct {
	*view
	env    *Env
	broker *fsm.Broker
}

// assign validates one replica. The record is nil if nothing changes.
func (a *assigning) assign(item *controllerv1.ReplicaAssignmentToDirectory) (*metadatav1.PartitionChange, *controllerv1.Error) {
	topicID, err := fsm.UUIDFromBytes(item.GetTopicId())
	topic, ok := a.img.Topic(topicID)
	if err != nil || !ok {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID, "no topic has id %s", topicID)
	}
	id := fsm.PartitionID{Topic: topicID, Partition: item.GetPartitionId()}
	was, ok := a.partition(id)
	if !ok {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
			"topic %s has no partition %d", topic.Name(), item.GetPartitionId())
	}
	at := slices.Index(was.Replicas, a.broker.ID)
	if at < 0 {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_NOT_LEADER_OR_FOLLOWER,
			"broker %d is not one of the replicas %v of %s-%d", a.broker.ID, was.Replicas, topic.Name(), id.Partition)
	}
	directory, err := fsm.UUIDFromBytes(item.GetDirectory())
	if err != nil || (isReserved(directory) && directory != fsm.LostDirectory) {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"%s-%d: invalid directory id %x; expected 16 bytes that are not a reserved id",
			topic.Name(), id.Partition, item.GetDirectory())
	}
	if err := a.checkKept(id, was, directory, topic.Name()); err != nil {
		return nil, err
	}
	rec := a.move(id, was, at, directory).record()
	a.changed[id] = after(was, rec)
	return rec, nil
}

// checkKept refuses to reassign a replica if its only complete log is in an offline directory. The replica in the new
// directory is empty, and it would be elected.
func (a *assigning) checkKept(id fsm.PartitionID, was fsm.Partition, directory fsm.UUID, topic string) *controllerv1.Error {
	old := was.DirectoryOf(a.broker.ID)
	switch {
	case !a.isRecreated(was, directory):
		return nil
	case was.AwaitingInventory:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"%s-%d is waiting for its log in offline directory %s of broker %d; bring the directory back, or see `skiff quorum awaiting` to elect a leader without it",
			topic, id.Partition, old, a.broker.ID)
	case !a.env.hasOnlyCompleteLog(a.img, id, was, a.broker.ID):
		return nil
	}
	return itemError(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
		"the only complete log of %s-%d is in offline directory %s of broker %d; bring the directory back, or accept the loss: reassign the partition and run `skiff elect --unclean`",
		topic, id.Partition, old, a.broker.ID)
}

// isRecreated reports whether the replica moves out of an offline directory. Its data cannot have been copied from
// there, so it is a new, empty log.
//
// LostDirectory is the exception. A broker never recreates a lost replica that an election depends on, so wherever that
// replica turns up, it is the old log.
func (a *assigning) isRecreated(was fsm.Partition, directory fsm.UUID) bool {
	old := was.DirectoryOf(a.broker.ID)
	return old != directory && old != fsm.LostDirectory && !a.broker.Online(old)
}

// move returns the change that assigns the replica to the directory.
//
//	from               to                  meaning                   effect
//	online             online              the log is there          only the directory changes
//	online             offline or lost     the log is unavailable    leaves the ISR, can be in the ELR
//	offline            another directory   a new, empty log          leaves the ISR and the ELR
//	lost               online              the old log is back       can be elected again
//
// Unassigned counts as online. mayLead is replaced because the default would check this broker's old directory.
func (a *assigning) move(id fsm.PartitionID, was fsm.Partition, at int, directory fsm.UUID) *change {
	mine := a.broker.ID
	online := a.broker.Online(directory)
	c := a.env.change(a.img, id, was, active(a.img))
	up := active(a.img)
	c.mayLead = func(broker int32) bool {
		if broker == mine {
			return online && up(broker)
		}
		return up(broker) && hasOnline(a.img, &was, broker)
	}
	if !online || a.isRecreated(was, directory) {
		c.isr = without(was.ISR, mine)
		c.election = a.env.automatic(a.img, id.Topic)
	}
	if a.isRecreated(was, directory) {
		c.lost = &logLoss{broker: mine, kind: lostEverything}
	}
	if directory == a.broker.OnlyDirectory() && len(was.Directories) == 0 {
		return c // a broker's only directory is implied
	}
	c.directories = slices.Clone(was.Directories)
	if len(c.directories) == 0 {
		c.directories = uuidsOf(directoriesOf(a.img, was.Replicas))
	}
	c.directories[at] = directory
	return c
}
