package controller

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// directoriesFor returns the directory ids for a new partition's replicas. It returns nil if every broker has a single
// directory, which saves 16 bytes per replica in the common case.
func directoriesFor(img *fsm.Image, replicas []int32) [][]byte {
	hasChoice := func(id int32) bool {
		b, ok := img.Broker(id)
		return ok && len(b.Directories) > 1
	}
	if !slices.ContainsFunc(replicas, hasChoice) {
		return nil
	}
	return directoriesOf(img, replicas)
}

// directoriesOf returns the default directory of each replica: its broker's only directory, or unassigned.
func directoriesOf(img *fsm.Image, replicas []int32) [][]byte {
	list := make([][]byte, len(replicas))
	for i, id := range replicas {
		place := fsm.UnassignedDirectory
		if b, ok := img.Broker(id); ok {
			place = b.OnlyDirectory()
		}
		list[i] = place.Bytes()
	}
	return list
}

// failedDirectories returns the registered directories that are in offline. A failure removes the directory from the
// registration, so a repeated report matches nothing.
func failedDirectories(b *fsm.Broker, offline [][]byte) []fsm.UUID {
	if len(offline) == 0 {
		return nil
	}
	return among(b.Directories, offline)
}

// among returns the directories that also appear in named, keeping their order.
func among(directories []fsm.UUID, named [][]byte) []fsm.UUID {
	if len(named) == 0 {
		return nil
	}
	wanted := make(map[string]bool, len(named))
	for _, raw := range named {
		wanted[string(raw)] = true
	}
	var list []fsm.UUID
	for _, d := range directories {
		if wanted[string(d.Bytes())] {
			list = append(list, d)
		}
	}
	return list
}

// reportsDirectoryChange reports whether a heartbeat has newly failed directories, or a different set of cordoned or
// unwritable ones.
func reportsDirectoryChange(b *fsm.Broker, req *controllerv1.SessionRequest) bool {
	return len(failedDirectories(b, req.GetOfflineDirectories())) > 0 || reportsUnwritableChange(b, req) ||
		!slices.Equal(among(b.Directories, req.GetCordonedDirectories()), b.CordonedDirectories)
}

// updateDirectories records failed (KIP-858), cordoned (KIP-1066) and unwritable directories. Partition changes come
// first and the registration last, so the next heartbeat completes an interrupted decision. A broker with no directory
// left stays fenced until it registers again.
func (e *Env) updateDirectories(img *fsm.Image, b *fsm.Broker, req *controllerv1.SessionRequest) Decision[*controllerv1.SessionResponse] {
	failed := failedDirectories(b, req.GetOfflineDirectories())
	online := slices.DeleteFunc(slices.Clone(b.Directories), func(d fsm.UUID) bool { return slices.Contains(failed, d) })
	change := &metadatav1.BrokerRegistrationChange{BrokerId: b.ID, BrokerEpoch: b.Epoch}
	if len(failed) > 0 {
		change.Directories = directoryIDs(online)
	}
	if cordoned := among(online, req.GetCordonedDirectories()); !slices.Equal(cordoned, b.CordonedDirectories) {
		change.CordonedDirectories = directoryIDs(cordoned)
	}
	d := Decision[*controllerv1.SessionResponse]{Reply: &controllerv1.SessionResponse{IsFenced: b.Fenced}}
	if unwritable := among(online, req.GetUnwritableDirectories()); !slices.Equal(unwritable, b.UnwritableDirectories) {
		now := e.Now
		change.UnwritableDirectories = directoryIDs(unwritable)
		d.Update = func(s *SoftState) { s.Liveness.noteDisksChanged(b.ID, now) }
	}
	if req.GetDiskHung() != b.DiskHung {
		change.DiskHung = new(req.GetDiskHung())
	}
	records := e.leaveDirectories(img, b, failed)
	if len(online) == 0 && len(failed) > 0 && !b.Fenced {
		change.Fenced = proto.Bool(true)
		d.Update, d.Reply.IsFenced = afterFencing(b.ID, false), true
	}
	d.Batches = e.batches(img, directoryReason(b, failed, change), append(records, registrationChange(change)))
	return d
}

