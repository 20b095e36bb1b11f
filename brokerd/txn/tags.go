package txn

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// The private tagged fields of requests between brokers. docs/internals/formats/broker-requests.md describes them.
// Kafka numbers its own from 0.
const (
	// tagTopicID is on each topic. A topic that was created again has the same name, and is not part of the transaction.
	tagTopicID uint32 = 20000 + iota
	// tagWaitMs is on an AddPartitionsToTxn request, and limits how long the coordinator may delay its response.
	tagWaitMs
	// tagCoordinatorEpoch is on each transaction of an AddPartitionsToTxn response.
	tagCoordinatorEpoch
	// tagPrepareOffset is on each marker of a coordinator.
	tagPrepareOffset
	// tagLeaderEpochs is on each topic of a coordinator's marker, and has an int32 for each of its partitions.
	tagLeaderEpochs
)

// tagOf returns the value of a tagged field, or nil if it is missing or does not have the given size.
func tagOf(tags *kmsg.Tags, key uint32, size int) (value []byte) {
	tags.Each(func(k uint32, v []byte) {
		if k == key && len(v) == size {
			value = v
		}
	})
	return value
}

func setNumber(tags *kmsg.Tags, key uint32, n int64) {
	tags.Set(key, binary.BigEndian.AppendUint64(nil, uint64(n)))
}

func numberOf(tags *kmsg.Tags, key uint32) (int64, bool) {
	value := tagOf(tags, key, 8)
	if value == nil {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(value)), true
}

func topicIDOf(tags *kmsg.Tags) (id fsm.UUID, ok bool) {
	n := copy(id[:], tagOf(tags, tagTopicID, len(id)))
	return id, n > 0
}

// nameOf returns the name of a topic, or "" if img does not have it.
func nameOf(img *fsm.Image, id fsm.UUID) string {
	if t, ok := img.Topic(id); ok {
		return t.Name()
	}
	return ""
}
