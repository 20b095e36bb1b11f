package past

import (
	"errors"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/history"
)

// step is one batch, in a compact form. It is immutable.
type step struct {
	// first and last are the metadata offsets of its records.
	first, last     int64
	timeMs          int64
	controllerEpoch int64
	// records is an encoded Batch with only the records.
	records []byte
	// detail is an encoded HistoryEvent with the cause, the reason, and the changes other than those of partitions.
	detail []byte
	// partitions are formatted only when a page shows them, because one batch can have thousands.
	partitions []partitionChange
	// partitionEffect sums up the partitions if changedPartitions is above 1.
	partitionEffect string
	// changedPartitions does not count those of a created or deleted topic. otherChanges counts those in detail.
	changedPartitions, otherChanges int32
	// numbers has the numberBit of each partition, so that a search need not read most lists of partitions.
	numbers uint32
	lane    uint8 // an index of Lanes
	flags   stepFlags
}

func numberBit(partition int32) uint32 { return 1 << (partition % 32) }

type stepFlags uint8

const (
	failure stepFlags = 1 << iota
	// hidden marks a claim that keeps the controller epoch. The history omits it too.
	hidden
	// newTerm marks any other claim.
	newTerm
	// ofBroker and ofTopic mean that detail has a change of a broker or a topic, or of its configs.
	ofBroker
	ofTopic
)

func (s *step) is(f stepFlags) bool { return s.flags&f != 0 }

func (s *step) set(f stepFlags, on bool) {
	if on {
		s.flags |= f
	}
}

// partitionChange is a [fsm.PartitionDelta].
type partitionChange struct {
	topic string
	// states is the encoded Partition record before the change, and from split on the one after it. Either is empty if the
	// partition did not exist.
	states string
	number int32
	split  int32
	// withTopic is set if the whole topic was created or deleted.
	withTopic bool
}

func newStep(batch *metadatav1.Batch, d *fsm.Delta, before, after *fsm.Image) (s step, err error) {
	s = step{first: before.NextOffset(), last: after.AppliedOffset(), timeMs: batch.GetTimeMs(), controllerEpoch: after.ControllerEpoch()}
	if err := s.addPartitions(d); err != nil {
		return s, err
	}
	others := *d
	others.Topics = slices.Clone(d.Topics)
	for i := range others.Topics {
		others.Topics[i].Partitions = nil
	}
	changes := append(history.Changes(&others, before, after), credentialChanges(batch)...)
	s.otherChanges = int32(len(changes))
	s.classify(batch, d, before.ControllerEpoch() != after.ControllerEpoch())
	var detailErr error
	s.records, err = proto.Marshal(&metadatav1.Batch{Records: batch.GetRecords()})
	s.detail, detailErr = proto.Marshal(&quorumv1.HistoryEvent{Cause: batch.GetCause(), Reason: batch.GetReason(), Changes: changes})
	return s, errors.Join(err, detailErr)
}

func (s *step) addPartitions(d *fsm.Delta) error {
	total := 0
	for _, t := range d.Topics {
		total += len(t.Partitions)
	}
	s.partitions = make([]partitionChange, 0, total)
	var states []byte
	for _, t := range d.Topics {
		for _, p := range t.Partitions {
			c := partitionChange{topic: t.Name, number: p.Partition, withTopic: t.Old == nil || t.New == nil}
			old, err := appendState(states[:0], p.Old)
			if err != nil {
				return err
			}
			if states, err = appendState(old, p.New); err != nil {
				return err
			}
			c.states, c.split, s.numbers = string(states), int32(len(old)), s.numbers|numberBit(p.Partition)
			if s.partitions = append(s.partitions, c); !c.withTopic {
				s.changedPartitions++
			}
		}
	}
	return nil
}

// appendState encodes a partition without its id. That is never empty, because a partition has replicas.
func appendState(to []byte, p *fsm.Partition) ([]byte, error) {
	if p == nil {
		return to, nil
	}
	r := p.Record(fsm.PartitionID{})
	r.TopicId = nil
	return proto.MarshalOptions{}.MarshalAppend(to, r)
}

// credentialChanges describes the records of SCRAM credentials.
// A public image has no credentials, so no delta has them.
func credentialChanges(batch *metadatav1.Batch) (list []*quorumv1.HistoryChange) {
	for _, r := range batch.GetRecords() {
		if c := r.GetUserScramCredential(); c != nil {
			id := fsm.ScramID{User: c.GetName(), Mechanism: fsm.ScramMechanism(c.GetMechanism())}
			list = append(list, history.CredentialSet(fsm.ScramCredential{ScramID: id, Iterations: c.GetIterations()}))
		} else if c := r.GetRemoveUserScramCredential(); c != nil {
			list = append(list,
				history.CredentialRemoved(fsm.ScramID{User: c.GetName(), Mechanism: fsm.ScramMechanism(c.GetMechanism())}))
		}
	}
	return list
}

// bytes estimates the memory of the step. An eighth is added, because the allocator rounds sizes up.
func (s *step) bytes() int {
	n := int(unsafe.Sizeof(*s)) + len(s.records) + len(s.detail) + len(s.partitionEffect)
	for i := range s.partitions {
		n += int(unsafe.Sizeof(s.partitions[i])) + len(s.partitions[i].states)
	}
	return n + n/8
}

// event decodes detail.
func (s *step) event() *quorumv1.HistoryEvent {
	e := &quorumv1.HistoryEvent{}
	mustDecode(proto.Unmarshal(s.detail, e))
	e.MetadataOffset, e.NextMetadataOffset, e.TimeMs, e.ControllerEpoch = s.first, s.last+1, s.timeMs, s.controllerEpoch
	return e
}

// describe returns the change as `skiff history` shows it.
func (c *partitionChange) describe() *quorumv1.HistoryChange {
	return history.PartitionChange(c.topic,
		fsm.PartitionDelta{Partition: c.number, Old: decodeState(c.states[:c.split]), New: decodeState(c.states[c.split:])})
}

func decodeState(encoded string) *fsm.Partition {
	if encoded == "" {
		return nil
	}
	r := &metadatav1.Partition{}
	mustDecode(proto.Unmarshal([]byte(encoded), r))
	p, err := fsm.PartitionFromRecord(r)
	mustDecode(err)
	return &p
}

// mustDecode checks the decoding of bytes that this package has encoded, and that never left memory.
func mustDecode(err error) {
	if err != nil {
		panic("past: cannot decode a step: " + err.Error())
	}
}
