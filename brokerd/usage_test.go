package brokerd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// usageSink stores sizes as a controller does. requests has the number of sizes in each request.
type usageSink struct {
	sizes    map[fsm.PartitionID]int64
	requests []int
	err      error
}

func (s *usageSink) send(_ context.Context, req *controllerv1.ReportUsageRequest) (*controllerv1.ReportUsageResponse, error) {
	if s.err != nil {
		return nil, s.err
	}
	if req.GetReplace() {
		s.sizes = map[fsm.PartitionID]int64{}
	}
	n := 0
	for _, t := range req.GetTopics() {
		n += len(t.GetPartitionIds())
	}
	if s.requests = append(s.requests, n); s.sizes == nil {
		return &controllerv1.ReportUsageResponse{StartOver: true}, nil
	}
	for _, t := range req.GetTopics() {
		for i, partition := range t.GetPartitionIds() {
			id := fsm.PartitionID{Topic: fsm.UUID(t.GetTopicId()), Partition: partition}
			if s.sizes[id] = t.GetSizeBytes()[i]; s.sizes[id] == removedReplica {
				delete(s.sizes, id)
			}
		}
	}
	return &controllerv1.ReportUsageResponse{}, nil
}

func listOf(sizes map[fsm.PartitionID]int64) (list []replica.LogSize) {
	for id, size := range sizes {
		list = append(list, replica.LogSize{ID: id, Bytes: size})
	}
	return list
}

func TestUsageReportsSendOnlyWhatChanged(t *testing.T) {
	t.Parallel()
	id := func(n int32) fsm.PartitionID { return fsm.PartitionID{Topic: fsm.UUID{byte(n % 7)}, Partition: n} }
	sizes := map[fsm.PartitionID]int64{}
	for n := range int32(25_000) {
		sizes[id(n)] = 1000
	}
	sink := &usageSink{}
	r := &usageReporter{send: sink.send}
	report := func(step string, want ...int) {
		t.Helper()
		sink.requests = nil
		if err := r.report(t.Context(), 1, nil, listOf(sizes)); err != nil || !slices.Equal(sink.requests, want) {
			t.Fatalf("%s: requests of %v sizes and error %v, want %v", step, sink.requests, err, want)
		}
	}
	same := func(step string) {
		t.Helper()
		if !maps.Equal(sink.sizes, sizes) {
			t.Fatalf("%s: the controller has other sizes than the broker", step)
		}
	}
	report("first", 10_000, 10_000, 5_000)
	same("first")
	sizes[id(1)] = 1010
	report("a change of 1 %", 0)
	sizes[id(1)], sizes[id(2)] = 1011, 0
	delete(sizes, id(3))
	report("growth, retention and removal", 3)
	same("growth, retention and removal")
	sizes[id(3)] = 7
	delete(sizes, id(5))
	report("one replica replaces another", 2)
	same("one replica replaces another")
	sink.sizes = nil
	report("failover", 0, 10_000, 10_000, 4_999)
	same("failover")

	sizes[id(4)], sink.err = 5000, errors.New("lost")
	if err := r.report(t.Context(), 1, nil, listOf(sizes)); !errors.Is(err, sink.err) {
		t.Fatalf("error %v, want %v", err, sink.err)
	}
	sink.err = nil
	report("after a lost request", 10_000, 10_000, 4_999)
	same("after a lost request")
}
