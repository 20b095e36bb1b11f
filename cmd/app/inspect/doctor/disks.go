package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// unwritableRule says what the controller does about a full or hung disk.
const unwritableRule = "After 10 s, a partition continues without this broker if min.insync.replicas other replicas can write"

// brokenDirectory returns a problem for a directory that has failed or hangs. It also uses the last report of a broker
// that has stopped, because starting it again does not repair the disk.
func (b *probedBroker) brokenDirectory() *Finding {
	when := ""
	if b.current() == nil || b.health.GetExitError() != "" {
		when = fmt.Sprintf("; that was its last report, %s ago", human.Duration(b.healthAge))
	}
	for _, d := range b.health.GetDirectories() {
		if d.GetState() == quorumv1.DirectoryState_DIRECTORY_STATE_FAILED {
			return finding.New(finding.Disk, next("correct what the error names: a permission, a missing file, the mount or the device; then restart the broker"),
				"log directory %s of %s has failed: %s%s", d.GetPath(), b.name(), d.GetError(), when)
		}
		if d.GetState() == quorumv1.DirectoryState_DIRECTORY_STATE_HUNG {
			return finding.New(finding.Disk,
				next("check the device; the broker continues without a restart when the disk responds. %s", unwritableRule),
				"log directory %s of %s hangs: %s%s", d.GetPath(), b.name(), d.GetError(), when)
		}
	}
	return nil
}

// offlineReplicas finds replicas that cannot serve. Until the broker's report arrives, only the metadata shows them.
func (b *probedBroker) offlineReplicas(img *fsm.Image) *Finding {
	if failed := b.current().GetFailedReplicas(); len(failed) > 0 {
		topic, n := failed[0].GetTopic(), failed[0].GetPartitionId()
		step := next("correct the limit or the permission that the error names; restart the broker if this finding stays")
		if !failed[0].GetDenied() {
			step = next("correct that, and check the disk; its log names any further replicas. %s", b.damageFix(img, topic, n))
		}
		return finding.New(finding.Disk, step, "%s cannot use its replica of %s-%d: %s",
			b.name(), topic, n, failed[0].GetError())
	}
	offline := 0
	for id := range img.PartitionsOf(b.ID) {
		if p, ok := img.Partition(id); ok && !b.Online(p.DirectoryOf(b.ID)) {
			offline++
		}
	}
	if offline > 0 {
		return finding.New(finding.Disk,
			next("its log names the directory; free space or replace the disk, then restart the broker"),
			"%s has %d replicas in a failed log directory", b.name(), offline)
	}
	return nil
}

// damageFix says what the copy of a damaged replica waits for, and what to do if there is nothing to copy from.
func (b *probedBroker) damageFix(img *fsm.Image, topic string, n int32) string {
	var p fsm.Partition
	if t, ok := img.TopicByName(topic); ok {
		p, _ = img.Partition(fsm.PartitionID{Topic: t.ID(), Partition: n})
	}
	way := `restore the segment from a backup (see "Repair a replica" in docs/operate/troubleshooting.md)`
	if !fsm.IsInternalTopic(topic) && topicconfig.Of(img, nil, topic).Delete {
		way += fmt.Sprintf(", or run `skiff topic trim %s --partition %d --before OFFSET` with the first offset behind the damage that a consumer can read. "+
			"That permanently deletes ALL records of the partition before OFFSET, also the undamaged ones", topic, n)
	}
	switch {
	case len(p.Replicas) == 1:
		return "A damaged log cannot be copied again, because this is the only replica: " + way
	case !img.Confirmed():
		return "A damaged log is copied again only after the restored metadata is confirmed; run `skiff quorum confirm --dry-run`"
	case p.Leader == b.ID:
		return "A damaged log cannot be copied again now, because no undamaged in-sync replica has taken the lead; start any stopped replica. If none has a good copy, " + way
	}
	return fmt.Sprintf("A damaged log is copied again only if the leader is undamaged, the disk has room, and all other replicas, at least min.insync.replicas, "+
		"are in sync; see `skiff explain %s-%d`. If all replicas are damaged, %s", topic, n, way)
}

func (b *probedBroker) fullDirectory(img *fsm.Image) *Finding {
	d := firstFull(b.current())
	if d == nil {
		return nil
	}
	effect := "its replicas cannot stay in sync; it blocks no writes"
	switch blocked, internal := b.inSyncIn(img, d); {
	case internal > 0 && d.GetFreeBytes() < d.GetReserveBytes()/4:
		effect = human.Count(blocked+internal, "partition") +
			" cannot take writes, and consumer groups cannot commit or rebalance"
	case blocked > 0:
		effect = human.Count(blocked, "partition") + " cannot take writes"
	}
	return finding.New(finding.Disk,
		next("%s; the broker continues without a restart. %s", freeSpaceFix(img, d), unwritableRule),
		"log directory %s of %s is full, so %s: %s", d.GetPath(), b.name(), effect, diskUsage(d))
}

