package controller

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// usagePageReplicas ends a page of DescribeUsage after the broker that reaches it. That keeps a response at a few
// megabytes.
const usagePageReplicas = 100_000

// UsageSnapshot has the complete report of each broker that sent one. It never changes, so any goroutine may read it.
type UsageSnapshot map[int32]BrokerUsage

// BrokerUsage is what one broker has reported.
type BrokerUsage struct {
	Directories []*controllerv1.DirectoryUsage
	// Sizes has the bytes of each replica.
	Sizes map[fsm.PartitionID]int64
}

// DescribeUsage returns the current reports. The caller encodes them outside the event loop, with [UsageSnapshot.Page].
func DescribeUsage(img *fsm.Image, env *Env, _ *controllerv1.DescribeUsageRequest) Decision[UsageSnapshot] {
	return Decision[UsageSnapshot]{Reply: env.UsageReports.Snapshot(img)}
}

// Page encodes the reports of some brokers, starting with the id first.
func (s UsageSnapshot) Page(first int32) *controllerv1.DescribeUsageResponse {
	page, replicas := &controllerv1.DescribeUsageResponse{}, 0
	for _, id := range slices.Sorted(maps.Keys(s)) {
		if id < first {
			continue
		}
		if replicas >= usagePageReplicas {
			page.NextBrokerId = id
			break
		}
		replicas += len(s[id].Sizes)
		page.Brokers = append(page.Brokers, &controllerv1.BrokerUsage{BrokerId: id, Directories: s[id].Directories, Topics: topicUsages(s[id].Sizes)})
	}
	return page
}

func topicUsages(sizes map[fsm.PartitionID]int64) []*controllerv1.TopicUsage {
	var topics []*controllerv1.TopicUsage
	var t *controllerv1.TopicUsage
	for _, id := range slices.SortedFunc(maps.Keys(sizes), comparePartitions) {
		if t == nil || fsm.UUID(t.GetTopicId()) != id.Topic {
			t = &controllerv1.TopicUsage{TopicId: id.Topic.Bytes()}
			topics = append(topics, t)
		}
		t.PartitionIds, t.SizeBytes = append(t.PartitionIds, id.Partition), append(t.SizeBytes, sizes[id])
	}
	return topics
}

// AddPage is the reverse of Page. It builds a snapshot that is not yet shared.
func (s UsageSnapshot) AddPage(page *controllerv1.DescribeUsageResponse) error {
	for _, b := range page.GetBrokers() {
		if err := checkUsage(b.GetDirectories(), b.GetTopics(), maxReportReplicas+maxUsageReplicas); err != nil {
			return fmt.Errorf("the usage of broker %d is invalid: %w", b.GetBrokerId(), err)
		}
		usage := BrokerUsage{Directories: b.GetDirectories(), Sizes: map[fsm.PartitionID]int64{}}
		storeSizes(usage.Sizes, b.GetTopics())
		s[b.GetBrokerId()] = usage
	}
	return nil
}

// Usage returns the input of [planner.Plan]. It visits every partition, so the event loop must not call it.
func (s UsageSnapshot) Usage(img *fsm.Image) planner.Usage {
	u := planner.Usage{Sizes: map[fsm.PartitionID]int64{}, Copied: map[planner.ReplicaID]int64{}, Directories: s.directories(img)}
	for topic := range img.Topics() {
		for n, p := range topic.Partitions() {
			id := fsm.PartitionID{Topic: topic.ID(), Partition: n}
			if size, ok := s.size(id, p); ok {
				u.Sizes[id] = size
			}
			for _, broker := range p.Adding {
				u.Copied[planner.ReplicaID{Partition: id, Broker: broker}] = s[broker].Sizes[id]
			}
		}
	}
	return u
}

// size returns the size of the leader's log. If that is unknown, it returns the size of the largest replica.
func (s UsageSnapshot) size(id fsm.PartitionID, p fsm.Partition) (size int64, known bool) {
	if size, ok := s[p.Leader].Sizes[id]; ok {
		return size, true
	}
	for _, broker := range p.Replicas {
		if n, ok := s[broker].Sizes[id]; ok {
			size, known = max(size, n), true
		}
	}
	return size, known
}

// bytesOn returns the size of the partitions of which a broker has a replica. It needs no report from that broker.
func (s UsageSnapshot) bytesOn(img *fsm.Image, broker int32) (bytes int64) {
	for id := range img.PartitionsOf(broker) {
		p, _ := img.Partition(id)
		size, _ := s.size(id, p)
		bytes += size
	}
	return bytes
}

// directories returns the log directories by broker. Strays count as free space, because a broker deletes them before
// it refuses a record. So do the replicas that become strays with the broker's next report.
func (s UsageSnapshot) directories(img *fsm.Image) map[int32][]planner.DirectoryUsage {
	reclaimable := map[string]int64{}
	for id, b := range s {
		if len(b.Directories) == 0 {
			continue
		}
		for _, d := range b.Directories {
			reclaimable[diskOf(d)] += d.GetReclaimableBytes()
		}
		// The image no longer has the directory of a departed replica. Most moves leave the fullest one.
		fullest := slices.MinFunc(b.Directories, func(x, y *controllerv1.DirectoryUsage) int { return cmp.Compare(freeShare(x), freeShare(y)) })
		reclaimable[diskOf(fullest)] += b.departed(img, id)
	}
	all := make(map[int32][]planner.DirectoryUsage, len(s))
	for id, b := range s {
		for _, d := range b.Directories {
			all[id] = append(all[id], planner.DirectoryUsage{
				ID: fsm.UUID(d.GetDirectory()), FileSystem: d.GetFileSystem(),
				Capacity: d.GetCapacityBytes(), Free: min(d.GetFreeBytes()+reclaimable[diskOf(d)], d.GetCapacityBytes()),
			})
		}
	}
	return all
}

// departed returns the bytes of the reported replicas that img no longer assigns to the broker.
func (b BrokerUsage) departed(img *fsm.Image, broker int32) (bytes int64) {
	for id, size := range b.Sizes {
		if p, _ := img.Partition(id); !slices.Contains(p.Replicas, broker) {
			bytes += size
		}
	}
	return bytes
}

// diskOf returns a name that is equal for directories that share their free space.
func diskOf(d *controllerv1.DirectoryUsage) string {
	return cmp.Or(d.GetFileSystem(), string(d.GetDirectory()))
}

func freeShare(d *controllerv1.DirectoryUsage) float64 {
	return float64(d.GetFreeBytes()+d.GetReclaimableBytes()) / float64(max(d.GetCapacityBytes(), 1))
}
