package fsm

import (
	"errors"
	"fmt"
	"slices"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Directories that no broker registers: Kafka's DirectoryId (KIP-858).
var (
	// UnassignedDirectory is that of a replica of which nobody has said where it is. It is taken to be online.
	UnassignedDirectory = UUID{}
	// LostDirectory is that of a replica whose directory is gone for good.
	LostDirectory = UUID{15: 1}
	// MigratingDirectory is what Kafka says of a replica from before there were directory ids; the same as unassigned.
	MigratingDirectory = UUID{15: 2}
)

// Drained reports whether the broker shall lead nothing as long as another replica can.
func (b *Broker) Drained() bool { return b.Hold == metadatav1.BrokerHold_BROKER_HOLD_DRAINED }

// HeldFenced reports whether the broker stays fenced whatever it says of itself.
func (b *Broker) HeldFenced() bool { return b.Hold == metadatav1.BrokerHold_BROKER_HOLD_FENCED }

// Cordoned reports whether every directory of the broker is cordoned. A broker without a directory is not.
func (b *Broker) Cordoned() bool {
	return len(b.Directories) > 0 && len(b.CordonedDirectories) == len(b.Directories)
}

// AcceptsReplicas reports whether the broker may get new replicas: it is neither held nor wholly cordoned.
func (b *Broker) AcceptsReplicas() bool {
	return b.Hold == metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED && !b.Cordoned()
}

// Online reports whether a replica in this directory can be served by the broker. One of which nobody has said where it is
// is believed to be.
func (b *Broker) Online(directory UUID) bool {
	if directory == UnassignedDirectory || directory == MigratingDirectory {
		return true
	}
	return slices.Contains(b.Directories, directory)
}

// OnlyDirectory returns the directory of a broker that has exactly one, else UnassignedDirectory.
func (b *Broker) OnlyDirectory() UUID {
	if len(b.Directories) != 1 {
		return UnassignedDirectory
	}
	return b.Directories[0]
}

// DirectoryOf returns where the replica of a broker is as far as the partition says, else UnassignedDirectory. A broker
// with one directory has all its replicas there, whether the partition says so or not.
func (p *Partition) DirectoryOf(broker int32) UUID {
	if i := slices.Index(p.Replicas, broker); i >= 0 && i < len(p.Directories) {
		return p.Directories[i]
	}
	return UnassignedDirectory
}

// checkCordonsAndHold verifies what a registration says of its directories and its hold.
func (b *Broker) checkCordonsAndHold() error {
	for i, u := range b.CordonedDirectories {
		if !slices.Contains(b.Directories, u) || slices.Contains(b.CordonedDirectories[:i], u) {
			return fmt.Errorf("cordoned directory %s is none of its directories %v, or named twice", u, b.Directories)
		}
	}
	switch b.Hold {
	case metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED, metadatav1.BrokerHold_BROKER_HOLD_DRAINED:
	case metadatav1.BrokerHold_BROKER_HOLD_FENCED:
		if !b.Fenced {
			return errors.New("it is held fenced and is not fenced")
		}
	default:
		return fmt.Errorf("hold %d is unknown", b.Hold)
	}
	return nil
}

// holdWord is the hold in an operator's word, nothing for none.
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
