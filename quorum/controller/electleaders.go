package controller

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// ElectLeaders implements Kafka's ElectLeaders (KIP-460). A requested unclean election ignores the topic's
// unclean.leader.election.enable and picks the longest live log.
//
// Each partition is decided separately, and the elections are written in one batch. An empty partition list means all
// partitions. The reply then omits those that needed no election.
//
// Before a restore is confirmed, only preferred elections are allowed. An unclean one makes followers truncate their
// logs, which another restore could not undo (I22).
func ElectLeaders(img *fsm.Image, env *Env, req *controllerv1.ElectLeadersRequest) Decision[*controllerv1.ElectLeadersResponse] {
	kind := electPreferred
	switch req.GetType() {
	case controllerv1.ElectionType_ELECTION_TYPE_PREFERRED:
	case controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN:
		if refused := refuseUnconfirmed(img); refused != nil {
			return Decision[*controllerv1.ElectLeadersResponse]{Refused: refused}
		}
		kind = electUnclean
	case controllerv1.ElectionType_ELECTION_TYPE_UNSPECIFIED:
		fallthrough
	default:
		return refuse[*controllerv1.ElectLeadersResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"election type %d is unknown", req.GetType())
	}
	asked, all := req.GetPartitions(), len(req.GetPartitions()) == 0
	if all {
		asked = candidatesFor(img, kind)
	}
	v := newView(img)
	reply := &controllerv1.ElectLeadersResponse{}
	var records []*metadatav1.Record
	for _, tp := range asked {
		err, rec := env.electOne(v, kind, tp)
		if err.GetCode() == controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED { // clients retry the whole request
			return refuse[*controllerv1.ElectLeadersResponse](err.GetCode(), "%s", err.GetMessage())
		}
		if all && err.GetCode() == controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED {
			continue
		}
		reply.Partitions = append(reply.Partitions,
			&controllerv1.ElectLeaderResult{Topic: tp.GetTopic(), PartitionId: tp.GetPartitionId(), Error: err})
		if rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	batches, refused := env.oneBatch(img, env.electionReason(img, kind, records), records)
	if refused != nil {
		return Decision[*controllerv1.ElectLeadersResponse]{Refused: refused}
	}
	return Decision[*controllerv1.ElectLeadersResponse]{Batches: batches, Reply: reply}
}

func (e *Env) electionReason(img *fsm.Image, kind election, records []*metadatav1.Record) *metadatav1.Reason {
	if kind != electUnclean {
		return reason("preferred_election_requested", "a preferred leader election was requested")
	}
	why := reason("unclean_election_requested", "an unclean election was requested")
	for _, r := range records[:min(len(records), maxNamedInReason)] {
		c := r.GetPartitionChange()
		topic, _ := img.Topic(fsm.UUID(c.GetTopicId()))
		p, _ := topic.Partition(c.GetPartitionId())
		if l := e.liveLogs(img, fsm.PartitionID{Topic: topic.ID(), Partition: c.GetPartitionId()}, p); l != nil {
			why.Text += fmt.Sprintf("; %s-%d %s", topic.Name(), c.GetPartitionId(), l)
		}
	}
	return why
}

// candidatesFor returns the leaderless partitions for an unclean election, and the imbalanced ones otherwise.
func candidatesFor(img *fsm.Image, kind election) []*controllerv1.TopicPartition {
	ids := img.Imbalanced()
	if kind == electUnclean {
		ids = img.Leaderless()
	}
	var out []*controllerv1.TopicPartition
	for id := range ids {
		if t, ok := img.Topic(id.Topic); ok {
			out = append(out, &controllerv1.TopicPartition{Topic: t.Name(), PartitionId: id.Partition})
		}
	}
	return out
}

// electOne holds one election. It returns either an error or the record.
func (e *Env) electOne(v *view, kind election, tp *controllerv1.TopicPartition) (*controllerv1.Error, *metadatav1.PartitionChange) {
	topic, ok := v.img.TopicByName(tp.GetTopic())
	if !ok {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "there is no topic %.60q",
			tp.GetTopic()), nil
	}
	id := fsm.PartitionID{Topic: topic.ID(), Partition: tp.GetPartitionId()}
	was, ok := v.partition(id)
	if !ok {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "topic %s has no partition %d",
			topic.Name(), tp.GetPartitionId()), nil
	}
	switch {
	case kind == electPreferred && was.Leader == was.Replicas[0]:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED,
			"the preferred replica %d is already the leader", was.Leader), nil
	case kind == electUnclean && was.Leader != noLeader:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_ELECTION_NOT_NEEDED,
			"the partition already has a leader, broker %d", was.Leader), nil
	}
	c := e.change(v.img, id, was, active(v.img))
	c.election = kind
	if l := e.liveLogs(v.img, id, was); l != nil && kind == electUnclean {
		if l.awaitsReports(e.Now) {
			return itemError(controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED,
				"brokers %v have not reported their logs of %s-%d yet; retry in a moment",
				l.unreported, topic.Name(), id.Partition), nil
		}
		c.longestLog = l.winner()
	}
	rec := c.record()
	switch {
	case rec == nil && kind == electPreferred && c.isDrained(was.Replicas[0]):
		return itemError(controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE,
			"the preferred leader %d is drained; run `skiff broker resume %d` first", was.Replicas[0], was.Replicas[0]), nil
	case rec == nil && kind == electPreferred:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_PREFERRED_LEADER_NOT_AVAILABLE,
			"the preferred leader %d is down or not in the ISR", was.Replicas[0]), nil
	case rec == nil:
		return itemError(controllerv1.ErrorCode_ERROR_CODE_ELIGIBLE_LEADERS_NOT_AVAILABLE,
			"none of the replicas %v is up", was.Replicas), nil
	}
	v.changed[id] = after(was, rec)
	return nil, rec
}
