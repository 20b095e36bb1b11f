package controller

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// room checks that the moves of one request fit on their brokers. A replica that leaves frees nothing until its move is
// complete. Without a report of the size or of the disks, a move is accepted: a broker stops copying at its reserve.
type room struct {
	img   *fsm.Image
	usage UsageSnapshot
	// disks has the disks of each broker that has reported. Brokers on the same file systems share an entry.
	disks map[int32]*disks
}

// disks is the space of the log directories that accept new replicas.
type disks struct {
	brokers       []int32
	free, reserve int64
	// smallest is the room in the fullest of them. A replica cannot span two, and the broker may choose any.
	smallest int64
	// incoming is what the running moves and those of this request still have to copy. counted is true once it is known.
	incoming int64
	counted  bool
}

func newRoom(img *fsm.Image, reports *UsageReports) room {
	r := room{img: img, usage: reports.borrow(img), disks: map[int32]*disks{}}
	byName := map[string]*disks{}
	for b := range img.Brokers() {
		d, names := &disks{smallest: math.MaxInt64}, []string{}
		for _, dir := range r.usage[b.ID].candidates(b.CordonedDirectories) {
			if slices.Contains(names, diskOf(dir)) {
				continue
			}
			free := dir.GetFreeBytes() + dir.GetReclaimableBytes()
			reserve := min(dir.GetReserveBytes(), free)
			d.free, d.reserve, d.smallest = d.free+free, d.reserve+reserve, min(d.smallest, free-reserve)
			names = append(names, diskOf(dir))
		}
		if len(names) == 0 {
			continue
		}
		slices.Sort(names)
		name := strings.Join(names, "\n")
		if byName[name] == nil {
			byName[name] = d
		}
		r.disks[b.ID], byName[name].brokers = byName[name], append(byName[name].brokers, b.ID)
	}
	return r
}

// candidates returns the directories among which a broker chooses for an adding replica: those that are not cordoned,
// and have at least half the free space of the emptiest one.
func (b BrokerUsage) candidates(cordoned []fsm.UUID) []*controllerv1.DirectoryUsage {
	var open []*controllerv1.DirectoryUsage
	most := int64(0)
	for _, d := range b.Directories {
		if d.GetCapacityBytes() > 0 && !slices.Contains(cordoned, fsm.UUID(d.GetDirectory())) {
			open, most = append(open, d), max(most, d.GetFreeBytes())
		}
	}
	return slices.DeleteFunc(open, func(d *controllerv1.DirectoryUsage) bool { return d.GetFreeBytes() < most/2 })
}

// missing returns the bytes that a broker has to copy of a partition.
func (r room) missing(id fsm.PartitionID, p fsm.Partition, broker int32) int64 {
	if slices.Contains(p.ISR, broker) {
		return 0
	}
	size, _ := r.usage.size(id, p)
	return max(size-r.usage[broker].Sizes[id], 0)
}

// of returns the disks of a broker, or nil if they are unknown. The first call visits the broker's partitions.
func (r room) of(broker int32) *disks {
	d := r.disks[broker]
	if d == nil || d.counted {
		return d
	}
	d.counted = true
	for _, b := range d.brokers {
		for id := range r.img.PartitionsOf(b) {
			if p, _ := r.img.Partition(id); slices.Contains(p.Adding, b) {
				d.incoming += r.missing(id, p, b)
			}
		}
	}
	return d
}

// admit replaces the adding replicas of a partition in the account, or returns why the new ones do not fit.
func (r room) admit(id fsm.PartitionID, was fsm.Partition, adding []int32) *controllerv1.Error {
	change := map[*disks]int64{}
	for _, broker := range without(was.Adding, adding...) {
		change[r.of(broker)] -= r.missing(id, was, broker)
	}
	for _, broker := range without(adding, was.Adding...) {
		d, need := r.of(broker), r.missing(id, was, broker)
		if d == nil || need == 0 {
			continue
		}
		if why := d.whyNoRoom(need, d.incoming+change[d]); why != "" {
			return badAssignment("the partition needs %s on broker %d, which %s; choose another broker, or free space first",
				planner.BytesText(need), broker, why)
		}
		change[d] += need
	}
	for d, bytes := range change {
		if d != nil {
			d.incoming += bytes
		}
	}
	return nil
}

func (d *disks) whyNoRoom(need, incoming int64) string {
	if left := d.free - d.reserve - incoming; need > left {
		return fmt.Sprintf("has room for %s (%s free, %s reserved, %s for other moves)",
			planner.BytesText(max(left, 0)), planner.BytesText(d.free),
			planner.BytesText(d.reserve), planner.BytesText(incoming))
	}
	if need > d.smallest {
		return fmt.Sprintf("may put it into a log directory with room for %s", planner.BytesText(d.smallest))
	}
	return ""
}