func directoryReason(b *fsm.Broker, failed []fsm.UUID, change *metadatav1.BrokerRegistrationChange) *metadatav1.Reason {
	switch unwritable := uuidsOf(change.GetUnwritableDirectories().GetUuids()); {
	case len(failed) > 0 && len(failed) == len(b.Directories):
		return reason("directory_failed", "all log directories of broker %d failed (last: %s)", b.ID, directoryNames(failed))
	case len(failed) > 0:
		return reason("directory_failed", "log directory %s of broker %d failed", directoryNames(failed), b.ID)
	case change.GetDiskHung():
		return reason("directory_unwritable", "a disk of broker %d hangs", b.ID)
	case len(unwritable) > 0:
		return reason("directory_unwritable", "log directory %s of broker %d is full", directoryNames(unwritable), b.ID)
	case change.UnwritableDirectories != nil:
		return reason("directory_writable", "broker %d can write to its log directories again", b.ID)
	case change.DiskHung != nil:
		return reason("directory_unwritable", "the disk of broker %d responds again, but is full", b.ID)
	}
	return reason("directory_cordoned", "broker %d changed its cordoned log directories", b.ID)
}

// directoryNames formats the first few directory ids for a reason (I20).
func directoryNames(list []fsm.UUID) string {
	names := make([]string, 0, maxNamedInReason)
	for _, d := range list[:min(len(list), maxNamedInReason)] {
		names = append(names, d.String())
	}
	return strings.Join(names, ", ")
}

// leaveDirectories removes the replicas in failed directories from their ISRs and elects new leaders. The broker's
// other replicas are not affected.
//
// If all directories have failed, unassigned replicas leave too, since they must be in one of them. Otherwise an
// unassigned replica stays until the broker reports its directory; see [AssignReplicas].
func (e *Env) leaveDirectories(img *fsm.Image, b *fsm.Broker, failed []fsm.UUID) []*metadatav1.Record {
	if len(failed) == 0 {
		return nil
	}
	var records []*metadatav1.Record
	for id := range img.PartitionsOf(b.ID) {
		p, ok := img.Partition(id)
		if !ok || !(len(failed) == len(b.Directories) || slices.Contains(failed, p.DirectoryOf(b.ID))) || !mayHaveAllRecords(p, b.ID) {
			continue
		}
		c := e.leaveISR(img, id, p, []int32{b.ID}, nil)
		if mayHaveAllRecords(c.after(), b.ID) {
			c.pinDirectory(img, b)
		}
		if rec := c.record(); rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	return records
}

// mayHaveAllRecords reports whether a broker is in the ISR, the ELR or the last known ELR. An election may then depend
// on its log.
func mayHaveAllRecords(p fsm.Partition, broker int32) bool {
	return slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// pinDirectory records the directory of an unassigned replica before the registration drops that directory. Otherwise
// the broker could return with a new disk and be elected with an empty log.
//
// If the directory was implied, it is the broker's only one. In any other case the replica is marked as lost until the
// broker reports where it is.
//
// For example, broker 1 has only disk A and the last complete log of foo-0. A fails, and the broker restarts with disk
// B. An unassigned replica counts as online, so broker 1 could lead. Pinned to A, the replica stays offline.
func (c *change) pinDirectory(img *fsm.Image, b *fsm.Broker) {
	at := slices.Index(c.was.Replicas, b.ID)
	if at < 0 || c.was.DirectoryOf(b.ID) != fsm.UnassignedDirectory {
		return
	}
	place := b.OnlyDirectory()
	if len(c.was.Directories) > 0 || place == fsm.UnassignedDirectory {
		place = fsm.LostDirectory
	}
	c.directories = slices.Clone(c.was.Directories)
	if len(c.directories) == 0 {
		c.directories = uuidsOf(directoriesOf(img, c.was.Replicas))
	}
	c.directories[at] = place
}

// droppedDirectories returns the previously registered directories that the request omits.
func droppedDirectories(was *fsm.Broker, req *controllerv1.RegisterRequest) []fsm.UUID {
	kept := among(was.Directories, req.GetDirectories())
	return slices.DeleteFunc(slices.Clone(was.Directories), func(d fsm.UUID) bool { return slices.Contains(kept, d) })
}

// uuidsOf converts ids that have already been validated.
func uuidsOf(raw [][]byte) []fsm.UUID {
	list := make([]fsm.UUID, len(raw))
	for i := range raw {
		copy(list[i][:], raw[i])
	}
	return list
}

func directoryIDs(list []fsm.UUID) *metadatav1.DirectoryIDs {
	ids := &metadatav1.DirectoryIDs{}
	for _, d := range list {
		ids.Uuids = append(ids.Uuids, d.Bytes())
	}
	return ids
}

// hasOnline reports whether a broker's replica is in an online directory.
func hasOnline(img *fsm.Image, p *fsm.Partition, broker int32) bool {
	if len(p.Directories) == 0 {
		return true
	}
	b, ok := img.Broker(broker)
	return ok && b.Online(p.DirectoryOf(broker))
}
