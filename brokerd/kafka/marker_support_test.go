package kafka

import (
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

func (f *fakeReplicas) AppendMarker(id fsm.PartitionID, _ recordbatch.Marker, _ replica.MarkerOptions) (replica.Appended, error) {
	return replica.Appended{ID: id}, f.appendErr
}
