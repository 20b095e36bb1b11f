package fsm

import (
	"fmt"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// snapshotObject is a decoded snapshot record. Only the fields of one kind are set.
type snapshotObject struct {
	// sum is the object's hash. It is zero for producer ids, which are hashed with the guard state.
	sum            sum
	controller     *Controller
	voter          *QuorumVoter
	broker         *Broker
	topic          string
	id             PartitionID // set for topic, partition and recovery
	partition      *Partition
	resource       ConfigResource
	entry          *ConfigEntry
	recovery       *RecoveryElection
	feature        string
	level          int32 // set for feature
	quota          *Quota
	response       *StoredResponse
	acl            *ACL
	scram          *ScramCredential
	token          *Token
	denial         *Denial
	mark           *Mark
	nextProducerID int64
}

// objectFromRecord converts a snapshot record. It rejects kinds that change or remove objects, such as PartitionChange.
func objectFromRecord(r *metadatav1.Record) (o snapshotObject, err error) {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_ControllerRegistered:
		if o.controller, err = controllerFromRecord(k.ControllerRegistered); err == nil {
			o.sum = o.controller.sum()
		}
	case *metadatav1.Record_QuorumVoter:
		if o.voter, err = voterFromRecord(k.QuorumVoter); err == nil {
			o.sum = o.voter.sum()
		}
	case *metadatav1.Record_RegisterBroker:
		if o.broker, err = brokerFromRecord(k.RegisterBroker); err == nil {
			o.sum = o.broker.sum()
		}
	case *metadatav1.Record_Topic:
		return topicObjectFrom(k.Topic)
	case *metadatav1.Record_Partition:
		return partitionObjectFrom(k.Partition)
	case *metadatav1.Record_Config:
		return configObjectFrom(k.Config)
	case *metadatav1.Record_RecoveryElected:
		return recoveryObjectFrom(k.RecoveryElected)
	case *metadatav1.Record_FeatureLevel:
		return featureObjectFrom(k.FeatureLevel)
	case *metadatav1.Record_ClientQuota:
		return quotaObjectFrom(k.ClientQuota)
	case *metadatav1.Record_RequestAnswered:
		if o.response, err = responseFromRecord(k.RequestAnswered, k.RequestAnswered.GetMetadataOffset()); err == nil {
			o.sum = o.response.sum()
		}
	case *metadatav1.Record_AccessControlEntry:
		return aclObjectFrom(k.AccessControlEntry)
	case *metadatav1.Record_UserScramCredential:
		return scramObjectFrom(k.UserScramCredential)
	case *metadatav1.Record_DelegationToken:
		return tokenObjectFrom(k.DelegationToken)
	case *metadatav1.Record_DeniedCertificate:
		return denialObjectFrom(k.DeniedCertificate)
	case *metadatav1.Record_BalanceMark:
		return markObjectFrom(k.BalanceMark)
	case *metadatav1.Record_ProducerIds:
		if o.nextProducerID = k.ProducerIds.GetNextProducerId(); o.nextProducerID <= 0 {
			err = fmt.Errorf("next producer id %d must be positive", o.nextProducerID)
		}
	default:
		err = fmt.Errorf("record kind %d is not allowed in a snapshot", recordKind(r))
	}
	return o, err
}

func topicObjectFrom(r *metadatav1.Topic) (o snapshotObject, err error) {
	if o.id.Topic, err = requireUUID("topic id", r.GetTopicId()); err != nil {
		return o, err
	}
	o.topic = r.GetName()
	o.sum = topicSum(o.id.Topic, o.topic)
	return o, CheckTopicName(o.topic)
}

func partitionObjectFrom(r *metadatav1.Partition) (o snapshotObject, err error) {
	if o.id.Topic, err = requireUUID("topic id", r.GetTopicId()); err != nil {
		return o, err
	}
	o.id.Partition = r.GetPartitionId()
	p, err := PartitionFromRecord(r)
	o.partition = &p
	return o, err
}

func recoveryObjectFrom(r *metadatav1.RecoveryElected) (o snapshotObject, err error) {
	if o.id.Topic, err = requireUUID("topic id", r.GetTopicId()); err != nil {
		return o, err
	}
	o.id.Partition = r.GetPartitionId()
	if o.recovery, err = recoveryFromRecord(r); err != nil {
		return o, fmt.Errorf("recovery election: %w", err)
	}
	o.sum = o.recovery.sum(o.id)
	return o, nil
}

func featureObjectFrom(r *metadatav1.FeatureLevel) (o snapshotObject, err error) {
	o.feature, o.level = r.GetName(), r.GetLevel()
	o.sum = featureSum(o.feature, o.level)
	if o.level == 0 {
		return o, fmt.Errorf("feature %q has no level", o.feature)
	}
	return o, checkFeatureLevel(o.feature, o.level)
}

func quotaObjectFrom(r *metadatav1.ClientQuota) (o snapshotObject, err error) {
	q, set, err := quotaFromRecord(r)
	if err == nil && !set {
		err = fmt.Errorf("quota %s has no value", q.Key)
	}
	o.quota, o.sum = &q, q.sum()
	return o, err
}

func configObjectFrom(r *metadatav1.Config) (o snapshotObject, err error) {
	o.resource = ConfigResource{Type: r.GetResourceType(), Name: r.GetResourceName()}
	o.entry = &ConfigEntry{Key: r.GetKey(), Value: r.GetValue()}
	o.sum = configSum(o.resource, *o.entry)
	if r.Value == nil || r.GetKey() == "" {
		return o, fmt.Errorf("config of %s has no key or no value", o.resource)
	}
	return o, nil
}
