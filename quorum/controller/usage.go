package controller

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// Limits for the usage of one broker (I20).
const (
	// maxUsageReplicas is the number of sizes in one request. The event loop stores that many in about a millisecond.
	maxUsageReplicas    = 10_000
	maxUsageDirectories = 1_000
	// maxUsageBytes is a pebibyte. It keeps sums of sizes far from an overflow.
	maxUsageBytes = 1 << 50
	// removedReplica is the size with which a broker reports that it no longer has a replica.
	removedReplica = -1
)

// UsageReports holds the free space and the replica sizes that each broker has reported.
//
// It is soft state, and is not safe for concurrent use. A broker sends only what changed. If a request is missing, as
// after a failover, the controller asks for everything again. Reading from a nil *UsageReports finds no reports.
type UsageReports struct {
	brokers map[int32]*usageReport
	changes uint64
}

// usageReport is the sum of one broker's requests.
type usageReport struct {
	epoch, sequence int64
	// complete is true once the broker has sent the size of each of its replicas.
	complete    bool
	directories []*controllerv1.DirectoryUsage
	sizes       map[fsm.PartitionID]int64
	// shared is true if a UsageSnapshot refers to sizes. The next change then copies the map.
	shared bool
}

// NewUsageReports returns an empty state.
func NewUsageReports() *UsageReports { return &UsageReports{brokers: map[int32]*usageReport{}} }

// Changes returns a number that grows with every stored request.
func (r *UsageReports) Changes() uint64 {
	if r == nil {
		return 0
	}
	return r.changes
}

// Reset drops all reports. It is called when a claim opens.
func (r *UsageReports) Reset() { clear(r.brokers) }

// of returns the complete report of a broker's current registration, or nil. A fenced broker keeps its last report.
func (r *UsageReports) of(img *fsm.Image, broker int32) *usageReport {
	if r == nil {
		return nil
	}
	report := r.brokers[broker]
	if report == nil || !report.complete {
		return nil
	}
	if _, ok := currentRegistration(img, broker, report.epoch); !ok {
		return nil
	}
	return report
}

// Missing returns the unfenced brokers without a complete report.
// They are starting, or have not yet noticed a failover.
func (r *UsageReports) Missing(img *fsm.Image) []int32 {
	var missing []int32
	for b := range img.Brokers() {
		if !b.Fenced && r.of(img, b.ID) == nil {
			missing = append(missing, b.ID)
		}
	}
	return missing
}

// Snapshot returns the complete reports. Its cost follows the number of brokers, so the event loop may call it.
func (r *UsageReports) Snapshot(img *fsm.Image) UsageSnapshot {
	s := r.borrow(img)
	for id := range s {
		r.brokers[id].shared = true
	}
	return s
}

// borrow is like Snapshot, but the result is valid only during the current decision.
func (r *UsageReports) borrow(img *fsm.Image) UsageSnapshot {
	s := UsageSnapshot{}
	for b := range img.Brokers() {
		if report := r.of(img, b.ID); report != nil {
			s[b.ID] = BrokerUsage{Directories: report.directories, Sizes: report.sizes}
		}
	}
	return s
}

