package inspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// The states of a Disk that still accepts writes. The others are "full", "failed" and "hung".
const (
	DiskOK         = "ok"
	DiskNearlyFull = "nearly full"
)

// Disk is a log directory with the file system that holds it.
type Disk struct {
	Path string `json:"path"`
	// ID is the id in the metadata. It may be empty.
	ID    string `json:"id"`
	State string `json:"state"`
	// Error is the cause of a failure or a hang.
	Error    string `json:"error,omitempty"`
	Cordoned bool   `json:"cordoned"`
	// FreeBytes and TotalBytes are those of the file system. TotalBytes is 0 if they are unknown.
	FreeBytes  int64 `json:"free_bytes"`
	TotalBytes int64 `json:"total_bytes"`
	// SizeBytes is the size of the replicas in the directory, or nil.
	SizeBytes *int64 `json:"size_bytes"`
}

// UsedBytes includes what others store in the file system.
func (d Disk) UsedBytes() int64 { return d.TotalBytes - d.FreeBytes }

// FullestDisk returns the disk with the least free space, or nil. A sum would be wrong for directories that share a
// file system.
func (b Broker) FullestDisk() (fullest *Disk) {
	for i, d := range b.Disks {
		if d.TotalBytes > 0 && (fullest == nil || d.FreeBytes < fullest.FreeBytes) {
			fullest = &b.Disks[i]
		}
	}
	return fullest
}

// CopyMeasures takes the size, the disks and the connections from an earlier state of the same process.
func (b *Broker) CopyMeasures(from Broker) {
	if from.Epoch != nil && b.Epoch != nil && *from.Epoch == *b.Epoch && from.State == b.State {
		b.SizeBytes, b.Disks, b.Connections = from.SizeBytes, from.Disks, from.Connections
	}
}

// WithSizes returns a copy of replicas, with the paths and sizes that d has for them.
func (d BrokerDetails) WithSizes(replicas []BrokerReplica) []BrokerReplica {
	list := append([]BrokerReplica{}, replicas...)
	for i, r := range list {
		if at, found := slices.BinarySearchFunc(d.Partitions, r, compareReplicas); found {
			list[i].Path, list[i].SizeBytes = d.Partitions[at].Path, d.Partitions[at].SizeBytes
		}
	}
	return list
}

// MeasureBrokers adds disks, sizes and connections to brokers that were taken from img. Disks and connections come from
// the quorum, so they are there even if this machine cannot reach the brokers. It warns about what it cannot read.
func (c *Cluster) MeasureBrokers(ctx context.Context, img *fsm.Image, list []BrokerDetails) (warnings []string) {
	reports, err := c.HealthReports(ctx)
	if err != nil {
		warnings = append(warnings, "cannot read the health reports of the brokers: "+client.Reason(err))
	}
	for i := range list {
		if h := reports[list[i].ID].GetHealth(); h != nil && h.GetBrokerEpoch() == *list[i].Epoch {
			list[i].addHealth(h)
		}
	}
	if !slices.ContainsFunc(list, func(d BrokerDetails) bool { return d.State != BrokerFenced }) {
		return warnings
	}
	more, err := c.WithAdminAt(ctx, img, func(ctx context.Context, admin *Admin) error {
		admin.addDisks(ctx, list)
		return nil
	})
	if err != nil {
		more = append(more, fmt.Sprint("sizes are not shown: ", err))
	}
	return append(warnings, more...)
}

// HealthReports returns the newest report of each broker that still sends them. Every quorum node has them, so it waits
// only briefly after the first response.
func (c *Cluster) HealthReports(ctx context.Context) (map[int32]*quorumv1.HealthReport, error) {
	if err := c.Identify(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, min(HungAfter, c.cfg.Timeout/5))
	defer cancel()
	type response struct {
		reports []*quorumv1.HealthReport
		err     error
	}
	addresses := c.cfg.Controllers
	if active := c.quorum.ActiveController(); active != "" && !slices.Contains(addresses, active) {
		addresses = append(slices.Clone(addresses), active)
	}
	responses := make(chan response, len(addresses))
	for _, address := range addresses {
		go func() {
			reports, err := c.quorum.ListHealth(ctx, address)
			responses <- response{reports, err}
		}()
	}
	var newest map[int32]*quorumv1.HealthReport
	var failed error
	for range addresses {
		r := <-responses
		if failed = cmp.Or(failed, r.err); r.err == nil && newest == nil {
			newest = map[int32]*quorumv1.HealthReport{}
			defer time.AfterFunc(slowNodeGrace, cancel).Stop()
		}
		for _, report := range r.reports {
			other, ok := newest[report.GetBrokerId()]
			if Milliseconds(report.GetAgeMs()) <= HealthAgeMax && (!ok || report.GetAgeMs() < other.GetAgeMs()) {
				newest[report.GetBrokerId()] = report
			}
		}
	}
	if newest == nil {
		return nil, failed
	}
	return newest, nil
}

