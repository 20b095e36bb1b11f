package fsm

import (
	"errors"
	"fmt"
	"slices"
	"time"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Reserved directory ids, as in Kafka's DirectoryId (KIP-858).
var (
	// UnassignedDirectory means that the broker has not reported the replica's directory yet. It counts as online.
	UnassignedDirectory = UUID{}
	// LostDirectory means that the replica's directory no longer exists.
	LostDirectory = UUID{15: 1}
	// MigratingDirectory is Kafka's value for a replica that is older than directory ids. It is treated as unassigned.
	MigratingDirectory = UUID{15: 2}
)

// UnwritableGrace is how long the replicas in an unwritable directory stay in their ISRs. Disks often fill up or stall
// together, and the other brokers need about 7 s to notice and report that.
const UnwritableGrace = 10 * time.Second

// Drained reports whether an operator has drained the broker. It then leads a partition only if no other replica can.
func (b *Broker) Drained() bool { return b.Hold == metadatav1.BrokerHold_BROKER_HOLD_DRAINED }

// HeldFenced reports whether an operator has fenced the broker. Heartbeats do not unfence it.
func (b *Broker) HeldFenced() bool { return b.Hold == metadatav1.BrokerHold_BROKER_HOLD_FENCED }

// Cordoned reports whether the broker has directories and all of them are cordoned.
func (b *Broker) Cordoned() bool {
	return len(b.Directories) > 0 && len(b.CordonedDirectories) == len(b.Directories)
}

// AcceptsReplicas reports whether new replicas may be placed on the broker.
func (b *Broker) AcceptsReplicas() bool {
	return b.Hold == metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED && !b.Cordoned()
}

// Online reports whether the broker can serve a replica in the given directory. An unassigned directory counts as
// online, because a new partition could otherwise not get a leader.
//
// There is no list of failed directories. A failed directory is removed from Directories, and every replica that
// still names it is offline from then on.
func (b *Broker) Online(directory UUID) bool {
	if directory == UnassignedDirectory || directory == MigratingDirectory {
		return true
	}
	return slices.Contains(b.Directories, directory)
}

// Unwritable reports whether the broker has reported the directory as full or hung. An unassigned replica is unwritable
// only if all directories are.
func (b *Broker) Unwritable(directory UUID) bool {
	n := len(b.UnwritableDirectories)
	return n > 0 && (n == len(b.Directories) || slices.Contains(b.UnwritableDirectories, directory))
}

// ServesClients reports whether clients should connect to the broker. One with a hung disk may have old metadata, so it
// counts only while it leads a partition, or the cluster has none.
func (img *Image) ServesClients(b *Broker) bool {
	return !b.Fenced && (!b.DiskHung || img.NumLedBy(b.ID) > 0 || img.NumPartitions() == 0)
}

// OnlyDirectory returns the directory of a broker that has exactly one, else UnassignedDirectory.
func (b *Broker) OnlyDirectory() UUID {
	if len(b.Directories) != 1 {
		return UnassignedDirectory
	}
	return b.Directories[0]
}

// DirectoryOf returns the recorded directory of a broker's replica, or UnassignedDirectory. The directory may be
// unrecorded if the broker has only one; see Broker.OnlyDirectory.
func (p *Partition) DirectoryOf(broker int32) UUID {
	if i := slices.Index(p.Replicas, broker); i >= 0 && i < len(p.Directories) {
		return p.Directories[i]
	}
	return UnassignedDirectory
}

// checkRestrictions checks the invariants of CordonedDirectories, UnwritableDirectories and Hold.
func (b *Broker) checkRestrictions() error {
	if err := errors.Join(b.checkSubset("cordoned", b.CordonedDirectories),
		b.checkSubset("unwritable", b.UnwritableDirectories)); err != nil {
		return err
	}
	switch b.Hold {
	case metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED, metadatav1.BrokerHold_BROKER_HOLD_DRAINED:
	case metadatav1.BrokerHold_BROKER_HOLD_FENCED:
		if !b.Fenced {
			return errors.New("broker is unfenced although an operator has fenced it")
		}
	default:
		return fmt.Errorf("hold %d is unknown", b.Hold)
	}
	return nil
}

func (b *Broker) checkSubset(kind string, directories []UUID) error {
	for i, u := range directories {
		if !slices.Contains(b.Directories, u) || slices.Contains(directories[:i], u) {
			return fmt.Errorf("%s directory %s is not in the broker's directories %v or is listed twice", kind, u, b.Directories)
		}
	}
	return nil
}

// holdWord returns "drained", "fenced" or "".
func (b *Broker) holdWord() string {
	switch b.Hold {
	case metadatav1.BrokerHold_BROKER_HOLD_DRAINED:
		return "drained"
	case metadatav1.BrokerHold_BROKER_HOLD_FENCED:
		return "fenced"
	case metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED:
	}
	return ""
}
