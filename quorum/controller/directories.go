package controller

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// directoriesFor are the places of a new partition's replicas. They are left out where no broker has a choice, which keeps
// the partition small.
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

// directoriesOf are the places of replicas of which nobody has said where they are: the only directory of a broker that
// has one, else unassigned.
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

// failedDirectories are the directories of a registration that a list names as offline, in the registration's order. A
// repeated report names none any more.
func failedDirectories(b *fsm.Broker, offline [][]byte) []fsm.UUID {
	if len(offline) == 0 {
		return nil
	}
	return among(b.Directories, offline)
}

// among are the directories that a list names, in their own order, each once.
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

// reportsDirectoryChange reports whether a heartbeat says something of the broker's directories that the registration does
// not say yet.
func reportsDirectoryChange(b *fsm.Broker, req *controllerv1.SessionRequest) bool {
	if len(req.GetOfflineDirectories())+len(req.GetCordonedDirectories())+len(b.CordonedDirectories) == 0 {
		return false // nearly every heartbeat
	}
	return len(failedDirectories(b, req.GetOfflineDirectories())) > 0 ||
		!slices.Equal(among(b.Directories, req.GetCordonedDirectories()), b.CordonedDirectories)
}

// updateDirectories decides what a heartbeat says of directories (Kafka's handleDirectoriesOffline and
// handleDirectoriesCordoned): the partitions in those that failed first, the registration last. A broker that has lost all
// of them is fenced, and stays so until it registers again.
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
	records := e.leaveDirectories(img, b, failed)
	if len(online) == 0 && len(failed) > 0 && !b.Fenced {
		change.Fenced = proto.Bool(true)
		d.Update, d.Reply.IsFenced = afterFencing(b.ID, false), true
	}
	d.Batches = e.batches(img, directoryReason(b, failed, online), append(records, registrationChange(change)))
	return d
}

func directoryReason(b *fsm.Broker, failed, online []fsm.UUID) *metadatav1.Reason {
	switch {
	case len(failed) > 0 && len(online) == 0:
		return reason("directory_failed", "all log directories of broker %d failed, %s last", b.ID, directoryNames(failed))
	case len(failed) > 0:
		return reason("directory_failed", "log directory %s of broker %d failed", directoryNames(failed), b.ID)
	}
	return reason("directory_cordoned", "broker %d says which of its log directories get new replicas", b.ID)
}

// directoryNames names some directories in a reason (I20).
func directoryNames(list []fsm.UUID) string {
	names := make([]string, 0, maxNamedInReason)
	for _, d := range list[:min(len(list), maxNamedInReason)] {
		names = append(names, d.String())
	}
	return strings.Join(names, ", ")
}

// leaveDirectories takes a broker out of the ISRs of the partitions that it has in directories that failed, and moves
// their leaderships. Its other partitions stay as they are, unless no directory is left.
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

// mayHaveAllRecords tells whether a partition may be led one day by what a broker's replica has.
func mayHaveAllRecords(p fsm.Partition, broker int32) bool {
	return slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker) || slices.Contains(p.LastKnownELR, broker)
}

// pinDirectory writes down where a replica is of which nobody has said it: the registration is about to forget the directory, and the
// metadata counts on what is in it. A broker that never had a choice has it in its only directory. Another one may have it
// in any that failed: then it is lost until the broker says where it is found.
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

// droppedDirectories are those of a registration that the broker does not name any more.
func droppedDirectories(was *fsm.Broker, req *controllerv1.RegisterRequest) []fsm.UUID {
	kept := among(was.Directories, req.GetDirectories())
	return slices.DeleteFunc(slices.Clone(was.Directories), func(d fsm.UUID) bool { return slices.Contains(kept, d) })
}

// uuidsOf reads uuids that were checked.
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

// hasOnline tells whether a broker serves the directory that its replica is in.
func hasOnline(img *fsm.Image, p *fsm.Partition, broker int32) bool {
	if len(p.Directories) == 0 {
		return true
	}
	b, ok := img.Broker(broker)
	return ok && b.Online(p.DirectoryOf(broker))
}