func (b *Broker) addHealth(h *quorumv1.BrokerHealth) {
	if h.GetTraffic() != nil && b.State != BrokerFenced {
		b.Connections = new(h.GetTraffic().GetConnections())
	}
	for _, d := range h.GetDirectories() {
		disk := Disk{
			Path: d.GetPath(), ID: DirectoryText(d.GetDirectoryId()), Error: d.GetError(),
			FreeBytes: d.GetFreeBytes(), TotalBytes: d.GetTotalBytes(),
			State: strings.ToLower(strings.TrimPrefix(d.GetState().String(), "DIRECTORY_STATE_")),
		}
		if disk.Cordoned = slices.Contains(b.Cordoned, disk.ID); disk.State == DiskOK && IsNearlyFull(d) {
			disk.State = DiskNearlyFull
		}
		b.Disks = append(b.Disks, disk)
	}
	slices.SortFunc(b.Disks, func(a, b Disk) int { return cmp.Compare(a.Path, b.Path) })
}

// addDisks sends DescribeLogDirs to the brokers that are not fenced.
func (a *Admin) addDisks(ctx context.Context, list []BrokerDetails) {
	requests := map[int32]kmsg.Request{}
	for _, d := range list {
		if d.State != BrokerFenced {
			requests[d.ID] = kmsg.NewPtrDescribeLogDirsRequest()
		}
	}
	responses, silent := AskEach[*kmsg.DescribeLogDirsResponse](ctx, a, requests)
	a.warnSilent(silent)
	for i := range list {
		resp := responses[list[i].ID]
		if resp == nil {
			continue
		}
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			a.leaveOut("sizes", err)
			continue
		}
		list[i].addLogDirs(resp)
	}
}

func (d *BrokerDetails) addLogDirs(resp *kmsg.DescribeLogDirsResponse) {
	logs, sizes := maps.Collect(logsIn(resp)), map[string]int64{}
	for _, log := range logs {
		sizes[log.Path] += *log.SizeBytes
	}
	for i := range d.Partitions {
		r := &d.Partitions[i]
		r.Path, r.SizeBytes = logs[r.id()].Path, logs[r.id()].SizeBytes
	}
	for _, dir := range resp.Dirs {
		i := slices.IndexFunc(d.Disks, func(disk Disk) bool { return disk.Path == dir.Dir })
		if i < 0 {
			i, d.Disks = len(d.Disks), append(d.Disks, diskOf(dir))
		}
		if dir.ErrorCode == 0 {
			d.Disks[i].SizeBytes = new(sizes[dir.Dir])
			d.SizeBytes = Plus(d.SizeBytes, d.Disks[i].SizeBytes)
		}
	}
}

// diskOf is for a broker without a health report. Kafka's response does not show whether a disk refuses writes.
func diskOf(dir kmsg.DescribeLogDirsResponseDir) Disk {
	if err := kerr.ErrorForCode(dir.ErrorCode); err != nil {
		return Disk{Path: dir.Dir, State: "failed", Error: err.Error()}
	}
	d := Disk{Path: dir.Dir, State: DiskOK, Cordoned: dir.IsCordoned, FreeBytes: dir.UsableBytes, TotalBytes: dir.TotalBytes}
	if d.FreeBytes < d.TotalBytes/nearlyFullShare {
		d.State = DiskNearlyFull
	}
	return d
}

// HealthAgeMax is how long a health report describes the present. Brokers send one every 2 s.
const HealthAgeMax = 7 * time.Second

// Milliseconds converts a field of a status message.
func Milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// nearlyFullShare is the share of a disk that should stay free: 1/16.
const nearlyFullShare = 16

// IsNearlyFull reports whether a directory will soon reach its reserve.
func IsNearlyFull(d *quorumv1.DirectoryHealth) bool {
	return d.GetFreeBytes() < max(d.GetTotalBytes()/nearlyFullShare, d.GetReserveBytes()*3/2)
}

// Usage returns the free space and the replica sizes that the brokers have reported to the active controller.
func (c *Cluster) Usage(ctx context.Context) (controller.UsageSnapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	usage := controller.UsageSnapshot{}
	for first := int32(0); ; {
		page, err := c.quorum.DescribeUsage(ctx, &controllerv1.DescribeUsageRequest{FirstBrokerId: first})
		if err == nil {
			err = usage.AddPage(page)
		}
		if err != nil {
			return nil, fmt.Errorf("read the disk usage of the brokers: %w", err)
		}
		if page.GetNextBrokerId() <= first {
			return usage, nil
		}
		first = page.GetNextBrokerId()
	}
}
