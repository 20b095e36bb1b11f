package main

import (
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// logDir is one of a broker's log directories. After a failure it stays offline until it is repaired and the broker
// restarts.
type logDir struct {
	id     fsm.UUID
	failed bool
	// failures lets the checker distinguish a late failure report from a false one.
	failures int
	disks    map[fsm.PartitionID]*disk
}

// assignPause is the batching delay and the retry delay of directory assignments.
const assignPause = 100 * time.Millisecond

func newDirs(broker int32, count int) []*logDir {
	list := make([]*logDir, count)
	for i := range list {
		list[i] = &logDir{id: fsm.UUID{0xb0, byte(broker), byte(i + 1), 15: 1}, disks: map[fsm.PartitionID]*disk{}}
	}
	return list
}

// online are the directories that have not failed.
func (b *broker) online() []*logDir { return kept(b.dirs, func(d *logDir) bool { return !d.failed }) }

// disk returns the replica of a partition. It prefers an online replica, then an offline one, then a stray.
func (b *broker) disk(id fsm.PartitionID) *disk {
	for _, want := range []struct{ stray, failed bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		for _, dir := range b.dirs {
			if d := dir.disks[id]; d != nil && d.stray == want.stray && dir.failed == want.failed {
				return d
			}
		}
	}
	return nil
}

// place chooses the directory for a replica that is not open, as replica.Manager does. It prefers the directory that
// has the log, then one that has a stray of it, then the one in the metadata, then the emptiest. It returns nil if the
// log may be in an offline directory.
func (b *broker) place(c fsm.LocalPartition) *logDir {
	id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
	online, assigned := b.online(), c.New.DirectoryOf(b.id)
	named := assigned != fsm.UnassignedDirectory && assigned != fsm.LostDirectory
	found := func(stray bool) int {
		return slices.IndexFunc(online, func(d *logDir) bool { return d.disks[id] != nil && d.disks[id].stray == stray })
	}
	if i := found(false); i >= 0 {
		return online[i]
	}
	if named && b.withheld(c, assigned) {
		return nil
	}
	if i := found(true); i >= 0 {
		return online[i]
	}
	if b.withheld(c, assigned) || len(online) == 0 {
		return nil
	}
	if i := slices.IndexFunc(online, func(d *logDir) bool { return named && d.id == assigned }); i >= 0 {
		return online[i]
	}
	return slices.MinFunc(online, func(x, y *logDir) int { return len(x.disks) - len(y.disks) })
}

// withheld reports whether the broker must not create an empty log in place of a missing one. If several directories
// could hold the log, it is reported as lost.
func (b *broker) withheld(c fsm.LocalPartition, assigned fsm.UUID) bool {
	online := b.online()
	named := assigned != fsm.UnassignedDirectory && assigned != fsm.LostDirectory
	fresh := !b.beginning && (c.Old == nil || !slices.Contains(c.Old.Replicas, b.id))
	counts := slices.Contains(c.New.ISR, b.id) ||
		slices.Contains(c.New.ELR, b.id) || slices.Contains(c.New.LastKnownELR, b.id)
	away := kept(b.dirs, func(d *logDir) bool { return d.failed })
	switch {
	case slices.ContainsFunc(online, func(d *logDir) bool { return named && d.id == assigned }):
		return false
	case len(away) > 0 && (named || !fresh):
		id := fsm.PartitionID{Topic: c.Topic, Partition: c.Partition}
		switch {
		case named, assigned == fsm.LostDirectory:
			delete(b.misplaced, id)
		case len(away) == 1:
			b.misplaced[id] = away[0].id
		default:
			b.misplaced[id] = fsm.LostDirectory
		}
		return true
	}
	return counts && (named || assigned == fsm.LostDirectory)
}

// notePlace compares the directory of an open replica with the one in the metadata.
func (b *broker) notePlace(h *hosted, assigned fsm.UUID) {
	if h.dir.id == assigned || len(b.dirs) == 1 && assigned == fsm.UnassignedDirectory {
		delete(b.misplaced, h.id)
	} else {
		b.misplaced[h.id] = h.dir.id
	}
}

// reportDirs reports the directories of misplaced replicas to the controller, and retries until each is handled.
func (b *broker) reportDirs() {
	if b.telling || len(b.misplaced) == 0 {
		return
	}
	b.telling = true
	b.s.agenda.after(assignPause, &b.proc, func() {
		again := func() {
			b.telling = false
			b.reportDirs()
		}
		if b.life.Epoch < 0 {
			again()
			return
		}
		ids := sortedKeys(b.misplaced)
		var told []fsm.UUID
		req := &controllerv1.AssignReplicasRequest{BrokerId: b.id, BrokerEpoch: b.life.Epoch}
		for _, id := range ids {
			dir := b.s.plant.directory(b, b.misplaced[id])
			req.Replicas = append(req.Replicas, &controllerv1.ReplicaAssignmentToDirectory{
				TopicId: id.Topic.Bytes(), PartitionId: id.Partition, Directory: dir.Bytes(),
			})
			told = append(told, b.misplaced[id])
		}
		ask(b, controller.AssignReplicas, req, "AssignReplicas", func(resp *controllerv1.AssignReplicasResponse, err error) {
			for i, r := range resp.GetReplicas() {
				if err == nil && isFinal(r.GetError().GetCode()) && b.misplaced[ids[i]] == told[i] {
					delete(b.misplaced, ids[i])
				}
			}
			again()
		})
	})
}

// isFinal reports whether a directory assignment needs no retry.
func isFinal(code controllerv1.ErrorCode) bool {
	return slices.Contains([]controllerv1.ErrorCode{
		controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID,
		controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
		controllerv1.ErrorCode_ERROR_CODE_NOT_LEADER_OR_FOLLOWER,
	}, code)
}

// outages returns the failed directories that are still in the broker's registration.
func (b *broker) outages() (list [][]byte) {
	if b.img == nil {
		return nil
	}
	me, ok := b.img.Broker(b.id)
	if !ok || me.IncarnationID != b.incarnation {
		return nil
	}
	for _, d := range b.dirs {
		if d.failed && slices.Contains(me.Directories, d.id) {
			list = append(list, d.id.Bytes())
		}
	}
	return b.s.plant.outages(b, list)
}

// usable are the directories to register.
func (b *broker) usable() (list [][]byte) {
	for _, d := range b.online() {
		list = append(list, d.id.Bytes())
	}
	return list
}

// failDir takes a directory offline. The broker exits if it was the last one.
func (b *broker) failDir(d *logDir) {
	if !b.up || d.failed {
		return
	}
	b.s.tracef("fault: directory %s of %s fails", d.id, b.name)
	b.s.stats.directories++
	d.failed = true
	b.intactSince = -1 // a failed directory loses its boot mark
	d.failures++
	for _, id := range sortedKeys(d.disks) {
		if h := b.replicas[id]; h != nil && h.dir == d {
			b.takeOffline(h)
		}
		d.disks[id].fs = d.disks[id].fs.Kill()
	}
	if len(b.online()) == 0 {
		b.previousEpoch = -1
		b.die(false)
		return
	}
	b.heartbeat()
	b.reportDirs()
}

// takeOffline ends the role of a replica whose directory failed.
func (b *broker) takeOffline(h *hosted) {
	b.release(h.id)
	delete(b.replicas, h.id)
	delete(b.isrProposals, h.id)
	if err := h.solo.Close(); err != nil && !errors.Is(err, partlog.ErrClosed) {
		b.s.fail(17, "%s cannot close the log of %s: %v", b.name, b.s.check.name(h.id), err)
	}
	h.completeParked()
}

// repair brings a directory back with its data, and restarts the broker.
func (b *broker) repair(d *logDir) {
	if !d.failed {
		return
	}
	if b.up {
		b.die(false)
	}
	b.previousEpoch = -1 // a clean stop needs a marker in every directory
	b.s.tracef("directory %s of %s is repaired", d.id, b.name)
	d.failed = false
	b.dropDuplicateLogs(d)
	b.revive()
}

// dropDuplicateLogs deletes outdated logs from a repaired directory, as an operator must. If a replica was removed and
// added again while the directory was offline, two logs exist. The broker refuses to choose between them.
func (b *broker) dropDuplicateLogs(back *logDir) {
	for _, dir := range b.online() {
		for _, id := range sortedKeys(back.disks) {
			if d, twin := back.disks[id], dir.disks[id]; dir != back && twin != nil && !d.stray && !twin.stray {
				b.s.tracef("%s has %s in two directories; the older log is deleted", b.name, b.s.check.name(id))
				b.s.stats.twins++
				delete(back.disks, id)
			}
		}
	}
}

// strayUnassigned turns replicas into strays if they were unassigned while the broker or their directory was offline.
func (b *broker) strayUnassigned() {
	for _, dir := range b.online() {
		for _, id := range sortedKeys(dir.disks) {
			if p, ok := b.img.Partition(id); !ok || !slices.Contains(p.Replicas, b.id) {
				b.stray(dir, id)
			}
		}
	}
}

// stray marks a replica as a stray. If it is assigned to the broker again before it is purged, it starts with its old
// records.
func (b *broker) stray(dir *logDir, id fsm.PartitionID) {
	if _, ok := b.img.Topic(id.Topic); ok && b.s.rnd.IntN(2) == 0 {
		dir.disks[id].stray = true
		return
	}
	delete(dir.disks, id)
}

// newDisk is the empty log of a replica.
func newDisk() *disk { return &disk{fs: partlogtest.New()} }