// inSyncIn counts the replicas in a directory that are in their ISRs, for ordinary and for internal topics.
func (b *probedBroker) inSyncIn(img *fsm.Image, d *quorumv1.DirectoryHealth) (ordinary, internal int) {
	for id := range img.PartitionsOf(b.ID) {
		p, _ := img.Partition(id)
		topic, ok := img.Topic(id.Topic)
		switch in := p.DirectoryOf(b.ID); {
		case !ok || !slices.Contains(p.ISR, b.ID) ||
			in != fsm.UnassignedDirectory && !slices.Equal(in.Bytes(), d.GetDirectoryId()):
		case fsm.IsInternalTopic(topic.Name()):
			internal++
		default:
			ordinary++
		}
	}
	return ordinary, internal
}

// recoveringDisk returns a problem while a broker still reports a disk that was full or hung.
func (b *probedBroker) recoveringDisk() *Finding {
	if len(b.UnwritableDirectories) == 0 {
		return nil
	}
	return finding.New(finding.Disk, next("wait: its replicas rejoin when the disk has worked for 3 s, or for up to 5 minutes after repeated faults; "+
		"`skiff history broker %d` lists them", b.ID), "a log directory of %s was full or hung a short time ago", b.name())
}

// firstFull returns a full directory of a report, or nil. h may be nil.
func firstFull(h *quorumv1.BrokerHealth) *quorumv1.DirectoryHealth {
	for _, d := range h.GetDirectories() {
		if d.GetState() == quorumv1.DirectoryState_DIRECTORY_STATE_FULL {
			return d
		}
	}
	return nil
}

// nearlyFull returns a problem for a directory that will soon reach its reserve. It also uses the last report of a
// broker that has stopped.
func (b *probedBroker) nearlyFull(img *fsm.Image) *Finding {
	if firstFull(b.current()) != nil && !b.Fenced {
		return nil
	}
	for _, d := range b.health.GetDirectories() {
		if inspect.IsNearlyFull(d) && d.GetState() != quorumv1.DirectoryState_DIRECTORY_STATE_FAILED {
			state := "nearly full"
			if d.GetState() == quorumv1.DirectoryState_DIRECTORY_STATE_FULL {
				state = "full"
			}
			return finding.New(finding.Disk, freeSpaceFix(img, d), "log directory %s of %s is %s: %s",
				d.GetPath(), b.name(), state, diskUsage(d)).Of(b.ID)
		}
	}
	return nil
}

// journalNotes describes the journals that were damaged or cannot be used. If damage has lost acknowledged records in
// all replicas, givenUpProblem reports that.
func (b *probedBroker) journalNotes() (notes []*Finding) {
	for _, d := range b.current().GetDirectories() {
		if damage := d.GetJournalDamage(); damage != "" {
			notes = append(notes, finding.Note(finding.Disk, next("check the device; its replicas copy missing records from other replicas, if those have them"),
				"when %s started, the journal in %s could not restore all records: %s", b.name(), d.GetPath(), damage).Of(b.ID))
		}
		if why := d.GetNoJournal(); why != "" {
			notes = append(notes, finding.Note(finding.Disk, advice.Step{}, "%s has no journal in %s: %s. Durable topics are safe, but slower",
				b.name(), d.GetPath(), why).Of(b.ID))
		}
	}
	return notes
}

func diskUsage(d *quorumv1.DirectoryHealth) string {
	text := fmt.Sprintf("%s of %s are free, and writes need more than %s",
		human.Bytes(d.GetFreeBytes()), human.Bytes(d.GetTotalBytes()), human.Bytes(d.GetReserveBytes()))
	var topics []string
	for _, t := range d.GetLargestTopics() {
		topics = append(topics, fmt.Sprintf("%s (%s)", t.GetTopic(), human.Bytes(t.GetSizeBytes())))
	}
	if len(topics) == 0 {
		return text
	}
	return text + "; the largest topics are " + strings.Join(topics, ", ")
}

// freeSpaceFix advises deleting records only if that can free enough. It never names an internal topic, because
// deleting its records would lose committed offsets.
func freeSpaceFix(img *fsm.Image, d *quorumv1.DirectoryHealth) advice.Step {
	topic, largest := "", int64(0)
	for _, t := range d.GetLargestTopics() {
		if !strings.HasPrefix(t.GetTopic(), "__") {
			topic, largest = cmp.Or(topic, t.GetTopic()), largest+t.GetSizeBytes()
		}
	}
	switch {
	case d.GetState() == quorumv1.DirectoryState_DIRECTORY_STATE_FULL && d.GetFreeBytes() > 2*d.GetReserveBytes():
		return next("a write has failed although there is space; check the inodes (`df -i %s`) and the disk quota",
			d.GetPath())
	case topic == "" || largest < d.GetReserveBytes()-d.GetFreeBytes():
		return next("enlarge the disk, or find out with `du` what else fills the file system of %s; deleting the largest topics would not be enough", d.GetPath())
	case !topicconfig.Of(img, nil, topic).Delete:
		return next("enlarge the disk, or delete a topic; retention.ms does not apply to %s, because its cleanup.policy lacks delete", topic)
	}
	return next("enlarge the disk, or delete old records with `skiff config set topic %s retention.ms=N`, which can take log.retention.check.interval.ms", topic)
}
