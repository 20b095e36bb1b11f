package main

import (
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// alterPartitions calls controller.AlterPartitions with the planted bug.
func (p Plant) alterPartitions(
	img *fsm.Image, env *controller.Env, req *controllerv1.AlterPartitionsRequest,
) controller.Decision[*controllerv1.AlterPartitionsResponse] {
	d := controller.AlterPartitions(img, env, req)
	if p != EndMovesEarly {
		return d
	}
	for _, b := range d.Batches {
		for _, r := range b.GetRecords() {
			if ch := r.GetPartitionChange(); ch.GetIsr() != nil && ch.AddingReplicas == nil {
				endEarly(img, ch)
			}
		}
	}
	return d
}

// endEarly finishes a reassignment with the current ISR.
func endEarly(img *fsm.Image, ch *metadatav1.PartitionChange) {
	topic, err := fsm.UUIDFromBytes(ch.GetTopicId())
	was, ok := img.Partition(fsm.PartitionID{Topic: topic, Partition: ch.GetPartitionId()})
	isr := minus(ch.GetIsr().GetIds(), was.Removing)
	if err != nil || !ok || len(was.Adding) < 2 || len(isr) == 0 {
		return
	}
	none := &metadatav1.BrokerIDs{}
	ch.Isr, ch.Replicas = &metadatav1.BrokerIDs{Ids: isr}, &metadatav1.BrokerIDs{Ids: minus(was.Replicas, was.Removing)}
	ch.AddingReplicas, ch.RemovingReplicas, ch.Leader = none, none, proto.Int32(isr[0])
	if len(was.Directories) > 0 {
		ch.Directories = &metadatav1.DirectoryIDs{}
		for _, id := range ch.GetReplicas().GetIds() {
			ch.Directories.Uuids = append(ch.Directories.Uuids, was.DirectoryOf(id).Bytes())
		}
	}
}

// alterReassignments calls controller.AlterReassignments with the planted bug.
func (p Plant) alterReassignments(
	img *fsm.Image, env *controller.Env, req *controllerv1.AlterReassignmentsRequest,
) controller.Decision[*controllerv1.AlterReassignmentsResponse] {
	d := controller.AlterReassignments(img, env, req)
	if p == ForgetMoves {
		d.Batches = nil
	}
	return d
}

// alterConfigs calls controller.AlterConfigs with the planted bug.
func (p Plant) alterConfigs(
	img *fsm.Image, env *controller.Env, req *controllerv1.AlterConfigsRequest,
) controller.Decision[*controllerv1.AlterConfigsResponse] {
	d := controller.AlterConfigs(img, env, req)
	if p != TuneWrong {
		return d
	}
	for _, b := range d.Batches {
		for _, r := range b.GetRecords() {
			if c := r.GetConfig(); c.GetKey() == keyMinISR && c.Value != nil {
				c.Value = proto.String("7")
			}
		}
	}
	return d
}

// heartbeat calls controller.Heartbeat with the planted bug.
func (p Plant) heartbeat(
	img *fsm.Image, env *controller.Env, req *controllerv1.SessionRequest,
) controller.Decision[*controllerv1.SessionResponse] {
	d := controller.Heartbeat(img, env, req)
	if p != StayInFailed || len(d.Batches) == 0 || d.Batches[0].GetReason().GetCode() != directoryFailed {
		return d
	}
	last := d.Batches[len(d.Batches)-1]
	last.Records = last.GetRecords()[len(last.GetRecords())-1:]
	d.Batches = []*metadatav1.Batch{last}
	return d
}

// outages are the directories that a broker reports.
func (p Plant) outages(b *broker, list [][]byte) [][]byte {
	switch {
	case p == HideOutages:
		return nil
	case p == LoseAnother && len(list) > 0:
		return append(list, b.usable()...)
	}
	return list
}

// directory returns the directory that a broker reports for a replica.
func (p Plant) directory(b *broker, is fsm.UUID) fsm.UUID {
	if p == MisplaceReplicas {
		return b.dirs[0].id
	}
	return is
}

// op plants StaleRefusals: the request skips the leadership check.
func (p Plant) op(op *active.Op) *active.Op {
	if p == StaleRefusals {
		return op.AllowStale()
	}
	return op
}

// settings returns the settings that a leader uses.
func (p Plant) settings(s topicconfig.Settings) topicconfig.Settings {
	if p == IgnoreMinISR {
		s.MinInSyncReplicas = 1
	}
	return s
}

// heard returns the delta that a broker's subscribers receive.
func (p Plant) heard(d *fsm.Delta) *fsm.Delta {
	if p != SkipConfigs || len(d.Configs) == 0 || d.Snapshot {
		return d
	}
	told := *d
	told.Configs = nil
	return &told
}