// ReportUsage stores what a broker reports. It writes no record.
func ReportUsage(img *fsm.Image, env *Env, req *controllerv1.ReportUsageRequest) Decision[*controllerv1.ReportUsageResponse] {
	if b, ok := currentRegistration(img, req.GetBrokerId(), req.GetBrokerEpoch()); !ok {
		stale := staleBroker(b, req.GetBrokerId(), req.GetBrokerEpoch())
		return refuse[*controllerv1.ReportUsageResponse](stale.GetCode(), "%s", stale.GetMessage())
	}
	was := env.UsageReports.brokers[req.GetBrokerId()]
	err := checkUsage(req.GetDirectories(), req.GetTopics(), maxUsageReplicas)
	if err == nil && !req.GetReplace() {
		// The sequence is equal if the broker retries a request. Storing it again changes nothing.
		if was == nil || was.epoch != req.GetBrokerEpoch() ||
			req.GetSequence() != was.sequence && req.GetSequence() != was.sequence+1 {
			return Decision[*controllerv1.ReportUsageResponse]{Reply: &controllerv1.ReportUsageResponse{StartOver: true}}
		}
		if len(was.sizes) > maxReportReplicas {
			err = fmt.Errorf("it has more than %d replicas", maxReportReplicas)
		}
	}
	if err != nil {
		return refuse[*controllerv1.ReportUsageResponse](controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the usage report of broker %d is invalid: %v", req.GetBrokerId(), err)
	}
	return Decision[*controllerv1.ReportUsageResponse]{
		Reply:  &controllerv1.ReportUsageResponse{},
		Update: func(s *SoftState) { s.UsageReports.store(img, req) },
	}
}

func checkUsage(dirs []*controllerv1.DirectoryUsage, topics []*controllerv1.TopicUsage, replicasMax int) error {
	if n := len(dirs); n > maxUsageDirectories {
		return fmt.Errorf("it has %d directories, but the limit is %d", n, maxUsageDirectories)
	}
	for _, d := range dirs {
		if _, err := fsm.UUIDFromBytes(d.GetDirectory()); err != nil {
			return fmt.Errorf("directory: %w", err)
		}
		if min(d.GetCapacityBytes(), d.GetFreeBytes(), d.GetReclaimableBytes(), d.GetReserveBytes()) < 0 {
			return errors.New("a directory has a negative size")
		}
	}
	replicas := 0
	for _, t := range topics {
		if err := checkTopicUsage(t); err != nil {
			return err
		}
		replicas += len(t.GetPartitionIds())
	}
	if replicas > replicasMax {
		return fmt.Errorf("it has %d replicas, but the limit is %d", replicas, replicasMax)
	}
	return nil
}

func checkTopicUsage(t *controllerv1.TopicUsage) error {
	if _, err := fsm.UUIDFromBytes(t.GetTopicId()); err != nil {
		return fmt.Errorf("topic id: %w", err)
	}
	if len(t.GetPartitionIds()) != len(t.GetSizeBytes()) {
		return fmt.Errorf("a topic has %d partitions and %d sizes", len(t.GetPartitionIds()), len(t.GetSizeBytes()))
	}
	if slices.ContainsFunc(t.GetSizeBytes(), func(size int64) bool { return size < removedReplica || size > maxUsageBytes }) {
		return fmt.Errorf("a replica's size is not between %d and %d", removedReplica, int64(maxUsageBytes))
	}
	return nil
}

// store adds a valid request to its broker's report.
func (r *UsageReports) store(img *fsm.Image, req *controllerv1.ReportUsageRequest) {
	r.changes++
	if req.GetReplace() {
		// An unregistered broker leaves its report behind. Dropping it here bounds the memory without a hook in each removal.
		maps.DeleteFunc(r.brokers, func(id int32, report *usageReport) bool {
			_, current := currentRegistration(img, id, report.epoch)
			return !current
		})
		r.brokers[req.GetBrokerId()] = &usageReport{epoch: req.GetBrokerEpoch(), sizes: map[fsm.PartitionID]int64{}}
	}
	report := r.brokers[req.GetBrokerId()]
	report.sequence, report.directories = req.GetSequence(), req.GetDirectories()
	report.complete = report.complete || !req.GetMore()
	if report.shared && len(req.GetTopics()) > 0 {
		report.sizes, report.shared = maps.Clone(report.sizes), false
	}
	storeSizes(report.sizes, req.GetTopics())
}

// storeSizes applies topics that passed checkTopicUsage to sizes.
func storeSizes(sizes map[fsm.PartitionID]int64, topics []*controllerv1.TopicUsage) {
	for _, t := range topics {
		topic := fsm.UUID(t.GetTopicId())
		for i, size := range t.GetSizeBytes() {
			if id := (fsm.PartitionID{Topic: topic, Partition: t.GetPartitionIds()[i]}); size == removedReplica {
				delete(sizes, id)
			} else {
				sizes[id] = size
			}
		}
	}
}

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
		page.Brokers = append(page.Brokers,
			&controllerv1.BrokerUsage{BrokerId: id, Directories: s[id].Directories, Topics: topicUsages(s[id].Sizes)})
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
