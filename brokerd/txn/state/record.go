package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// The records are Kafka's, with two private tags (docs/internals/formats/transaction-state.md).
const (
	keyVersion, valueVersion int16 = 0, 1
	// tagTopicID, on a topic, holds its id. The numbers are far above those that Kafka assigns.
	tagTopicID = 20000
	// tagRetry, on the value, holds the producer id and the epoch that a retry may use.
	tagRetry = 20001
	// raisedVersion is the ClientTransactionVersion of a Prepare record that raised the epoch.
	raisedVersion = 2

	// fixedRecordBytes and topicRecordBytes bound the encoded fields of a record and of a topic, without names and
	// partitions.
	fixedRecordBytes, topicRecordBytes = 96, 32
)

// ErrMalformed is returned for a record that cannot be decoded.
var ErrMalformed = errors.New("malformed record in __transaction_state")

// byTopic splits a sorted list by topic. It yields each topic's first partition, and the numbers of all its partitions.
func byTopic(partitions []partition) iter.Seq2[partition, []int32] {
	return func(yield func(partition, []int32) bool) {
		numbers := make([]int32, len(partitions))
		first := 0
		for i, p := range partitions {
			numbers[i] = p.id.Partition
			if i+1 < len(partitions) && partitions[i+1].id.Topic == p.id.Topic {
				continue
			}
			if !yield(partitions[first], numbers[first:i+1:i+1]) {
				return
			}
			first = i + 1
		}
	}
}

// recordBytes bounds the size of every record of a transaction with these partitions.
func recordBytes(id string, partitions []partition) int {
	size := fixedRecordBytes + len(id) + 4*len(partitions)
	for i, p := range partitions {
		if i == 0 || p.id.Topic != partitions[i-1].id.Topic {
			size += topicRecordBytes + len(p.topic)
		}
	}
	return size
}

// encode returns the record of a status. The record of a dead id is a tombstone.
func encode(id string, st *status) machine.Record {
	key := kmsg.TxnMetadataKey{Version: keyVersion, TransactionalID: id}
	buffer := key.AppendTo(make([]byte, 0, recordBytes(id, st.partitions)))
	r := machine.Record{Key: buffer[:len(buffer):len(buffer)]}
	if st.phase == dead {
		return r
	}
	value := kmsg.NewTxnMetadataValue()
	value.Version, value.State = valueVersion, kmsg.TransactionState(st.phase)
	value.ProducerID, value.ProducerEpoch, value.TimeoutMillis = st.producerID, st.epoch, st.timeoutMs
	value.StartTimestamp, value.LastUpdateTimestamp = st.startMs, st.updatedMs
	for first, numbers := range byTopic(st.partitions) {
		topic := kmsg.TxnMetadataValueTopic{Topic: first.topic, Partitions: numbers}
		topic.UnknownTags.Set(tagTopicID, first.id.Topic[:])
		value.Topics = append(value.Topics, topic)
	}
	if st.raised {
		value.ClientTransactionVersion = raisedVersion
	}
	if st.epoch > lastEpoch {
		value.NextProducerID, value.NextProducerEpoch = st.nextID, 0
	}
	if st.retryID >= 0 {
		tag := binary.BigEndian.AppendUint64(make([]byte, 0, 10), uint64(st.retryID))
		value.UnknownTags.Set(tagRetry, binary.BigEndian.AppendUint16(tag, uint16(st.retryEpoch)))
	}
	r.Value = value.AppendTo(buffer[len(buffer):])
	return r
}

// decodeKey returns the transactional id of a record.
func decodeKey(b []byte) (string, error) {
	var key kmsg.TxnMetadataKey
	if err := key.ReadFrom(b); err != nil {
		return "", fmt.Errorf("key of %d bytes: %w", len(b), err)
	}
	if key.Version != keyVersion {
		return "", fmt.Errorf("key has version %d, expected %d", key.Version, keyVersion)
	}
	return key.TransactionalID, nil
}

// decodeValue returns the status in a record. It refuses a status that this package cannot have written.
func decodeValue(b []byte) (status, error) {
	if b == nil {
		return noRecord, nil
	}
	value := kmsg.NewTxnMetadataValue()
	if err := value.ReadFrom(b); err != nil {
		return noRecord, fmt.Errorf("value of %d bytes: %w", len(b), err)
	}
	if value.Version != valueVersion {
		return noRecord, fmt.Errorf("value has version %d, expected %d", value.Version, valueVersion)
	}
	st := noRecord
	st.phase, st.timeoutMs, st.startMs, st.updatedMs = phase(value.State), value.TimeoutMillis, value.StartTimestamp, value.LastUpdateTimestamp
	st.setCurrent(producer{value.ProducerID, value.ProducerEpoch})
	st.raised = st.phase.prepared() && value.ClientTransactionVersion >= raisedVersion
	if st.epoch > lastEpoch {
		st.nextID = value.NextProducerID
	}
	switch retry := findTag(&value.UnknownTags, tagRetry); len(retry) {
	case 0:
	case 10:
		st.setRetry(producer{int64(binary.BigEndian.Uint64(retry)), int16(binary.BigEndian.Uint16(retry[8:]))})
	default:
		return noRecord, fmt.Errorf("retry epoch has %d bytes, expected 10", len(retry))
	}
	for _, t := range value.Topics {
		id := findTag(&t.UnknownTags, tagTopicID)
		if len(id) != len(fsm.UUID{}) {
			return noRecord, fmt.Errorf("id of topic %.60q has %d bytes, expected 16", t.Topic, len(id))
		}
		for _, number := range t.Partitions {
			st.partitions = append(st.partitions, partition{fsm.PartitionID{Topic: fsm.UUID(id), Partition: number}, t.Topic})
		}
	}
	st.partitions = union(st.partitions, nil)
	return st, st.check()
}

func (st *status) check() error {
	switch {
	case st.phase < empty || st.phase > completeAbort:
		return fmt.Errorf("state is %d, expected %d to %d", st.phase, empty, completeAbort)
	case st.producerID < 0 || st.epoch < 0 || st.timeoutMs <= 0:
		return fmt.Errorf("producer id %d, epoch %d or timeout %d ms is out of range", st.producerID, st.epoch, st.timeoutMs)
	case st.retry() != noProducer && (st.retryID < 0 || st.retryEpoch < 0):
		return fmt.Errorf("retry producer id %d or epoch %d is negative", st.retryID, st.retryEpoch)
	case st.epoch > lastEpoch && (!st.raised || st.nextID < 0):
		return fmt.Errorf("state %s has epoch %d without a next producer id", st.phase, st.epoch)
	case !st.phase.open() && len(st.partitions) > 0:
		return fmt.Errorf("state %s has %d partitions, expected 0", st.phase, len(st.partitions))
	}
	return nil
}

func findTag(tags *kmsg.Tags, tag uint32) (value []byte) {
	tags.Each(func(key uint32, b []byte) {
		if key == tag {
			value = b
		}
	})
	return value
}
