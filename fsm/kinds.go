package fsm

import (
	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A new kind of object gets a file with its table, like denial.go, a field in Delta, and an entry in each of the four
// lists of this file. Brokers, quorum nodes, topics, partitions and configs have no table, but code of their own.

// tables lists the tables in the order of a snapshot, so a new one goes to the end.
var tables = []anyTable{
	recoveryTable, featureTable, quotaTable, responseTable, aclTable, scramTable, tokenTable, voterTable, denialTable,
	markTable, mirrorTable, topicMirrorTable,
}

// tableMaps holds the objects of the tables in an Image.
type tableMaps struct {
	// recoveries holds the elections for which some inventories were missing. Invariant: the partitions exist.
	recoveries *immutable.SortedMap[PartitionID, *RecoveryElection]
	// features holds only levels above 0.
	features *immutable.SortedMap[string, int32]
	quotas   *immutable.SortedMap[quotaID, float64]
	// responses holds the latest stored responses, by metadata offset.
	responses *immutable.SortedMap[int64, *StoredResponse]
	acls      *immutable.SortedMap[UUID, ACL]
	scram     *immutable.SortedMap[ScramID, ScramCredential]
	tokens    *immutable.SortedMap[string, *Token]
	voters    *immutable.SortedMap[int32, *QuorumVoter]
	denials   *immutable.SortedMap[string, Denial]
	marks     *immutable.SortedMap[MarkKey, Mark]
	mirrors   *immutable.SortedMap[string, Mirror]
	// topicMirrors is keyed by topic name. Invariant: the mirror exists, and so does a topic that is not promoted.
	topicMirrors *immutable.SortedMap[string, TopicMirror]
}

// objectKind is hashed before an object's fields, so that objects of different kinds never have the same encoding. The
// values are part of the digest: add new kinds only at the end.
type objectKind byte

const (
	guardObject objectKind = iota + 1
	brokerObject
	controllerObject
	topicObject
	partitionObject
	configObject
	recoveryObject
	featureObject
	quotaObject
	responseObject
	aclObject
	scramObject
	tokenObject
	voterObject
	denialObject
	markObject
	mirrorObject
	topicMirrorObject
)

// tableRecord folds a record that changes a table.
func (f *fold) tableRecord(r *metadatav1.Record) error {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_RecoveryElected:
		return f.recoveryElected(k.RecoveryElected)
	case *metadatav1.Record_FeatureLevel:
		return f.featureLevel(k.FeatureLevel)
	case *metadatav1.Record_ClientQuota:
		return f.clientQuota(k.ClientQuota)
	case *metadatav1.Record_RequestAnswered:
		return f.requestAnswered(k.RequestAnswered)
	case *metadatav1.Record_QuorumVoter:
		return f.quorumVoter(k.QuorumVoter)
	case *metadatav1.Record_BalanceMark:
		return f.balanceMark(k.BalanceMark)
	case *metadatav1.Record_AccessControlEntry:
		return f.accessControlEntry(k.AccessControlEntry)
	case *metadatav1.Record_RemoveAccessControlEntry:
		return f.removeAccessControlEntry(k.RemoveAccessControlEntry)
	case *metadatav1.Record_UserScramCredential:
		return f.userScramCredential(k.UserScramCredential)
	case *metadatav1.Record_RemoveUserScramCredential:
		return f.removeUserScramCredential(k.RemoveUserScramCredential)
	case *metadatav1.Record_DelegationToken:
		return f.delegationToken(k.DelegationToken)
	case *metadatav1.Record_RemoveDelegationToken:
		return f.removeDelegationToken(k.RemoveDelegationToken)
	case *metadatav1.Record_DeniedCertificate:
		return f.deniedCertificate(k.DeniedCertificate)
	case *metadatav1.Record_RemoveDeniedCertificate:
		return f.removeDeniedCertificate(k.RemoveDeniedCertificate)
	case *metadatav1.Record_Mirror:
		return f.mirror(k.Mirror)
	case *metadatav1.Record_RemoveMirror:
		return f.removeMirror(k.RemoveMirror)
	case *metadatav1.Record_TopicMirror:
		return f.topicMirror(k.TopicMirror)
	default:
		return violation(0, "record", "unknown record kind")
	}
}
