package brokerd

import (
	"context"
	"time"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// usageInterval is the time between two usage reports. A new controller has all sizes after at most that long.
	usageInterval = 2 * time.Second
	// usageReplicasMax is the number of sizes in one request. It is the controller's limit.
	usageReplicasMax = 10_000
	// usageShare is the part of its size by which a replica must change to be reported again.
	usageShare = 100
	// removedReplica is the size that is sent for a replica that the broker no longer has.
	removedReplica = -1
)

// usageReporter sends the free space and the replica sizes to the active controller. One goroutine owns it.
type usageReporter struct {
	nodeID int32
	send   func(context.Context, *controllerv1.ReportUsageRequest) (*controllerv1.ReportUsageResponse, error)

	sequence int64
	// sent has the sizes that the controller has. It is nil if the next request must replace them.
	sent map[fsm.PartitionID]int64
}

// reportUsage reports until ctx is done. It has its own goroutine, so that it delays no heartbeat.
func (b *Broker) reportUsage(ctx context.Context) {
	r := &usageReporter{nodeID: b.cfg.NodeID, send: b.client.ReportUsage}
	var sizes []replica.LogSize // reused, because it can have megabytes
	for failing := false; sleep.For(ctx, usageInterval); {
		// Until the broker has applied its registration, it may not have opened all its replicas.
		key, ok := b.reports.key()
		if !ok {
			continue
		}
		var dirs []*controllerv1.DirectoryUsage
		if dirs, sizes, ok = b.replicas.Usage(sizes[:0]); !ok {
			continue
		}
		for _, d := range dirs {
			d.FileSystem = fileSystemID(b.cfg.BootID, d.GetFileSystem())
		}
		err := r.report(ctx, key.brokerEpoch, dirs, sizes)
		older := client.CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_UNSUPPORTED_VERSION
		if err != nil && !older && !failing && ctx.Err() == nil {
			b.logger.Warn("cannot report the disk usage to the controller; retrying", "error", err)
		}
		failing = err != nil
	}
}

// fileSystemID makes a device number unique across machines. It returns "" if a part is unknown.
func fileSystemID(bootID, device string) string {
	if bootID == "" || device == "" {
		return ""
	}
	return bootID + "/" + device
}

// report sends the directories and the sizes that changed.
// If the controller lacks earlier requests, it sends all sizes.
func (r *usageReporter) report(ctx context.Context, brokerEpoch int64, dirs []*controllerv1.DirectoryUsage, sizes []replica.LogSize) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	for ctx.Err() == nil {
		r.sequence++
		req := &controllerv1.ReportUsageRequest{BrokerId: r.nodeID, BrokerEpoch: brokerEpoch, Sequence: r.sequence, Directories: dirs}
		r.addChanges(req, sizes)
		resp, err := r.send(ctx, req)
		switch {
		case err != nil:
			r.sent = nil
			return err
		case resp.GetStartOver():
			r.sent = nil
		case !req.GetMore():
			return nil
		}
	}
	return ctx.Err()
}

// addChanges puts up to usageReplicasMax changed sizes into req, and records them as sent.
func (r *usageReporter) addChanges(req *controllerv1.ReportUsageRequest, sizes []replica.LogSize) {
	if req.Replace = r.sent == nil; req.GetReplace() {
		r.sent = map[fsm.PartitionID]int64{}
	}
	topics, count := map[fsm.UUID]*controllerv1.TopicUsage{}, 0
	add := func(id fsm.PartitionID, size int64) bool {
		if req.More = count == usageReplicasMax; req.GetMore() {
			return false
		}
		t := topics[id.Topic]
		if t == nil {
			t = &controllerv1.TopicUsage{TopicId: id.Topic.Bytes()}
			topics[id.Topic], req.Topics = t, append(req.Topics, t)
		}
		t.PartitionIds, t.SizeBytes = append(t.PartitionIds, id.Partition), append(t.SizeBytes, size)
		count++
		return true
	}
	for s := range sleep.Spread(sizes) {
		if was, ok := r.sent[s.ID]; (!ok || max(s.Bytes-was, was-s.Bytes) > was/usageShare) && add(s.ID, s.Bytes) {
			r.sent[s.ID] = s.Bytes
		}
	}
	if req.GetMore() || len(r.sent) == len(sizes) {
		return // without More, sent now has all of sizes, so nothing was removed
	}
	held := make(map[fsm.PartitionID]bool, len(sizes))
	for _, s := range sizes {
		held[s.ID] = true
	}
	for id := range r.sent {
		if !held[id] && add(id, removedReplica) {
			delete(r.sent, id)
		}
	}
}
