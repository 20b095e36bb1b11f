package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cockroachdb/datadriven"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// cmdUsage sends a usage report, in GiB: "usage 1 free=40,10 foo-0=30". Each disk has 100 GiB and a reserve of 1 GiB.
// The report replaces the last one, unless it has a sequence. A size of -1 removes a replica.
func (w *world) cmdUsage(d *datadriven.TestData) string {
	o := w.options(d)
	b, _ := w.img.Broker(toID(w.t, d.CmdArgs[0].Key))
	req := &controllerv1.ReportUsageRequest{
		BrokerId: b.ID, BrokerEpoch: int64(o.number("epoch", int(b.Epoch))),
		Sequence: int64(o.number("sequence", 0)), Replace: !o.has("sequence"), More: o.has("more"),
	}
	for i, free := range o.list("free") {
		req.Directories = append(req.Directories, &controllerv1.DirectoryUsage{
			Directory: fsm.UUID{0xd0, byte(i), 15: byte(b.ID)}.Bytes(), FileSystem: o.text("fs", ""), CapacityBytes: 100 << 30,
			FreeBytes:        int64(toInt(w.t, free)) << 30,
			ReclaimableBytes: int64(o.number("strays", 0)) << 30, ReserveBytes: 1 << 30,
		})
	}
	for _, arg := range d.CmdArgs {
		if strings.Contains(arg.Key, "-") {
			name, index := w.partition(arg.Key)
			t, _ := w.img.TopicByName(name)
			size := max(int64(toInt(w.t, arg.Vals[0]))<<30, removedReplica)
			req.Topics = append(req.Topics,
				&controllerv1.TopicUsage{TopicId: t.ID().Bytes(), PartitionIds: []int32{index}, SizeBytes: []int64{size}})
		}
	}
	return commit(w, ReportUsage(w.img, w.env, req), func(r *controllerv1.ReportUsageResponse) string {
		if r.GetStartOver() {
			return "start over\n"
		}
		return ""
	})
}

// cmdDescribeUsage prints the reports as a client of DescribeUsage decodes them.
func (w *world) cmdDescribeUsage(*datadriven.TestData) string {
	got := UsageSnapshot{}
	if err := got.AddPage(DescribeUsage(w.img, w.env, nil).Reply.Page(0)); err != nil {
		w.t.Fatalf("%v", err)
	}
	var out strings.Builder
	for _, broker := range slices.Sorted(maps.Keys(got)) {
		fmt.Fprintf(&out, "broker %d: %s free", broker, planner.BytesText(got[broker].Directories[0].GetFreeBytes()))
		for _, id := range slices.SortedFunc(maps.Keys(got[broker].Sizes), comparePartitions) {
			fmt.Fprintf(&out, ", %s-%d has %s",
				w.topicName(id.Topic.Bytes()), id.Partition, planner.BytesText(got[broker].Sizes[id]))
		}
		out.WriteString("\n")
	}
	return fmt.Sprintf("%smissing: %v\n", &out, w.env.UsageReports.Missing(w.img))
}
