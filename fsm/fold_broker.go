package fsm

import (
	"strconv"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func brokerName(id int32) string { return "broker " + strconv.Itoa(int(id)) }

func controllerName(id int32) string { return "controller " + strconv.Itoa(int(id)) }

// registerBroker folds a registration. There are two cases:
//   - A new incarnation starts fenced, and its epoch is the metadata offset of this record. The same applies to a
//     broker that registers again after a restore.
//   - A known incarnation may update its registration, but keeps its epoch and state.
//
// The second case makes a retry harmless. If a repeated request got a new epoch, a delayed copy of it would
// invalidate the epoch that the broker is already using.
func (f *fold) registerBroker(r *metadatav1.RegisterBroker) error {
	b, err := brokerFromRecord(r)
	if err != nil {
		return violation(0, brokerName(r.GetBrokerId()), "%v", err)
	}
	old, _ := f.img.brokers.Get(b.ID)
	if old != nil && old.IncarnationID == b.IncarnationID && old.Epoch != VoidEpoch {
		if b.Epoch != old.Epoch || b.Fenced != old.Fenced || b.InControlledShutdown != old.InControlledShutdown {
			return violation(19, brokerName(b.ID),
				"repeated registration has epoch=%d fenced=%t shutdown=%t, want the current epoch=%d fenced=%t shutdown=%t",
				b.Epoch, b.Fenced, b.InControlledShutdown, old.Epoch, old.Fenced, old.InControlledShutdown)
		}
	} else if b.Epoch != f.img.nextOffset || !b.Fenced || b.InControlledShutdown {
		return violation(19, brokerName(b.ID),
			"a new registration must have epoch=%d fenced=true shutdown=false, got epoch=%d fenced=%t shutdown=%t",
			f.img.nextOffset, b.Epoch, b.Fenced, b.InControlledShutdown)
	}
	f.setBroker(b.ID, b)
	return nil
}

// unregisterBroker removes a registration. As in Kafka, the broker stays in replica lists, so a replacement with the
// same id takes over its partitions.
func (f *fold) unregisterBroker(r *metadatav1.UnregisterBroker) error {
	// Allow VoidEpoch here, because a broker may never return after a restore.
	if b, ok := f.img.brokers.Get(r.GetBrokerId()); !ok || b.Epoch != r.GetBrokerEpoch() || b.Epoch != VoidEpoch {
		if _, err := f.registered(r.GetBrokerId(), r.GetBrokerEpoch()); err != nil {
			return err
		}
	}
	f.setBroker(r.GetBrokerId(), nil)
	return nil
}

// brokerRegistrationChange updates the fields that r sets. Fencing a broker does not change any partition by itself.
// The controller must write those changes too, and checkBatchEnd verifies that it did (I7).
func (f *fold) brokerRegistrationChange(r *metadatav1.BrokerRegistrationChange) error {
	old, err := f.registered(r.GetBrokerId(), r.GetBrokerEpoch())
	if err != nil {
		return err
	}
	if !changesBroker(r) {
		return violation(0, brokerName(old.ID), "the change record sets no field")
	}
	b := *old
	if r.Fenced != nil {
		b.Fenced = r.GetFenced()
	}
	if r.InControlledShutdown != nil {
		if old.InControlledShutdown && !r.GetInControlledShutdown() {
			return violation(19, brokerName(old.ID), "cannot leave controlled shutdown without a restart")
		}
		b.InControlledShutdown = r.GetInControlledShutdown()
	}
	if err := b.applyDirectoriesAndHold(r); err != nil {
		return violation(0, brokerName(old.ID), "%v", err)
	}
	f.setBroker(b.ID, &b)
	return nil
}

func changesBroker(r *metadatav1.BrokerRegistrationChange) bool {
	return r.Fenced != nil || r.InControlledShutdown != nil || r.Directories != nil || r.CordonedDirectories != nil ||
		r.UnwritableDirectories != nil || r.DiskHung != nil || r.Hold != nil
}

// applyDirectoriesAndHold copies the directories, cordons and hold that r sets. b must be a private copy.
func (b *Broker) applyDirectoriesAndHold(r *metadatav1.BrokerRegistrationChange) error {
	for _, l := range []struct {
		to   *[]UUID
		from *metadatav1.DirectoryIDs
	}{
		{&b.Directories, r.GetDirectories()},
		{&b.CordonedDirectories, r.GetCordonedDirectories()},
		{&b.UnwritableDirectories, r.GetUnwritableDirectories()},
	} {
		if l.from == nil {
			continue
		}
		list, err := directoriesFromProto(l.from.GetUuids())
		if err != nil {
			return err
		}
		*l.to = list
	}
	if r.DiskHung != nil {
		b.DiskHung = r.GetDiskHung()
	}
	if r.Hold != nil {
		b.Hold = r.GetHold()
	}
	return b.checkRestrictions()
}

// registered returns a broker's registration, or an error if its epoch is not the given one (I19).
func (f *fold) registered(id int32, epoch int64) (*Broker, error) {
	b, ok := f.img.brokers.Get(id)
	if !ok {
		return nil, violation(19, brokerName(id), "is not registered")
	}
	if b.Epoch == VoidEpoch {
		return nil, violation(19, brokerName(id), "registered before the restore and must register again")
	}
	if b.Epoch != epoch {
		return nil, violation(19, brokerName(id), "broker epoch is %d, but the record has %d", b.Epoch, epoch)
	}
	return b, nil
}

// setBroker replaces a registration, or removes it if b is nil.
//
// Only the first call for a broker saves the old registration, so the Delta spans the whole entry. Only a broker
// that was unfenced is queued for checkFenced, because that check scans all its topics.
func (f *fold) setBroker(id int32, b *Broker) {
	f.fencing = fencingCache{}
	old, _ := f.img.brokers.Get(id)
	if _, seen := f.brokers[id]; !seen {
		put(&f.brokers, id, old)
	}
	if old != nil {
		f.remove(old.sum())
		if !old.Fenced && (b == nil || b.Fenced) {
			f.touched.fenced = append(f.touched.fenced, id)
		}
	}
	if b == nil {
		f.img.brokers = f.img.brokers.Delete(id)
		return
	}
	f.add(b.sum())
	f.img.brokers = f.img.brokers.Set(id, b)
}

// controllerRegistered replaces a quorum node's registration. It does not change Raft's set of voters.
func (f *fold) controllerRegistered(r *metadatav1.ControllerRegistered) error {
	n, err := controllerFromRecord(r)
	if err != nil {
		return violation(0, controllerName(r.GetNodeId()), "%v", err)
	}
	if old, ok := f.img.controllers.Get(n.ID); ok {
		f.remove(old.sum())
	}
	f.add(n.sum())
	f.img.controllers = f.img.controllers.Set(n.ID, n)
	put(&f.controllers, n.ID, struct{}{})
	return nil
}

// controllerClaimed opens a claim. The guard does not check the epoch of a claim, so I6 is checked here.
//
// An equal epoch is allowed, because a leader can claim again within its term. The claim offset still
// changes, so the guard drops any entry of the previous claim that comes later.
func (f *fold) controllerClaimed(r *metadatav1.ControllerClaimed) error {
	if !f.claimAllowed {
		return violation(2,
			"claim", "ControllerClaimed must be the only record of an envelope without epoch, offsets and digest")
	}
	claim, err := claimFromRecord(r)
	if err != nil {
		return violation(0, "claim", "%v", err)
	}
	if f.controllerEpoch < f.img.controllerEpoch || f.controllerEpoch <= f.img.epochBase {
		return violation(6, "claim", "controller epoch %d must be at least %d and above the epoch base %d",
			f.controllerEpoch, f.img.controllerEpoch, f.img.epochBase)
	}
	f.img.claim = claim
	f.img.claimOffset = f.img.nextOffset
	f.img.controllerEpoch = f.controllerEpoch
	f.delta.Claimed = true
	return nil
}
