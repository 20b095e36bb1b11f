package brokerd

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// A broker reports a fault until the disk has worked for some time. That time doubles if the fault returns, because
// each return stops the writes of its partitions for fsm.UnwritableGrace.
const (
	recoveryTimeMin = 3 * time.Second
	recoveryTimeMax = 5 * time.Minute
	// faultMemory is how long a disk must work until the time is recoveryTimeMin again.
	faultMemory = 2 * recoveryTimeMax
)

// diskFault decides for how long a broker reports a fault that may come and go.
type diskFault struct {
	// since is the start of the report, or zero. seen is when the fault was last present.
	since, seen  time.Time
	recoveryTime time.Duration
}

// update records whether the fault is present now, and returns whether to report it.
func (f *diskFault) update(present bool, now time.Time) bool {
	switch {
	case present:
		if now.Sub(f.seen) > faultMemory {
			f.recoveryTime = recoveryTimeMin
		}
		if f.seen = now; f.since.IsZero() {
			f.since = now
		}
	case now.Sub(f.seen) >= f.recoveryTime:
		if f.pastGrace(now) {
			f.recoveryTime = min(2*f.recoveryTime, recoveryTimeMax)
		}
		f.since = time.Time{}
	}
	return !f.since.IsZero()
}

// pastGrace reports whether the controller may have acted on the report.
func (f *diskFault) pastGrace(now time.Time) bool {
	return !f.since.IsZero() && now.Sub(f.since) >= fsm.UnwritableGrace
}

// diskFaults is what heartbeats say about full and hung disks. The session's goroutine owns it.
type diskFaults struct {
	// full is parallel to log.dirs.
	full []diskFault
	// hung covers all directories. One hung disk soon blocks the fetchers and the metadata, which they share.
	hung diskFault
	// awaited is the controller's metadata offset at the time awaitedSince.
	awaited      int64
	awaitedSince time.Time
}

// unwritable returns the directories that the next heartbeat reports as full or hung. It waits for no disk.
func (b *Broker) unwritable() (directories [][]byte, hung bool) {
	f, now, dirs := &b.diskFaults, time.Now(), b.replicas.Directories()
	if f.full == nil {
		f.full = make([]diskFault, len(dirs))
	}
	var online, full [][]byte
	longest := b.metadata.Waiting()
	for i, d := range dirs {
		if d.Err != nil {
			continue
		}
		isFull, waiting := b.replicas.WriteState(i)
		online, longest = append(online, d.ID.Bytes()), max(longest, waiting)
		if f.full[i].update(isFull, now) {
			full = append(full, d.ID.Bytes())
		}
	}
	if longest >= hungAfter && f.hung.since.IsZero() {
		b.logger.Warn("a disk hangs; reporting all log directories as unwritable",
			"waiting", longest.Round(time.Second), "fix", "run `skiff doctor`")
	}
	if f.hung.update(longest >= hungAfter, now) {
		return online, true
	}
	return full, false
}

// metadataStallMax is how long a broker with a hung disk may lag behind the controller before it sends clients away.
const metadataStallMax = time.Second

// checkOutdated sends the clients to other brokers if this one may have lost leaderships, and a hung disk keeps it from
// seeing that. It would otherwise serve old offsets and name itself as the leader for as long as the disk hangs.
// It acts shortly before the controller can, so that it acknowledges no acks=1 record after it was replaced.
func (b *Broker) checkOutdated(resp *controllerv1.SessionResponse) {
	f, now := &b.diskFaults, time.Now()
	if b.metadata.Applied() >= f.awaited {
		f.awaited, f.awaitedSince = resp.GetMetadataOffset(), now
	}
	if now.Sub(f.awaitedSince) < metadataStallMax ||
		!f.hung.pastGrace(now.Add(metadataStallMax)) || !resp.GetMayBeReplaced() {
		return
	}
	was := b.replicas.Outdated()
	if b.replicas.MarkOutdated(resp.GetMetadataOffset()); !was && b.replicas.Outdated() {
		b.logger.Warn("a hung disk blocks the metadata; sending clients to other brokers",
			"metadata_offset", b.metadata.Applied())
		b.server.CloseConnections()
	}
}
