package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// partitionOf returns a partition of a topic, which may be nil, and reports whether it exists.
func partitionOf(topic *fsm.Topic, number int32) (partition, bool) {
	if topic == nil || number < 0 || number >= topic.NumPartitions() {
		return partition{}, false
	}
	return partition{fsm.PartitionID{Topic: topic.ID(), Partition: number}, topic.Name()}, true
}

// receivePartitions adds all partitions or none. They must be in the coordinator's own image, because it later takes
// a partition that is missing there for deleted, and sends it no marker.
func (s *Transactions) receivePartitions(c *machine.Call, req *kmsg.AddPartitionsToTxnRequest) {
	w := waiter{call: c, producer: producer{req.ProducerID, req.ProducerEpoch}, adds: true}
	for _, t := range req.Topics {
		topic, _ := s.image.TopicByName(t.Topic)
		for _, number := range t.Partitions {
			p, ok := partitionOf(topic, number)
			if !ok {
				s.reply(c, answerPartitions(req, s.codeOfUnattempted))
				return
			}
			w.partitions = append(w.partitions, p)
		}
	}
	s.enqueue(w)
}

func (s *Transactions) codeOfUnattempted(name string, number int32) int16 {
	topic, _ := s.image.TopicByName(name)
	if _, ok := partitionOf(topic, number); !ok {
		return kerr.UnknownTopicOrPartition.Code
	}
	return kerr.OperationNotAttempted.Code
}

func (s *Transactions) receiveOffsets(c *machine.Call, req *kmsg.AddOffsetsToTxnRequest) {
	topic, ok := s.image.TopicByName(s.cfg.OffsetsTopic)
	if !ok {
		s.refuse(c, kerr.CoordinatorNotAvailable) // the topic is being created
		return
	}
	p, _ := partitionOf(topic, s.cfg.GroupPartition(req.Group, topic.NumPartitions()))
	s.enqueue(waiter{call: c, producer: producer{req.ProducerID, req.ProducerEpoch}, partitions: []partition{p}, adds: true})
}

// serveAdditions serves the additions at the front of the queue with one Ongoing record.
func (s *Transactions) serveAdditions(e *entry) {
	st := e.status()
	next := st
	if st.phase != ongoing {
		next.phase, next.startMs = ongoing, s.now.UnixMilli()
		next.setRetry(noProducer)
	}
	for len(e.waiting) > 0 && e.waiting[0].adds {
		if !s.admit(e, &st) {
			continue
		}
		w := e.pop()
		// A client's addition is always written. On a coordinator that has been replaced, the open transaction can be an
		// earlier one that is decided. A TV1 producer would then append before that one's marker, and the write fails there.
		_, fromBroker := w.call.Request.(*VerifyRequest)
		if fromBroker && st.phase == ongoing &&
			!slices.ContainsFunc(w.partitions, func(p partition) bool { return !st.has(p) }) {
			s.reply(w.call, s.success(w.call.Request, st.current()))
			continue
		}
		all := union(next.partitions, w.partitions)
		switch growth := len(all) - len(st.partitions); {
		case recordBytes(e.id, all) > recordBytesMax:
			s.refuse(w.call, kerr.TransactionAbortable)
		case (growth > 0 || st.phase != ongoing) && !s.cfg.Budget.Allows(Work, busyBytes+partitionBytes*growth):
			s.refuse(w.call, kerr.CoordinatorNotAvailable)
		default:
			next.partitions = all
			e.answering = append(e.answering, w)
		}
	}
	if len(e.answering) > 0 {
		s.write(e, next)
	}
}
